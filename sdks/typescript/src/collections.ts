/** Replicated sets and maps. An undo log makes the cost of a turn depend only on its changes. */
import { Replicated } from './states.js'
import { identity, type Value } from './values.js'

abstract class Entries<T> extends Replicated {
  protected now = new Map<string, T>()
  #undo: [key: string, wasThere: boolean, value: T | undefined][] = []

  /** The number of elements or keys. */
  get size(): number {
    return this.now.size
  }

  /** Removes all elements or keys that this node has seen. */
  clear(): void {
    if (!this.now.size) return
    this.record('clear')
    for (const key of [...this.now.keys()]) this.drop(key)
  }

  override commit(): void {
    super.commit()
    this.#undo = []
  }

  rollBack(): void {
    for (const [key, wasThere, value] of this.#undo.reverse()) {
      if (wasThere) this.now.set(key, value as T)
      else this.now.delete(key)
    }
    this.commit()
  }

  protected keep(key: string, value: T): void {
    this.#undo.push([key, this.now.has(key), this.now.get(key)])
    this.now.set(key, value)
  }

  protected drop(key: string): void {
    this.#undo.push([key, true, this.now.get(key)])
    this.now.delete(key)
  }
}

/** A set in which an add wins over concurrent removals. */
export class ORSet<T extends Value = Value> extends Entries<T> implements Iterable<T> {
  readonly typeName = 'ORSet'

  get value(): T[] {
    return [...this.now.values()]
  }

  [Symbol.iterator](): Iterator<T> {
    return this.now.values()
  }

  has(element: T): boolean {
    return this.now.has(identity(element))
  }

  /** Adds an element. Adding an element that is already present makes it survive concurrent removals. */
  add(element: T): void {
    this.record('add', element)
    this.keep(identity(element), element)
  }

  /** Removes an element, and returns whether it was present. */
  remove(element: T): boolean {
    const key = identity(element)
    const isThere = this.now.has(key)
    if (isThere) {
      this.record('remove', element)
      this.drop(key)
    }
    return isThere
  }

  load(value: Value): void {
    this.now = new Map(((value ?? []) as T[]).map((element) => [identity(element), element]))
    this.commit()
  }

  override change(added: Value[], removed: Value[]): void {
    for (const element of removed) this.now.delete(identity(element))
    for (const element of added) this.now.set(identity(element), element as T)
  }
}

/** A map from strings to values. If a key is written concurrently, the later write wins. */
export class LWWMap<T extends Value = Value> extends Entries<T> implements Iterable<[string, T]> {
  readonly typeName = 'LWWMap'

  get value(): Record<string, T> {
    return Object.fromEntries(this.now)
  }

  [Symbol.iterator](): Iterator<[string, T]> {
    return this.now.entries()
  }

  has(key: string): boolean {
    return this.now.has(key)
  }

  get(key: string): T | undefined {
    return this.now.get(key)
  }

  /** Sets the value of a key. */
  put(key: string, value: T): void {
    if (typeof key !== 'string') throw new TypeError(`expected text as a key, got a ${typeof key}`)
    this.record('put', key, value)
    this.keep(key, value)
  }

  /** Removes a key, and returns whether it was present. A concurrent write survives. */
  remove(key: string): boolean {
    const isThere = this.now.has(key)
    if (isThere) {
      this.record('remove', key)
      this.drop(key)
    }
    return isThere
  }

  load(value: Value): void {
    this.now = new Map(Object.entries((value ?? {}) as Record<string, T>))
    this.commit()
  }
}
