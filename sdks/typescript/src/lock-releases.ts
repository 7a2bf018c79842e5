/**
 * The lock releases of one client. Thousands of them take longer than any fixed timeout that a program's exit could
 * tolerate, so the timeout counts from the latest successful write to any lock. Acquisitions and renewals count too,
 * because a release may be queued behind thousands of them. For the same reason, so do the client's other unary calls,
 * if they began before that write or before the releases.
 */

const SILENCE_MS = 2_000

// Enough to share commits, and few enough that a node answers them, and its other clients, well within the timeout.
const IN_FLIGHT_MAX = 128

// A failed release is retried if another write has succeeded meanwhile. The limit is for a lock whose own node is gone.
const ATTEMPTS_MAX = 3

type Release = (signal: AbortSignal) => Promise<unknown>

const byClient = new WeakMap<object, LockReleases>()

/** Runs releases in their order, a limited number at a time. */
export class LockReleases {
  #inFlight = 0
  #waiting: (() => void)[] = []
  #succeededAt = Number.NEGATIVE_INFINITY
  /** The calls that began by this time count. */
  #markAt = Number.NEGATIVE_INFINITY

  static of(client: object): LockReleases {
    const releases = byClient.get(client) ?? new LockReleases()
    byClient.set(client, releases)
    return releases
  }

  /** Runs an idempotent release, which must end with its signal. Rejects if the release is abandoned. */
  async run(release: Release): Promise<void> {
    const beganAt = performance.now()
    // Otherwise each new release would let local reads prolong the earlier ones.
    if (!this.#inFlight) this.#markAt = beganAt
    if (this.#inFlight < IN_FLIGHT_MAX) this.#inFlight++
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      await this.#retry(release, beganAt)
    } finally {
      const next = this.#waiting.shift()
      if (next) next()
      else this.#inFlight--
    }
  }

  /** Records that a majority has answered a write to one of the client's locks. */
  recordSuccess(): void {
    this.#succeededAt = performance.now()
    this.#markAt = this.#succeededAt
  }

  /**
   * Records the success of a unary call. Calls after the mark do not count, because a node without a majority
   * may answer local reads forever.
   */
  recordAnswer(askedAt: number): void {
    if (askedAt <= this.#markAt) this.#succeededAt = performance.now()
  }

  async #retry(release: Release, beganAt: number): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      const succeededAt = this.#succeededAt
      try {
        await this.#attempt(release, beganAt)
        return this.recordSuccess()
      } catch (reason) {
        if (attempt === ATTEMPTS_MAX || this.#succeededAt === succeededAt) throw reason
      }
    }
  }

  /** Waits while other writes succeed, because a retry would queue behind all of the client's requests again. */
  async #attempt(release: Release, beganAt: number): Promise<void> {
    const silence = new AbortController()
    let timer: ReturnType<typeof setTimeout> | undefined
    const check = () => {
      const leftMs = Math.max(beganAt, this.#succeededAt) + SILENCE_MS - performance.now()
      if (leftMs < 1) silence.abort(new Error('nobody answered in time'))
      else timer = setTimeout(check, leftMs)
    }
    check()
    try {
      silence.signal.throwIfAborted()
      await release(silence.signal)
    } catch (reason) {
      throw silence.signal.reason ?? reason
    } finally {
      clearTimeout(timer)
    }
  }
}
