/** Calls that are kept in the mesh: those that wait or come again, and those that were given up. */
import { create } from '@bufbuild/protobuf'
import { fullName } from './handles.js'
import { invocation } from './invocations.js'
import type { Transport } from './transport.js'
import { Actors } from './wire/crdtmesh/v1/actors_pb.js'
import { ScheduleRequestSchema } from './wire/crdtmesh/v1/kept_calls_pb.js'

export interface KeptCall {
  /** For `retryCalls` and `dropCalls`, and the same on every node; of a job its own, for `mesh.job`. */
  readonly id: string
  readonly kind: 'call' | 'timer' | 'schedule' | 'job' | 'message'
  /** Waiting for its time or for a host; given up calls are kept for a week. */
  readonly phase: 'waiting' | 'running' | 'given up'
  /** Such as `shop/report`. */
  readonly actor: string
  readonly action: string
  /** When it is due next, or was given up. */
  readonly at: Date
  /** When it comes again: a cron expression with its zone, or the period of a timer; empty for once. */
  readonly times: string
  /** How its last try failed. */
  readonly reason: string
  /** Who asked for it: an actor, or role and name of a client. */
  readonly by: string
  /** Of a job that runs: how much of it is done, from 0 to 1, and what it is at. */
  readonly fraction: number
  readonly text: string
}

export interface ScheduleOptions {
  /** Minute, hour, day, month and weekday, or a name such as `@daily`. */
  cron: string
  /** Of whose clock it speaks; UTC if not set. */
  zone?: string
  /** Of an instance: the template. */
  template?: string
}

export async function keptCalls(mesh: Transport): Promise<KeptCall[]> {
  const { calls } = await mesh.ask(Actors.method.keptCalls, {})
  return calls.map(({ actor, atMs, id, kind, phase, action, times, reason, by, fraction, text }) => ({
    ...({ id, kind, phase, action, times, reason, by, fraction, text } as KeptCall),
    actor: actor ? fullName(actor) : '',
    at: new Date(Number(atMs)),
  }))
}

export async function schedule(
  mesh: Transport,
  [system, name]: readonly [string, string],
  action: string,
  argument: unknown,
  { cron, zone = '', template = '' }: ScheduleOptions,
): Promise<Date> {
  const call = invocation({ system, name, parent: template }, action, argument, {})
  const request = create(ScheduleRequestSchema, { call, cron, zone })
  const { nextMs, warnings } = await mesh.ask(Actors.method.schedule, request)
  for (const warning of warnings) process.emitWarning(warning, 'CrdtmeshWarning')
  return new Date(Number(nextMs))
}
