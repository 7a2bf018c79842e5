/** Reads the event histories of actors. */
import { create } from '@bufbuild/protobuf'
import { patiently, WAIT_MS } from './jobs.js'
import { decodeConverted } from './payloads.js'
import type { Transport } from './transport.js'
import { Actors, HistoryRequestSchema } from './wire/crdtmesh/v1/actors_pb.js'

/** One event in an actor's history. */
export interface HistoryEvent<T = unknown> {
  /** The sequence number, starting at 1. */
  readonly place: number
  readonly at: Date
  /** An actor, a user as `ROLE/NAME`, `local` for the node's machine, or `node/NAME` for somebody at another node. */
  readonly caller: string
  readonly action: string
  /** The name of the event's class. Empty if the call itself is the event; `value` is then its argument. */
  readonly name: string
  readonly value: T
}

export interface HistoryOptions {
  /** The actor's template, for an instance that was not spawned. */
  template?: string
  /** Yield only events after this sequence number; 0 by default. */
  after?: number
  /** Keep yielding new events. */
  follow?: boolean
  /** Ends the iteration. */
  signal?: AbortSignal
}

/** The events of an actor; see `Mesh.history`. */
export async function* history<T>(
  mesh: Transport,
  system: string,
  name: string,
  { template = '', after = 0, follow = false, signal }: HistoryOptions,
): AsyncGenerator<HistoryEvent<T>, void> {
  const actor = { system, name, parent: template }
  const request = create(HistoryRequestSchema, { actor, after: BigInt(after), limit: 1024, wantsJson: true })
  let life = 0n
  while (true) {
    const page = await patiently(mesh, request.waitMs, signal, (node, left) =>
      node.unary(Actors.method.history, request, left, signal),
    )
    // If the actor was deleted and recreated, read the new generation from its start.
    const isAnother = life !== 0n && life !== page.life
    life = page.life
    if (isAnother) {
      request.after = 0n
      continue
    }
    const begin = page.beginning?.place ?? 0n
    if (begin > request.after) request.after = begin
    for (const { place, atMs, caller, action, name, value } of page.events) {
      const read = decodeConverted(value?.typeUrl ?? '', value?.value ?? new Uint8Array()) as T
      yield { place: Number(place), at: new Date(Number(atMs)), caller, action, name, value: read }
      request.after = place
    }
    if (request.after < page.last) continue
    if (!follow) return
    request.waitMs = WAIT_MS
  }
}
