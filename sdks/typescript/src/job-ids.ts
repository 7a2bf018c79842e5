/**
 * Derives the ids of the jobs that durable work submits, as "Ids of jobs" in sdks/wire.md specifies. The derivation must
 * never change, because another release may make the retry.
 */
import { createHash } from 'node:crypto'
import { JOB_METADATA } from './jobs.js'
import type { SideEffect } from './wire/spawn/actors/protocol_pb.js'

type Payload = [typeUrl: string, payload: Uint8Array]

const SEPARATOR = '\x1f'

/** Gives the job of a turn's last effect an id that is the same in each run of the turn, and returns it. */
export function nameJob(
  effects: SideEffect[],
  seed: string,
  aliases: Readonly<Record<string, string>>,
  identify: (encoded: Payload) => Payload,
): string {
  const position = effects.length - 1
  const request = effects[position]?.request
  if (!request?.actor?.id) throw new Error('the turn has submitted no job')
  const { system, name, parent } = request.actor.id
  const stored = (actor: string, own: string) => aliases[[system, actor, own].join(SEPARATOR)] ?? own
  const declared = stored('', parent || name)
  const names = [seed, position, system, declared, parent ? name : '', stored(declared, request.actionName), '']
  const hash = createHash('sha256').update(names.join(SEPARATOR))
  if (request.payload.case === 'value') {
    const [, identity] = identify([request.payload.value.typeUrl, request.payload.value.value])
    hash.update(identity)
  }
  const number = Math.min(position, 0xfff).toString(16).padStart(3, '0')
  const id = `${seed.split('-')[0]}-j${number}${hash.digest('hex').slice(0, 24)}`
  request.metadata[JOB_METADATA] = id
  return id
}
