/** Assigns numbers to the names that repeat on one stream, in one direction, so that each name is sent once. */
import { create } from '@bufbuild/protobuf'
import { type Binding, BindingSchema } from './wire/crdtmesh/v1/actors_pb.js'

export interface ActorName {
  system: string
  name: string
  parent: string
}

/** SYSTEM/NAME. */
export function fullName({ system, name }: { system: string; name: string }): string {
  return `${system}/${name}`
}

/** Identifies an actor as the key of a map. */
export function actorKey({ system, name, parent }: ActorName): string {
  return `${system}\n${name}\n${parent}`
}

const HANDLES_MAX = 65_535

export class Handles {
  #numbers = new Map<string, number>()
  #bindings: Binding[] = []

  /** Whether this many further handles are available. If not, start again with a new `Handles`. */
  hasRoom(count: number): boolean {
    return this.#numbers.size + count <= HANDLES_MAX
  }

  actor(actor: ActorName): number {
    const key = actorKey(actor)
    return this.#numbers.get(key) ?? this.#bind(key, { case: 'actor', value: actor })
  }

  action(name: string): number {
    return this.#numbers.get(name) ?? this.#bind(name, { case: 'action', value: name })
  }

  typeUrl(name: string): number {
    return name ? (this.#numbers.get(`/${name}`) ?? this.#bind(`/${name}`, { case: 'typeUrl', value: name })) : 0
  }

  /** Returns the new bindings (a name with its handle) that the next message must include. */
  take(): Binding[] {
    const bindings = this.#bindings
    this.#bindings = []
    return bindings
  }

  #bind(key: string, target: unknown): number {
    const handle = this.#numbers.size + 1
    this.#numbers.set(key, handle)
    this.#bindings.push(create(BindingSchema, { handle, target: target as never }))
    return handle
  }
}
