/** A handler's copy of a bounded counter. */
import { SoldOut } from './errors.js'
import { Scalar } from './states.js'
import type { Value } from './values.js'

/** The most that one node can add to a counter. */
const AMOUNT_MAX = 2 ** 47 - 1

type Rights = Readonly<Record<string, number>>

/**
 * A counter that never goes below zero. A node may subtract only the amounts for which it has the rights. If a handler
 * subtracts more, the node fetches the rights from its peers when the turn ends. If it cannot, the caller gets
 * `RightsUnreachable`, and nothing is changed.
 */
export class BoundedCounter extends Scalar<number> {
  readonly typeName = 'BoundedCounter'
  #rights: Rights = {}

  constructor() {
    super(0)
  }

  get value(): number {
    return this.now
  }

  /** The amount that each replica may subtract, by replica id, as of the start of the turn. */
  get rights(): Rights {
    return this.#rights
  }

  /** Adds an amount of 0 or more, and gives this node the right to subtract it. */
  increment(amount = 1): void {
    checkAmount('increment', amount)
    if (amount) this.record('increment', amount)
    this.now += amount
  }

  /** Subtracts an amount of 0 or more. Throws `SoldOut`, and changes nothing, if it exceeds the count. */
  decrement(amount = 1): void {
    this.#checkCovered('decrement', amount)
    if (amount) this.record('decrement', amount)
    this.now -= amount
  }

  /** Gives the right to subtract an amount to a replica, named as in `rights`. Throws as `decrement` does. */
  transfer(replica: string, amount: number): void {
    this.#checkCovered('transfer', amount)
    if (amount) this.record('transfer', replica, amount)
  }

  override load(state: Value): void {
    const { value = 0, rights = {} } = (state ?? {}) as { value?: number | bigint; rights?: Rights }
    super.load(Number(value))
    this.#rights = rights
  }

  #checkCovered(name: string, amount: number): void {
    checkAmount(name, amount)
    if (amount <= this.now) return
    const message = `${name}: expected at most the count of ${this.now}, got ${amount}`
    throw new SoldOut('insufficient_rights', message, { cause: 'sold_out' })
  }
}

function checkAmount(name: string, amount: number): void {
  if (!Number.isInteger(amount) || amount < 0 || amount > AMOUNT_MAX) {
    throw new RangeError(`${name}: expected a whole number of 0 or more and below 2^47, got ${amount}`)
  }
}
