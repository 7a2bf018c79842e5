/** The entries of a set or map in a host. An undo log makes the cost of a turn depend only on what it touches. */
import { copyOf, isUnchanged, plainCopyOf, withFloatsOf } from './values.js'

interface Slot<T> {
  readonly value: T
  /** Counts the insertions, so that a key gets its position back when its removal is undone. */
  readonly rank: number
}

/** A map that can undo its changes since the last commit. It restores its order lazily, at the next iteration. */
export class UndoMap<T> {
  #slots = new Map<string, Slot<T>>()
  #undo: [key: string, former: Slot<T> | undefined][] = []
  /** The objects that this turn's handler holds. They are not the stored ones, because it may change them in place. */
  #lent = new Map<string, T>()
  /** The key under which each of those objects was last written, or read from a map. */
  #lentKeys = new Map<T, string>()
  #nextRank = 0
  /** Keys with a lower rank come first, in the order of a full state. */
  #sortedBelow = 0
  #isOrdered = true

  /** @param holds The elements of a set keep each `Float`, because it is a part of their identity. */
  constructor(
    entries: Iterable<[string, T]> = [],
    private readonly holds: 'values' | 'elements' = 'values',
  ) {
    for (const [key, value] of entries) this.#slots.set(key, { value, rank: this.#nextRank++ })
  }

  get size(): number {
    return this.#slots.size
  }

  /** Whether the handler has changed an object in place since it was last read or written. */
  get hasUnstoredEdit(): boolean {
    for (const [key, lent] of this.#lent) {
      const slot = this.#slots.get(key)
      if (typeof slot?.value === 'object' && !isUnchanged(lent, slot.value)) return true
    }
    return false
  }

  has(key: string): boolean {
    return this.#slots.has(key)
  }

  get(key: string): T | undefined {
    const value = this.#slots.get(key)?.value
    if (typeof value !== 'object') return value
    if (this.#lent.has(key)) return this.#lent.get(key)
    if (this.holds === 'elements') this.#lent.set(key, copyOf(value))
    else this.#lend(key, plainCopyOf(value))
    return this.#lent.get(key)
  }

  /** Returns what a write of a value stores. If it is an edit of a value that this turn has read, it keeps the floats. */
  storedForm(key: string, value: T): T {
    const source = this.#lentKeys.get(value) ?? key
    return this.#lent.has(source) ? withFloatsOf(this.#former(source), value) : value
  }

  /** Returns the value of a key, or else the one that this turn has removed, as when it renames a record. */
  #former(key: string): T | undefined {
    return (this.#slots.get(key) ?? this.#undo.findLast(([changed]) => changed === key)?.[1])?.value
  }

  set(key: string, value: T, stored = value): void {
    const former = this.#slots.get(key)
    this.#undo.push([key, former])
    this.#slots.set(key, { value: copyOf(stored), rank: former?.rank ?? this.#nextRank++ })
    // An edit that is stored under another key is not lost, as when a record serves as a pattern for others.
    // That does not excuse the edit of an element that was read from a set, because the former element stays in it.
    const source = this.#lentKeys.get(value)
    if (source !== undefined && this.#lent.get(source) === value) this.#lent.delete(source)
    if (typeof value === 'object' && !(value instanceof Number)) this.#lend(key, value)
    else this.#lent.delete(key)
  }

  #lend(key: string, value: T): void {
    this.#lent.set(key, value)
    if (typeof value === 'object') this.#lentKeys.set(value, key)
  }

  delete(key: string): void {
    this.#undo.push([key, this.#slots.get(key)])
    this.#slots.delete(key)
  }

  clear(): void {
    for (const key of this.#slots.keys()) this.delete(key)
  }

  *entries(): Generator<[string, T]> {
    if (!this.#isOrdered) this.#order()
    for (const key of this.#slots.keys()) yield [key, this.get(key) as T]
  }

  /** Gives the keys the order in which a full state has them. This cannot be undone. */
  sort(): void {
    if (this.#sortedBelow < this.#nextRank) this.#isOrdered = false
    this.#sortedBelow = this.#nextRank
  }

  commit(): void {
    this.#undo = []
    this.#lent.clear()
    this.#lentKeys.clear()
  }

  rollBack(): void {
    for (const [key, former] of this.#undo.reverse()) {
      if (former && !this.#slots.has(key)) this.#isOrdered = false
      if (former) this.#slots.set(key, former)
      else this.#slots.delete(key)
    }
    this.commit()
  }

  #order(): void {
    const slots = [...this.#slots]
    const sorted = slots.filter(([, slot]) => slot.rank < this.#sortedBelow).sort(([a], [b]) => (a < b ? -1 : 1))
    const later = slots.filter(([, slot]) => slot.rank >= this.#sortedBelow).sort(([, a], [, b]) => a.rank - b.rank)
    // A full state arrives as an object, which lists the keys that look like array indices first.
    this.#slots = new Map([...Object.entries(Object.fromEntries(sorted)), ...later])
    this.#isOrdered = true
  }
}
