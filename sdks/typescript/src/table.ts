/** Tables of typed rows; see docs/guides/tables.md. */

import { create, toBinary } from '@bufbuild/protobuf'
import { failureOf, MeshError, notApplied } from './errors.js'
import { type Fields, RowFormat, type TableOptions } from './row-format.js'
import { type Condition, type Query, Selection } from './row-queries.js'
import { StateEntry, type StateOptions } from './state.js'
import type { Transport } from './transport.js'
import { copyOf, identity, toData, type Value } from './values.js'
import { type KeyUpdate, KeyUpdateSchema, State } from './wire/crdtmesh/v1/state_pb.js'
import { Level, Outcome } from './wire/crdtmesh/v1/values_pb.js'

const ROW_TYPE = 'Row'
const ROWS_MAX = 1000
/** A request is closed at this size. With one more row, it stays below a node's limit of 4 MiB. */
const REQUEST_BYTES = 1024 * 1024

export type RowKey = string | number | bigint

export type RowOptions = Omit<StateOptions, 'type'>

export interface InsertOptions extends RowOptions {
  /**
   * For a row that exists with other values: `refuse` (the default) rejects with the code `invalid_operation`, `keep`
   * changes nothing, and `overwrite` writes the fields that differ, which undoes their edits.
   */
  ifExists?: 'refuse' | 'keep' | 'overwrite'
}

/** A table of rows whose fields merge. An edit beats a concurrent deletion. `undefined` is stored as null. */
export class Table<T extends object> {
  readonly #rows: RowFormat<T>

  constructor(
    private readonly mesh: Transport,
    readonly system: string,
    readonly name: string,
    options: TableOptions<T>,
  ) {
    this.#rows = new RowFormat(`${system}/${name}`, options)
  }

  /** Creates a row, and resolves to whether anything changed. An equal row is left as it is, so a retry is safe. */
  async insert(row: T, options: InsertOptions = {}): Promise<boolean> {
    return (await this.insertMany([row], options)) > 0
  }

