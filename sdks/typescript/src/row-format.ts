/** Converts between the objects of a table and its stored rows, whose field names never change. */

import { type MeshError, notApplied } from './errors.js'
import { addFormat, type FieldFormat, type Formats, schemaOf, stepsOf } from './row-declarations.js'
import { tagged } from './tagged-json.js'
import { copyOf, identity, type Value } from './values.js'

/** A row by its stored names. */
export type Fields = Readonly<Record<string, Value>>

export interface TableOptions<T> {
  /**
   * A row with every field, also the optional ones, because types do not exist when the program runs. Its values are
   * the defaults for stored rows that lack a field.
   */
  of: T & Record<keyof T, unknown>
  /** The field that identifies a row; `id` by default. Its values are text or integers. */
  key?: keyof T & string
  /** The stored name of each renamed field. Stored names never change, because an offline node keeps writing them. */
  storedAs?: { [K in keyof T]?: string }
  /** The stored names of the fields that the type no longer has. */
  dropped?: readonly string[]
  /**
   * The format of each field that holds decimals or times as text, so that all readers compare them by value. A nested
   * one is named as in `bill.tip`, `lines[].price` or `prices.*`.
   */
  formats?: { [K in keyof T | `${keyof T & string}${'.' | '[]'}${string}`]?: FieldFormat }
}

/**
 * The nested values with which each object was read or written. A copy such as `{ ...row }` shares them, so a change of
 * one also changes the object that `save` gets as `was`.
 */
const remembered = new WeakMap<object, Map<string, string>>()

export class RowFormat<T extends object> {
  /** The stored name of the key. */
  readonly key: string
  /** The stored names that are declared or dropped. */
  readonly known: readonly string[]
  /** By stored name: the JSON Schemas with the declared formats and the defaults. */
  readonly schemas = new Map<string, string>()
  readonly #storedNames = new Map<string, string>()
  readonly #defaults: Map<string, unknown>

  /** Throws a TypeError if the options do not describe a table. */
  constructor(
    private readonly label: string,
    { of, key, storedAs = {}, dropped = [], formats = {} }: TableOptions<T>,
  ) {
    this.#defaults = new Map(Object.entries(of ?? {}))
    const renamed = new Map(Object.entries(storedAs as Record<string, string>))
    for (const name of [key ?? 'id', ...renamed.keys()]) {
      if (!this.#defaults.has(name)) throw new TypeError(`${label}: the row in \`of\` has no field ${name}`)
    }
    for (const name of this.#defaults.keys()) this.#storedNames.set(name, renamed.get(name) ?? name)
    this.key = this.storedName(key ?? 'id')
    this.known = [...this.#storedNames.values(), ...dropped].sort()
    if (new Set(this.known).size < this.known.length) {
      throw new TypeError(`${label}: a name is used twice in \`of\`, \`storedAs\` and \`dropped\``)
    }
    const declared = new Map([...this.#defaults.keys()].map((name): [string, Formats] => [name, {}]))
    for (const [path, format] of Object.entries(formats as Record<string, FieldFormat | undefined>)) {
      const [name = '', ...steps] = declared.has(path) ? [path] : stepsOf(path)
      const found = declared.get(name)
      if (!found) throw new TypeError(`${label}: the row in \`of\` has no field ${name}`)
      if (format !== undefined) addFormat(found, steps, path, format)
    }
    for (const [name, stored] of this.#storedNames) {
      const initial = stored === this.key ? undefined : (this.#defaults.get(name) ?? undefined)
      const schema = schemaOf(declared.get(name), initial)
      if (schema) this.schemas.set(stored, schema)
    }
  }

  /** Returns all fields of a row. One that is missing or `undefined` is null, because no write removes a field. */
  stored(row: T): Fields {
    return { ...Object.fromEntries([...this.#storedNames.values()].map((name) => [name, null])), ...this.some(row) }
  }

  /** Returns some fields by their stored names. */
  some(fields: Partial<T>): Fields {
    const entries = Object.entries(fields as Fields)
    return Object.fromEntries(entries.map(([name, value]) => [this.storedName(name), value ?? null]))
  }

  /** Returns the object of a stored row, if there is one. Throws if the row may have a field under another name. */
  read(stored: Fields | undefined): T | undefined {
    if (!stored || !Object.keys(stored).length) return undefined
    const absent = [...this.#storedNames.values()].filter((name) => !Object.hasOwn(stored, name))
    const unknown = absent.length ? Object.keys(stored).filter((name) => !this.known.includes(name)) : []
    if (unknown.length) {
      const problem = `the row lacks ${absent.join(', ')} and has the undeclared ${unknown.join(', ')}`
      const remedy = 'declare a renamed field in storedAs, and a removed one in dropped'
      throw notApplied('unreadable_answer', `${this.label}, key ${stored[this.key]}: ${problem}; ${remedy}`)
    }
    const fields = [...this.#storedNames].map(([name, storedName]) => {
      const initial = this.#defaults.get(name)
      if (!Object.hasOwn(stored, storedName)) return [name, copyOf(initial)]
      return [name, initial === undefined ? (stored[storedName] ?? undefined) : stored[storedName]]
    })
    const row = Object.fromEntries(fields) as T
    this.remember(row)
    return row
  }

  /** Records the nested values of an object that is read or written. `saved` is a copy from before the write. */
  remember(row: T, saved: T = row): void {
    const nested = Object.entries(saved).filter(([, value]) => typeof value === 'object' && value !== null)
    if (nested.length) remembered.set(row, new Map(nested.map(([name, value]) => [name, identity(value)])))
  }

  /** Returns the nested values of `row` that differ from those with which `was` was read or written. */
  changedInPlace(row: T, was: T): Fields {
    const old = remembered.get(was)
    const changed = Object.entries(row).filter(
      ([name, value]) => old?.has(name) && old.get(name) !== identity(value ?? null),
    )
    return this.some(Object.fromEntries(changed) as Partial<T>)
  }

  /** Returns a field's schema for a query. Unlike a declaration, it has every default, also null, bytes and bigints. */
  readingSchema(stored: string): string {
    const [name] = [...this.#storedNames].find(([, each]) => each === stored) ?? ['']
    const initial = tagged(this.#defaults.get(name) ?? null)
    return JSON.stringify({ ...JSON.parse(this.schemas.get(stored) ?? '{}'), default: initial })
  }

  invalid(problem: string): MeshError {
    return notApplied('invalid_operation', `${this.label}: ${problem}`)
  }

  storedName(name: string): string {
    const stored = this.#storedNames.get(name)
    if (stored === undefined) throw this.invalid(`the row in \`of\` has no field ${name.slice(0, 64)}`)
    return stored
  }
}
