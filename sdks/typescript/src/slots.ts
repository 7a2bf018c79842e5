/** A semaphore for calls in flight. */
import { TIMER_MS_MAX } from './durations.js'
import { notApplied } from './errors.js'

export class Slots {
  #free: number
  readonly #waiting = new Set<() => void>()

  constructor(readonly count: number) {
    this.#free = count
  }

  /** Waits for a slot, in the order of arrival. Throws a `not_applied` MeshError at the timeout or if `signal` aborts. */
  take(timeoutMs: number, signal?: AbortSignal): Promise<void> | undefined {
    if (this.#free > 0) {
      this.#free--
      return undefined
    }
    return new Promise((resolve, reject) => {
      const end = (error?: Error) => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', abort)
        this.#waiting.delete(end)
        if (error) reject(error)
        else resolve()
      }
      const abort = () => end(notApplied('cancelled', 'the caller stopped waiting before the call'))
      const expire = () =>
        end(notApplied('timeout', `not sent, because ${this.count} earlier calls were in flight; send fewer at once`))
      const timer = setTimeout(expire, Math.min(timeoutMs, TIMER_MS_MAX))
      signal?.addEventListener('abort', abort)
      this.#waiting.add(end)
    })
  }

  release(): void {
    const [next] = this.#waiting
    if (next) next()
    else this.#free++
  }
}
