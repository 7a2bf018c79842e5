/**
 * The queue in which programs wait for a lock; see sdks/wire.md. It only decides who tries next. Mutual exclusion rests
 * on the lock's register alone, so errors of the queue can be ignored.
 */
import { create } from '@bufbuild/protobuf'
import type { MeshError } from './errors.js'
import { follow } from './follow.js'
import { StateEntry } from './state.js'
import type { Value } from './values.js'
import { State, StateChange_Kind, WatchStateRequestSchema } from './wire/crdtmesh/v1/state_pb.js'

const DIGITS = 15 // a fixed width, so that tickets sort as text
const TICKET = new RegExp(`^\\d{${DIGITS}} `)
const TTL_S = 60 // removes the tickets that dead waiters left behind
const TIMEOUT_S = 2 // of each call; none of them waits for other nodes

// How long the lock may stay free before the second waiter skips the first. Each doubling of the position adds a step,
// so that the first live waiter acts first.
const SKIP_MS = 1_000
const SKIP_STEP_MS = 250

// Only this many waiters watch the lock, so that a release does not wake a whole long queue. The others sleep for about
// the shortest time in which those ahead can take their turns, because each check reads all tickets.
const WATCHERS_MAX = 16
const TURN_MS = 20
const SLEEP_MS_MAX = 5_000

// The pauses between a watcher's checks: while another waiter is about to take the lock, and otherwise, in case the
// watch has failed.
const HANDOFF_PAUSE_MS = 50
const WATCHED_PAUSE_MS = 1_000

/** Whether repeating the request would fail in the same way. */
export function isRefusal(reason: unknown): boolean {
  return ['forbidden', 'invalid_operation', 'invalid_request'].includes((reason as MeshError).code)
}

/** One waiter's use of a lock's queue. `signal` ends the wait. */
export class LockQueue {
  readonly #entry: StateEntry
  #ticket = ''
  #idleTicket = '' // the first ticket, if the lock has been free during its turn
  #hasWaited = false
  #isRefused = false // for example, because the client's token covers only the lock's own key
  #watch: AbortController | undefined
  #wasReleased = false
  #wake: (() => void) | undefined

  constructor(
    private readonly lock: StateEntry,
    private readonly waiter: string,
    private readonly signal: AbortSignal | undefined,
  ) {
    this.#entry = new StateEntry(lock.mesh, lock.system, lock.key.replace('lock/', 'lock-queue/'))
  }

  async hasWaiters(): Promise<boolean> {
    return Boolean((await this.#tickets())?.length)
  }

  /** Joins the queue, and resolves when this waiter should try the lock, or when the wait is over. */
  async waitForTurn(lateAt: number): Promise<void> {
    if (this.#hasWaited) await this.#pause(HANDOFF_PAUSE_MS) // the last turn failed although the lock appeared free
    this.#hasWaited = true
    // The free time is summed, because programs that bypass the queue may never leave the lock free for long.
    let idleMs = 0
    while (!this.signal?.aborted && !this.lock.mesh.refusal && performance.now() < lateAt) {
      const beganAt = performance.now()
      this.#wasReleased = false
      const ahead = await this.#ticketsAhead()
      const isFree = await this.#isFree()
      if (this.signal?.aborted) return
      if (ahead[0] !== this.#idleTicket) {
        this.#idleTicket = ''
        idleMs = 0
      }
      if (isFree) {
        if (!ahead[0]) return
        this.#idleTicket = ahead[0]
        if (idleMs >= SKIP_MS + SKIP_STEP_MS * Math.log2(ahead.length)) return this.#update('remove', ahead)
      }
      let pauseMs = isFree ? HANDOFF_PAUSE_MS : WATCHED_PAUSE_MS
      if (ahead.length >= WATCHERS_MAX) {
        this.#watch?.abort() // simultaneous arrivals may have sorted before this waiter
        this.#watch = undefined
        pauseMs = Math.min(ahead.length * TURN_MS, SLEEP_MS_MAX)
      } else if (!this.#watch) this.#reportReleases().catch(() => undefined)
      await this.#pause(Math.min(pauseMs, lateAt - performance.now()))
      if (isFree) idleMs += performance.now() - beganAt
    }
  }

  /**
   * Ends the watch and removes the ticket. If that fails, the next waiter removes it. An idle first ticket is removed
   * too, or it would forever block programs that give up before they may skip it.
   */
  async leave(): Promise<void> {
    this.#watch?.abort()
    if (this.#ticket) await this.#update('remove', [this.#ticket, this.#idleTicket].filter(Boolean))
  }

  /** Returns the tickets before this waiter's own, and adds that ticket if it is missing. */
  async #ticketsAhead(): Promise<string[]> {
    let tickets = await this.#tickets()
    if (!tickets) return []
    const last = Number(tickets.at(-1)?.slice(0, DIGITS) ?? 0)
    this.#ticket ||= `${String(last + 1).padStart(DIGITS, '0')} ${this.waiter}`
    if (!tickets.includes(this.#ticket)) {
      await this.#update('add', [this.#ticket])
      tickets = (await this.#tickets()) ?? [] // simultaneous arrivals must not all believe that they are first
    }
    return tickets.filter((ticket) => ticket < this.#ticket)
  }

  /** Returns the sorted tickets, or `undefined` if the queue cannot be read. */
  async #tickets(): Promise<string[] | undefined> {
    if (this.#isRefused) return undefined
    try {
      const elements = ((await this.#read(this.#entry, 'ORSet')) ?? []) as Value[]
      return elements.filter((each): each is string => typeof each === 'string' && TICKET.test(each)).sort()
    } catch (reason) {
      this.#isRefused = isRefusal(reason)
      return undefined
    }
  }

  async #update(operation: 'add' | 'remove', tickets: string[]): Promise<void> {
    const operations = tickets.map((ticket) => [operation, ticket] as const)
    try {
      await this.#entry.update('ORSet', operations, { ttl: TTL_S, timeout: TIMEOUT_S })
    } catch (reason) {
      this.#isRefused = isRefusal(reason)
    }
  }

  async #isFree(): Promise<boolean> {
    try {
      return (await this.#read(this.lock, 'LWWRegister')) === undefined
    } catch (reason) {
      return isRefusal(reason) // the attempt to acquire the lock then reports the error
    }
  }

  #read(entry: StateEntry, type: string): Promise<Value | undefined> {
    return entry.get({ type, timeout: TIMEOUT_S, ...(this.signal && { signal: this.signal }) })
  }

  async #reportReleases(): Promise<void> {
    this.#watch = new AbortController()
    const { mesh, system, key } = this.lock
    const selection = { case: 'key', value: key } as const
    const request = create(WatchStateRequestSchema, { system, selection, type: 'LWWRegister', intervalMs: 0 })
    for await (const { changes } of follow(mesh, State.method.watch, request, this.#watch.signal)) {
      if (changes.some(({ kind }) => kind === StateChange_Kind.DELETED || kind === StateChange_Kind.ABSENT)) {
        this.#wasReleased = true
        this.#wake?.()
      }
    }
  }

  async #pause(ms: number): Promise<void> {
    if (this.#wasReleased || this.signal?.aborted) return
    await new Promise<void>((resolve) => {
      const wake = () => {
        clearTimeout(timer)
        this.signal?.removeEventListener('abort', wake)
        resolve()
      }
      const timer = setTimeout(wake, Math.max(0, ms))
      this.signal?.addEventListener('abort', wake)
      this.#wake = wake
    })
  }
}
