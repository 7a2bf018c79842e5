/** Distributed locks: linearizable registers that name their holder and expire unless they are renewed. */
import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { milliseconds, TIMER_MS_MAX } from './durations.js'
import { MeshError, notApplied } from './errors.js'
import { isRefusal, LockQueue } from './lock-queue.js'
import { LockReleases } from './lock-releases.js'
import { describe, warn } from './logging.js'
import type { StateEntry, Swapped } from './state.js'

const TTL_S = 15
const TTL_S_MIN = 1 // fits three renewals, each with a round trip and a disk write on a majority
const RENEWALS = 3 // per ttl, which leaves time to retry a failed renewal
const MOVE_MS = 50 // pause before retrying a renewal at the next address

// Bounds of the random pause after an attempt to acquire the lock has failed with an error.
const RETRY_MS_MIN = 50
const RETRY_MS_MAX = 500

export interface LockOptions {
  /**
   * The lease time in seconds, after which others can acquire a lock that is not renewed; 15 by default, at least 1.
   */
  ttl?: number
  /** How long to wait for the lock, in seconds; 0 tries once. By default, only `signal` ends the wait. */
  wait?: number
  /** Ends the wait for the lock. */
  signal?: AbortSignal
}

/** A lock that is held. */
export interface Lock {
  /**
   * The fencing token, which grows with each holder. Pass it with each write, and let the resource reject tokens below
   * the highest that it has seen, because a paused holder may continue after its lease has expired.
   */
  readonly token: number
  /** Aborted when the lock is lost. */
  readonly signal: AbortSignal
}

/** Runs `work` while holding the lock that is stored in `entry`; see `Mesh.lock`. */
export async function withLock<T>(
  entry: StateEntry,
  work: (lock: Lock) => T | Promise<T>,
  { ttl = TTL_S, wait, signal }: LockOptions,
): Promise<T> {
  if (!(ttl >= TTL_S_MIN)) throw notApplied('invalid_request', `expected a ttl of ${TTL_S_MIN} s or more, got ${ttl}`)
  const holder = new Holder(entry, ttl)
  const waitMs = wait === undefined ? Number.POSITIVE_INFINITY : milliseconds('wait', wait)
  const queue = new LockQueue(entry, newName(), signal)
  const token = await holder.take(queue, waitMs, signal).catch(async (reason) => {
    await queue.leave()
    throw reason
  })
  const leaving = queue.leave() // the work need not wait for this
  const stop = new AbortController()
  const loss = new AbortController()
  const renewal = holder.renew(stop.signal).then((lost) => {
    if (lost) loss.abort(lost)
    return lost
  })
  let found: T
  try {
    found = await work({ token, signal: loss.signal })
  } catch (reason) {
    // If the work was aborted because the lock was lost, report the loss instead.
    throw loss.signal.aborted && (reason as Error)?.name === 'AbortError' ? loss.signal.reason : reason
  } finally {
    stop.abort()
    if (!(await renewal)) await holder.release()
    await leaving
  }
  if (loss.signal.aborted) throw loss.signal.reason
  return found
}

class Holder {
  #me = newName()
  #until = 0 // when the lease expires

  constructor(
    private entry: StateEntry,
    readonly ttl: number,
  ) {}

