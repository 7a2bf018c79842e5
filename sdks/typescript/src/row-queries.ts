/** Converts the queries of a table to requests, and makes their calls. */

import { setTimeout as sleep } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { Backoff } from './backoff.js'
import { MeshError } from './errors.js'
import type { Fields, RowFormat } from './row-format.js'
import type { StateOptions } from './state.js'
import { rowsIn } from './tagged-json.js'
import type { Transport } from './transport.js'
import { toData, type Value } from './values.js'
import { type SelectRequest, SelectRequestSchema, type SelectResponse, State } from './wire/crdtmesh/v1/state_pb.js'
import { Level } from './wire/crdtmesh/v1/values_pb.js'

const KEYS_MAX = 1000
const LIMIT_MAX = 2 ** 32 - 1
const OUTAGES: readonly string[] = ['timeout', 'draining', 'not_connected', 'connection_lost']

type Field<T> = keyof T & string
type Options = Omit<StateOptions, 'type'>

/** Compares a field with a value: `['price', '>', 10]`. `in` takes up to 1,000 values. */
export type Condition<T> =
  readonly [Field<T>, '=' | '!=' | '<' | '<=' | '>' | '>=', unknown] | readonly [Field<T>, 'in', readonly unknown[]]

export interface Query<T> {
  /** The conditions, which must all hold. */
  where?: readonly Condition<T>[]
  /** The fields to sort by, each with `-` for descending. An ordered result has at most 10,000 rows and 2 MiB. */
  order?: Field<T> | `-${Field<T>}` | readonly (Field<T> | `-${Field<T>}`)[]
  /** The most rows. */
  limit?: number
}

/** One query. Its constructor throws if the query does not fit the table. */
export class Selection<T extends object> {
  readonly #request: SelectRequest

  constructor(
    private readonly mesh: Transport,
    { system, name }: { system: string; name: string },
    rows: RowFormat<T>,
    private readonly query: Query<T> & Options,
  ) {
    const { where = [], order = [], limit, level, session } = query
    if (limit !== undefined && !(Number.isInteger(limit) && limit >= 0)) {
      throw rows.invalid(`limit: expected an integer from 0, got ${String(limit).slice(0, 64)}`)
    }
    const conditions = where.map((condition) => {
      if (!Array.isArray(condition) || condition.length !== 3) {
        throw rows.invalid("where: expected conditions such as [['price', '>', 10]]")
      }
      const field = rows.storedName(condition[0])
      try {
        return { field, operator: condition[1], value: toData((condition[2] ?? null) as Value) }
      } catch (reason) {
        throw rows.invalid(`${condition[0]}: ${(reason as Error).message}`)
      }
    })
    const sorted = ([order].flat() as string[]).map((each) => ({
      field: rows.storedName(each.replace(/^-/, '')),
      descending: each.startsWith('-'),
    }))
    const formats = [...conditions, ...sorted].map(({ field }) => [field, rows.readingSchema(field)])
    this.#request = create(SelectRequestSchema, {
      system,
      table: name,
      conditions,
      order: sorted,
      ...(limit !== undefined && { limit: Math.min(limit, LIMIT_MAX) }),
      formats: Object.fromEntries(formats),
      known: [...rows.known],
      level: level ? Level.MAJORITY : Level.DEFAULT,
      withTokens: !!session,
    })
  }

  /** Yields the stored rows of each page. */
  async *pages(): AsyncGenerator<Fields[], void> {
    do yield rowsIn((await this.#page()).rows)
    while (this.#request.pageToken)
  }

  async count(): Promise<number> {
    this.#request.onlyCount = true
    for (;;) {
      const { count, nextPageToken } = await this.#page()
      if (!nextPageToken) return Number(count) // or else the index is not ready
    }
  }

  /** Resolves to the first of these keys that has no row at the node. */
  async firstMissing(keys: readonly string[]): Promise<string | undefined> {
    for (let done = 0; done < keys.length;) {
      this.#request.keys = keys.slice(done, done + KEYS_MAX)
      const rows = rowsIn((await this.#page()).rows)
      const at = rows.findIndex((row) => !Object.keys(row).length)
      if (at >= 0) return keys[done + at]
      done += rows.length
    }
    return undefined
  }

  /** Yields each result that differs from the previous one, until the signal is aborted. */
  async *results(): AsyncGenerator<Fields[], void> {
    const [request, { signal }, pauses] = [this.#request, this.query, new Backoff()]
    while (!signal?.aborted) {
      let response: SelectResponse
      try {
        response = await this.#call(State.method.awaitSelect)
      } catch (reason) {
        if (signal?.aborted) return
        const isOutage = reason instanceof MeshError && OUTAGES.includes(reason.code) && !this.mesh.refusal
        if (!isOutage || !request.otherThan) throw reason
        await sleep(pauses.next())
        continue
      }
      pauses.reset()
      if (response.version === request.otherThan) continue
      request.otherThan = response.version
      yield rowsIn(response.rows)
    }
  }

  async #page(): Promise<SelectResponse> {
    const response = await this.#call(State.method.select)
    this.#request.pageToken = response.nextPageToken
    return response
  }

  async #call(method: typeof State.method.select): Promise<SelectResponse> {
    const [request, { session }] = [this.#request, this.query]
    const after = session?.tokens(request.system) ?? []
    const response = await this.mesh.ask(method, { ...request, after }, this.query)
    for (const token of response.tokens) session?.saw(request.system, token, after, true)
    return response
  }
}
