/**
 * The lock releases of one client. Thousands of them take longer than any fixed timeout that a program's exit could
 * tolerate, so the timeout counts from the latest successful release.
 */

const SILENCE_MS = 2_000

// Enough to share commits, and few enough that a node answers them, and its other clients, well within the timeout.
const IN_FLIGHT_MAX = 128

// A failed release is retried if another one has succeeded meanwhile. The limit is for a lock whose own node is gone.
const ATTEMPTS_MAX = 3

const byClient = new WeakMap<object, LockReleases>()

/** Runs releases in their order, a limited number at a time. */
export class LockReleases {
  #inFlight = 0
  #waiting: (() => void)[] = []
  #succeededAt = Number.NEGATIVE_INFINITY

  static of(client: object): LockReleases {
    const releases = byClient.get(client) ?? new LockReleases()
    byClient.set(client, releases)
    return releases
  }

  /** Runs an idempotent release, which gets its timeout in seconds. Rejects if the release is abandoned. */
  async run(release: (timeout: number) => Promise<unknown>): Promise<void> {
    const beganAt = performance.now()
    if (this.#inFlight < IN_FLIGHT_MAX) this.#inFlight++
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      await this.#attempt(release, beganAt)
    } finally {
      const next = this.#waiting.shift()
      if (next) next()
      else this.#inFlight--
    }
  }

  async #attempt(release: (timeout: number) => Promise<unknown>, beganAt: number): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const succeededAt = this.#succeededAt
      const leftMs = Math.max(beganAt, succeededAt) + SILENCE_MS - performance.now()
      if (leftMs < 1) throw new Error('nobody answered in time')
      try {
        await release(leftMs / 1_000)
        this.#succeededAt = performance.now()
        return
      } catch (reason) {
        if (attempt === ATTEMPTS_MAX || this.#succeededAt === succeededAt) throw reason
      }
    }
  }
}