  /** Waits until the lock is free, acquires it, and returns the fencing token. */
  async take(queue: LockQueue, waitMs: number, signal: AbortSignal | undefined): Promise<number> {
    const lateAt = performance.now() + waitMs
    if (waitMs > 0 && (await queue.hasWaiters())) await queue.waitForTurn(lateAt)
    let maybeSince: number | undefined // start of the first attempt that may have acquired the lock
    while (true) {
      const beganAt = performance.now()
      let written: Swapped
      try {
        written = await this.#write(null, this.#me, { operationId: this.#me, signal })
      } catch (reason) {
        const { outcome } = reason as MeshError
        if (outcome !== 'not_applied') maybeSince ??= beganAt
        if (isRefusal(reason)) throw reason
        if (this.entry.mesh.refusal || signal?.aborted || performance.now() >= lateAt) {
          if (maybeSince !== undefined) await this.release()
          throw reason
        }
        await pause(RETRY_MS_MIN + Math.random() * (RETRY_MS_MAX - RETRY_MS_MIN), signal)
        continue
      }
      if (written.applied && written.value === this.#me) {
        this.#until = (maybeSince ?? beganAt) + this.ttl * 1_000
        return written.version
      }
      if (written.applied) this.#me = newName() // an earlier attempt acquired it, and it has expired since
      maybeSince = undefined
      await queue.waitForTurn(lateAt)
      if (signal?.aborted) throw notApplied('cancelled', 'the caller stopped waiting for the lock')
      if (performance.now() >= lateAt) {
        throw notApplied('lock_taken', `lock ${this.#name} is held by ${written.value ?? 'others'}`)
      }
    }
  }

  /**
   * Renews the lease until it is stopped. If the lock is lost, returns the error. A failed renewal is retried at the
   * next address, because a node may vanish without closing its connections.
   */
  async renew(stop: AbortSignal): Promise<MeshError | undefined> {
    let why = 'nobody answered in time'
    let pauseMs = (this.ttl * 1_000) / RENEWALS
    while (true) {
      await pause(Math.min(pauseMs, this.#until - performance.now()), stop)
      if (stop.aborted) return undefined
      const beganAt = performance.now()
      if (beganAt >= this.#until) break
      try {
        const written = await this.#write(this.#me, this.#me, {
          timeout: (this.#until - beganAt) / 1_000,
          signal: stop,
        })
        if (!written.applied) {
          why = `${written.value ?? 'nobody'} has it`
          break
        }
        this.#until = beganAt + this.ttl * 1_000
        pauseMs = (this.ttl * 1_000) / RENEWALS
      } catch (reason) {
        why = (reason as Error).message
        this.entry = this.entry.elsewhere()
        pauseMs = MOVE_MS
      }
    }
    return stop.aborted ? undefined : new MeshError('lock_lost', 'unknown', `lock ${this.#name} was lost: ${why}`)
  }

  /** Releases the lock. If that fails, the lock becomes free when its ttl expires. */
  async release(): Promise<void> {
    const timeout = this.ttl / RENEWALS
    try {
      await this.#releases.run((signal) => this.entry.compareAndSet(this.#me, null, { timeout, signal }))
    } catch (reason) {
      if (!this.#until) return // a failure to acquire the lock is reported by its own error
      const fields = { lock: this.#name, reason: describe(reason) }
      warn('a lock may stay taken until its ttl ends, because its release failed', fields)
    }
  }

  get #releases(): LockReleases {
    return LockReleases.of(this.entry.mesh)
  }

  get #name(): string {
    return `${this.entry.system}/${this.entry.key.slice(this.entry.key.indexOf('/') + 1)}`
  }

  async #write(
    expected: string | null,
    value: string,
    options: { timeout?: number; operationId?: string; signal: AbortSignal | undefined },
  ): Promise<Swapped> {
    const timeout = Math.min(options.timeout ?? this.ttl, this.ttl / RENEWALS)
    const { operationId = '', signal } = options
    const request = { operationId, timeout, ttl: this.ttl, ...(signal && { signal }) }
    const written = await this.entry.compareAndSet(expected, value, request)
    this.#releases.recordSuccess()
    return written
  }
}

function newName(): string {
  const random = Array.from({ length: 16 }, () => Math.floor(Math.random() * 16).toString(16))
  return `${hostname()}/${process.pid}/${random.join('')}`
}

/** Waits for `ms`, at most `TIMER_MS_MAX`, or until the signal is aborted. */
async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  await sleep(Math.min(Math.max(0, ms), TIMER_MS_MAX), undefined, signal && { signal }).catch(() => undefined)
}
