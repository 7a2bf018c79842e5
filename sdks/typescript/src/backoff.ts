/** Exponential backoff with jitter: the ceiling doubles from 50 ms to 2 s, and a pause is 50 to 100 % of it. */
export class Backoff {
  #attempts = 0

  /** The next pause, in milliseconds. */
  next(): number {
    const ceiling = Math.min(50 * 2 ** this.#attempts++, 2_000)
    return (ceiling * (1 + Math.random())) / 2
  }

  reset(): void {
    this.#attempts = 0
  }
}
