/** Rate-limits the progress reports of one job. The latest report is always sent, at the end of a period or of the job. */

/** The minimum time between two reports of a running job. */
const PERIOD_MS = 250
/** Holds the 256 characters that the node stores, even if each is a surrogate pair. */
const TEXT_LENGTH_MAX = 2 * 256

export class Progress {
  #unsent: [fraction: number, text: string] | undefined
  #pause: NodeJS.Timeout | undefined
  #isOver = false

  constructor(private readonly send: (fraction: number, text: string) => void) {}

  readonly report = (fraction: number, text: string): void => {
    if (this.#isOver) return
    this.#unsent = [fraction, text.slice(0, TEXT_LENGTH_MAX).toWellFormed()]
    if (!this.#pause) this.#sendAndPause()
  }

  /** Sends the last report. Call it before the job's answer is queued. */
  end(): void {
    this.#isOver = true
    clearTimeout(this.#pause)
    this.#flush()
  }

  #sendAndPause(): void {
    this.#pause = this.#unsent && setTimeout(() => this.#sendAndPause(), PERIOD_MS).unref()
    this.#flush()
  }

  #flush(): void {
    if (this.#unsent) this.send(...this.#unsent)
    this.#unsent = undefined
  }
}
