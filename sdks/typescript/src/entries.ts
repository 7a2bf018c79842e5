/** Lists and watches the entries whose keys have a prefix. */

import { create } from '@bufbuild/protobuf'
import { follow } from './follow.js'
import { decodePayload } from './payloads.js'
import type { StateOptions, TypeName } from './state.js'
import { opaqueParts } from './stored-state.js'
import type { Transport } from './transport.js'
import { readerValue, type Value } from './values.js'
import { State, StateChange_Kind, type StateKey, WatchStateRequestSchema } from './wire/crdtmesh/v1/state_pb.js'
import { Level, type Value as StoredValue } from './wire/crdtmesh/v1/values_pb.js'

/** The most entries that a node returns in one page. */
const PAGE_SIZE = 1000
const INSTANCE_SEPARATOR = '\u001f'

export interface EntryName {
  /** The entry's key, or the name of an instance. */
  readonly name: string
  /** Empty unless the entry is the state of an instance. A renamed template has its first name here. */
  readonly template: string
  readonly type: TypeName
}

export interface NamedEntry<T = Value> extends EntryName {
  /** The whole value. The JSON state of a single-writer actor is parsed. */
  readonly value: T
}

/**
 * A watch begins with `snapshot`, a `present` for each entry, and `complete`. At each `snapshot`, discard all entries
 * that were reported before. `changed` also reports new entries, and `deleted` also expired entries.
 */
export type WatchEvent<T = Value> =
  | { readonly kind: 'snapshot' }
  | { readonly kind: 'complete' }
  | ({ readonly kind: 'present' | 'changed' } & NamedEntry<T>)
  | ({ readonly kind: 'deleted' } & EntryName)

/** The entries of a system whose keys have a prefix. `T` is the type of their values, which is not checked. */
export class Entries<T = Value> {
  constructor(
    private readonly mesh: Transport,
    readonly system: string,
    readonly prefix: string,
  ) {}

  /** The states of a template's instances. The prefix then applies to their names. */
  of(template: string): Entries<T> {
    return new Entries(this.mesh, this.system, template + INSTANCE_SEPARATOR + this.prefix)
  }

  /** Yields the entries in the order of their keys. They are fetched page by page, so the result is not a snapshot. */
  async *list(options: Pick<StateOptions, 'level' | 'timeout' | 'signal'> = {}): AsyncGenerator<NamedEntry<T>, void> {
    const level = options.level ? Level.MAJORITY : Level.DEFAULT
    const request = { system: this.system, prefix: this.prefix, level, pageSize: PAGE_SIZE, pageToken: '' }
    do {
      const page = await this.mesh.ask(State.method.list, request, options)
      for (const { key, value } of page.entries) yield { ...nameOf(key), value: decoded(value) as T }
      request.pageToken = page.nextPageToken
    } while (request.pageToken)
  }

  /**
   * Yields a snapshot of the entries and then their changes. The watch reconnects automatically, and starts over with a
   * snapshot if it cannot resume. Above 100,000 entries it fails with the code `limit_reached`.
   */
  async *watch({ signal }: Pick<StateOptions, 'signal'> = {}): AsyncGenerator<WatchEvent<T>, void> {
    const selection = { case: 'prefix', value: this.prefix } as const
    const request = create(WatchStateRequestSchema, { system: this.system, selection, latest: true })
    for await (const message of follow(this.mesh, State.method.watch, request, signal)) {
      request.resumeToken = message.resumeToken
      if (message.snapshotBegins) yield { kind: 'snapshot' }
      for (const change of message.changes) {
        if (change.kind === StateChange_Kind.DELETED) {
          yield { kind: 'deleted', ...nameOf(change.key) }
        } else {
          const kind = change.kind === StateChange_Kind.PRESENT ? 'present' : 'changed'
          yield { kind, ...nameOf(change.key), value: decoded(change.value) as T }
        }
      }
      if (message.snapshotComplete) yield { kind: 'complete' }
    }
  }
}

function nameOf(stored: StateKey | undefined): EntryName {
  const { key = '', type = '' } = stored ?? {}
  const end = key.indexOf(INSTANCE_SEPARATOR)
  return end > 0 ? { name: key.slice(end + 1), template: key.slice(0, end), type } : { name: key, template: '', type }
}

/** Returns a value. A single-writer state is stored as type URL, bytes and tags, and is parsed if it is JSON. */
function decoded(stored: StoredValue | undefined): unknown {
  const value = readerValue(stored)
  const parts = opaqueParts(value)
  if (!parts?.[0].endsWith('JSONType')) return value
  try {
    return decodePayload(...parts)
  } catch {
    return value // one damaged state must not hide the other entries
  }
}