  /**
   * Like `insert` for each row, but much faster, and resolves to how many rows changed. It checks all rows before it
   * sends the first. It is not atomic: after an error with the outcome `unknown`, repeat it.
   */
  async insertMany(rows: Iterable<T>, options: InsertOptions = {}): Promise<number> {
    const updates = new Map<string, KeyUpdate>()
    for (const row of rows) {
      const fields = this.#rows.stored(row)
      const { key } = this.#entry(fields[this.#rows.key])
      if (updates.has(key)) throw this.#rows.invalid(`two rows have the key ${fields[this.#rows.key]}`)
      updates.set(key, this.#change(key, 'insert', [fields, this.#rows.known, options.ifExists ?? 'refuse']))
      this.#rows.remember(row)
    }
    return this.#write(updates.values(), options)
  }

  /** Writes the named fields of a row, and leaves the others alone. Rejects if the node has no such row. */
  async update(key: RowKey, fields: Partial<T>, options: RowOptions = {}): Promise<void> {
    await this.#edit(key, this.#rows.some(fields), options)
  }

  /**
   * Writes the fields in which `row` differs from `was`, so that edits which arrived since that read survive. The two
   * may share an array or object, if a table has read or written `was`. Rejects if the node has no such row.
   */
  async save(row: T, { was, ...options }: RowOptions & { was: T }): Promise<void> {
    if (row === was) throw this.#rows.invalid('was: expected the row as it was read; change a copy of it')
    const old = this.#rows.stored(was)
    const fields = Object.entries(this.#rows.stored(row))
    const changed = fields.filter(([name, value]) => identity(value) !== identity(old[name] ?? null))
    const edits = { ...Object.fromEntries(changed), ...this.#rows.changedInPlace(row, was) }
    const saved = copyOf(row)
    await this.#edit(old[this.#rows.key], edits, options)
    this.#rows.remember(row, saved)
  }

  /** Resolves to the row with a key, or `undefined`. */
  async get(key: RowKey, options: RowOptions = {}): Promise<T | undefined> {
    return this.#rows.read((await this.#entry(key).get({ ...options, type: ROW_TYPE })) as Fields | undefined)
  }

  /** Deletes a row, and resolves to whether it existed. A concurrent edit brings the whole row back. */
  async delete(key: RowKey, options: RowOptions = {}): Promise<boolean> {
    return this.#entry(key).delete({ ...options, type: ROW_TYPE })
  }

  /**
   * Like `update` for each key, but much faster, and resolves to how many rows it wrote. It checks that all rows exist
   * before it writes the first. It is not atomic: after an error with the outcome `unknown`, repeat it.
   */
  async updateMany(keys: Iterable<RowKey>, fields: Partial<T>, options: RowOptions = {}): Promise<number> {
    const [names, changed] = [this.#names(keys), this.#rows.some(fields)]
    this.#refuseKey(changed)
    const updates = names.map((name) => this.#change(this.#entry(name).key, 'update', [changed, this.#rows.known]))
    const missing = await this.#selection(options).firstMissing(names)
    if (missing !== undefined) {
      throw this.#rows.invalid(`this node has no row with the key ${missing.slice(0, 64)}; create it with insert`)
    }
    return Object.keys(changed).length ? this.#write(updates, options) : 0
  }

  /** Like `delete` for each key, but much faster, and resolves to how many rows existed. It is not atomic. */
  async deleteMany(keys: Iterable<RowKey>, options: RowOptions = {}): Promise<number> {
    const updates = this.#names(keys).map((name) => this.#change(this.#entry(name).key, 'clear', []))
    return this.#write(updates, options)
  }

  /** Yields the rows whose fields have these values, or all rows. Unlike `select`, it holds only one page in memory. */
  async *where(equal: Partial<T> = {}, options: RowOptions = {}): AsyncGenerator<T, void> {
    const where = Object.entries(equal).map(([name, value]) => [name, '=', value] as unknown as Condition<T>)
    for await (const page of this.#selection({ ...options, where }).pages()) {
      for (const row of page) yield this.#rows.read(row) as T
    }
  }

  /**
   * Resolves to the rows of a query: `select({ where: [['price', '>', 10]], order: '-price', limit: 5 })`. Ties, and
   * rows without an order, go by their keys as text. Rejects if compared values have no common order.
   */
  async select(query: Query<T> & RowOptions = {}): Promise<T[]> {
    const pages = await Array.fromAsync(this.#selection(query).pages())
    return pages.flat().map((row) => this.#rows.read(row) as T)
  }

  /** Resolves to the number of rows that meet all conditions. */
  async count(query: Pick<Query<T>, 'where'> & RowOptions = {}): Promise<number> {
    return this.#selection(query).count()
  }

  /**
   * Yields the whole result of `select` now, and again after each change, until `signal` is aborted. A slow reader
   * skips results. After the first result it waits for a lost node.
   */
  async *follow(query: Query<T> & RowOptions = {}): AsyncGenerator<T[], void> {
    for await (const rows of this.#selection(query).results()) yield rows.map((row) => this.#rows.read(row) as T)
  }

  #selection(query: Query<T> & RowOptions): Selection<T> {
    return new Selection(this.mesh, this, this.#rows, query)
  }

  /** Returns the distinct keys as text. */
  #names(keys: Iterable<RowKey>): string[] {
    if (typeof keys === 'string') throw this.#rows.invalid(`expected a list of keys, got ${keys.slice(0, 64)}`)
    return [...new Set(Array.from(keys, (key) => this.#entry(key).key.slice(this.name.length + 1)))]
  }

  #refuseKey(fields: Fields): void {
    if (Object.hasOwn(fields, this.#rows.key)) {
      throw this.#rows.invalid(`the key ${this.#rows.key} can't be changed; insert a new row instead`)
    }
  }

  #entry(key: unknown): StateEntry {
    if (!((typeof key === 'string' && key) || typeof key === 'bigint' || Number.isSafeInteger(key))) {
      throw this.#rows.invalid(`expected text or an integer in ${this.#rows.key}, got ${String(key).slice(0, 64)}`)
    }
    return new StateEntry(this.mesh, this.system, String(key)).of(this.name)
  }

  async #edit(key: unknown, fields: Fields, options: RowOptions): Promise<void> {
    this.#refuseKey(fields)
    const update = this.#change(this.#entry(key).key, 'update', [fields, this.#rows.known])
    if (Object.keys(fields).length) await this.#write([update], options)
  }

  #change(key: string, name: string, values: Value[]): KeyUpdate {
    try {
      const operations = [{ name, arguments: values.map((value) => toData(value)) }]
      return create(KeyUpdateSchema, { key, type: ROW_TYPE, mutations: { operations } })
    } catch (reason) {
      throw notApplied('invalid_operation', (reason as Error).message)
    }
  }

  #declared(): Map<string, string> {
    const path = `${this.system}/${this.name}`
    const declared = this.mesh.declared.get(path) ?? new Map<string, string>()
    this.mesh.declared.set(path, declared)
    return declared
  }

  /** Sends updates until a request has a failure, and resolves to how many rows changed. */
  async #write(all: Iterable<KeyUpdate>, options: RowOptions): Promise<number> {
    const { system } = this
    const terms = { system, level: options.level ? Level.MAJORITY : Level.DEFAULT, withoutToken: !options.session }
    let changed = 0
    try {
      for (const updates of batches(all)) {
        const before = options.session?.tokens(system) ?? []
        const declared = this.#declared() // before the request, which may reconnect
        const missing = [...this.#rows.schemas].filter(([name, schema]) => declared.get(name) !== schema)
        const formats = missing.length ? { formats: { table: this.name, fields: Object.fromEntries(missing) } } : {}
        const request = { ...terms, ...formats, updates }
        const { results, tokens } = await this.mesh.ask(State.method.updateMany, request, options)
        if (results.some((result) => !result.code)) for (const [name, schema] of missing) declared.set(name, schema)
        for (const token of tokens) options.session?.saw(system, token, before, false)
        changed += results.filter((result) => result.changed).length
        const index = results.findIndex((result) => result.code)
        const failed = results[index]
        if (!failed) continue
        const key = updates[index]?.key.slice(this.name.length + 1, this.name.length + 65)
        const { outcome } = results.find((result) => result.code && result.outcome !== Outcome.NOT_APPLIED) ?? failed
        throw failureOf(failed.code, outcome, `${system}/${this.name}, key ${key}: ${failed.message}`, '')
      }
    } catch (reason) {
      throw changed && reason instanceof MeshError ? new MeshError(reason.code, 'unknown', reason.message) : reason
    }
    return changed
  }
}

function* batches(updates: Iterable<KeyUpdate>): Generator<KeyUpdate[]> {
  let batch: KeyUpdate[] = []
  let sizeBytes = 0
  for (const update of updates) {
    batch.push(update)
    sizeBytes += toBinary(KeyUpdateSchema, update).length
    if (batch.length === ROWS_MAX || sizeBytes >= REQUEST_BYTES) {
      yield batch
      batch = []
      sizeBytes = 0
    }
  }
  if (batch.length) yield batch
}
