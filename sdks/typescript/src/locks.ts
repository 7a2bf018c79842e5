/** Locks over the mesh: agreed values that name their holder, and expire when nobody renews them. */
import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { milliseconds, TIMER_MS_MAX } from './durations.js'
import { MeshError, notApplied } from './errors.js'
import type { StateEntry, Swapped } from './state.js'

const TTL_S = 15
const TTL_S_MIN = 1 // three renewals fit in, each with a round trip and the disks of a majority
const RENEWALS = 3 // within a time to live: two tries may fail
const RELEASE_S = 2
const MOVE_MS = 50 // between two renewals at different addresses: none of them may be there

// Who waits looks again after an eighth of the time that it has waited, within these bounds.
const LOOK_MS_MIN = 50
const LOOK_MS_MAX = 500

export interface LockOptions {
  /** After so many seconds others get the lock when its holder is not heard of any more; 15 if not set, 1 at least. */
  ttl?: number
  /** How long to wait for the lock, in seconds; 0 tries once. Without it the wait ends with `signal` alone. */
  wait?: number
  /** Ends the wait for the lock. */
  signal?: AbortSignal
}

/** A lock that is held. */
export interface Lock {
  /**
   * Grows with each holder. Give it along with each write, and let the resource refuse any that is lower than the highest
   * one that it has seen, since a holder that stood still may go on too late.
   */
  readonly token: number
  /** Aborted when the lock is lost. */
  readonly signal: AbortSignal
}

/** Does work while no other program has the lock, which is the value of an entry; see `Mesh.lock`. */
export async function withLock<T>(
  entry: StateEntry,
  work: (lock: Lock) => T | Promise<T>,
  { ttl = TTL_S, wait, signal }: LockOptions,
): Promise<T> {
  if (!(ttl >= TTL_S_MIN)) throw notApplied('invalid_request', `expected a ttl of ${TTL_S_MIN} s or more, got ${ttl}`)
  const holder = new Holder(entry, ttl)
  const token = await holder.take(wait === undefined ? Number.POSITIVE_INFINITY : milliseconds('wait', wait), signal)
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
    // Work that ended since it lost the lock says so.
    throw loss.signal.aborted && (reason as Error)?.name === 'AbortError' ? loss.signal.reason : reason
  } finally {
    stop.abort()
    if (!(await renewal)) await holder.release()
  }
  if (loss.signal.aborted) throw loss.signal.reason
  return found
}

class Holder {
  #me = newName()
  #until = 0 // others may have the lock then, unless it is renewed

  constructor(
    private entry: StateEntry,
    readonly ttl: number,
  ) {}

  /** Waits until the lock is free, and takes it; its token. */
  async take(waitMs: number, signal: AbortSignal | undefined): Promise<number> {
    const lateAt = performance.now() + waitMs
    let maybeSince: number | undefined // when the first try began that may have taken it
    while (true) {
      const beganAt = performance.now()
      let written: Swapped
      try {
        written = await this.#write(null, this.#me, { operationId: this.#me, signal })
      } catch (reason) {
        const { code, outcome } = reason as MeshError
        if (outcome !== 'not_applied') maybeSince ??= beganAt
        if (['forbidden', 'invalid_operation', 'invalid_request'].includes(code)) throw reason
        if (this.entry.mesh.refusal || signal?.aborted || performance.now() >= lateAt) {
          if (maybeSince !== undefined) await this.release()
          throw reason
        }
        await pause(LOOK_MS_MIN + Math.random() * (LOOK_MS_MAX - LOOK_MS_MIN), signal)
        continue
      }
      if (written.applied && written.value === this.#me) {
        this.#until = (maybeSince ?? beganAt) + this.ttl * 1_000
        return written.version
      }
      if (written.applied) this.#me = newName() // by an earlier try, and it has expired since
      maybeSince = undefined
      await this.#look(beganAt, lateAt, signal)
      if (signal?.aborted) throw notApplied('cancelled', 'the caller stopped waiting for the lock')
      if (performance.now() >= lateAt) {
        throw notApplied('lock_taken', `lock ${this.#name} is held by ${written.value ?? 'others'}`)
      }
    }
  }

  /**
   * Prolongs the lock's life until it is stopped, or says why the lock is lost. A node may go without a word: a renewal
   * without an answer is made again at the next address.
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

  /** Removes this holder; where that fails the lock is free when its time is over. */
  async release(): Promise<void> {
    await this.entry.compareAndSet(this.#me, null, { timeout: RELEASE_S }).catch(() => undefined)
  }

  get #name(): string {
    return `${this.entry.system}/${this.entry.key.slice(this.entry.key.indexOf('/') + 1)}`
  }

  /** Waits until the lock seems to be free, or the time is over; whoever comes first gets it. */
  async #look(cameAt: number, lateAt: number, signal: AbortSignal | undefined): Promise<void> {
    while (!signal?.aborted && performance.now() < lateAt) {
      const ceiling = Math.min(LOOK_MS_MAX, Math.max(LOOK_MS_MIN, (performance.now() - cameAt) / 8))
      await pause(Math.min((ceiling * (1 + Math.random())) / 2, lateAt - performance.now()), signal)
      const found = await this.entry.get({ type: 'LWWRegister' }).catch(() => 'unknown')
      if (found === undefined) return
    }
  }

  #write(
    expected: string | null,
    value: string,
    options: { timeout?: number; operationId?: string; signal: AbortSignal | undefined },
  ): Promise<Swapped> {
    const timeout = Math.min(options.timeout ?? this.ttl, this.ttl / RENEWALS)
    const { operationId = '', signal } = options
    return this.entry.compareAndSet(expected, value, { operationId, timeout, ttl: this.ttl, ...(signal && { signal }) })
  }
}

function newName(): string {
  const random = Array.from({ length: 16 }, () => Math.floor(Math.random() * 16).toString(16))
  return `${hostname()}/${process.pid}/${random.join('')}`
}

/** Waits for some time, for weeks at most, or until the signal. */
async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  await sleep(Math.min(Math.max(0, ms), TIMER_MS_MAX), undefined, signal && { signal }).catch(() => undefined)
}
