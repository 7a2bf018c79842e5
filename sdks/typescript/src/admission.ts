/** Limits a connection's separate unary calls. Each is an HTTP/2 stream, and many thousands of those break it. */
import type { DescMethod } from '@bufbuild/protobuf'
import { notApplied } from './errors.js'
import { Slots } from './slots.js'

const IN_FLIGHT_MAX = 256
/** From each size in bytes, the separate limit of batches of rows or records, whose cost grows with their size. */
const BULK_LIMITS = [
  [32 * 1024, 8],
  [8 * 1024, 32],
  [2 * 1024, 128],
] as const
/** How long a batch counts toward its limit. An older one waits for something else, such as a majority. */
const BULK_COUNTED_MS = 2_000
/** A batch that has waited is sent only if its remaining time covers this many recent round trips. */
const ROUND_TRIPS_LEFT_MIN = 3
/** How long the longest round trip counts as recent. */
const ROUND_TRIP_MEMORY_MS = 5_000

interface Request {
  waitMs?: number
  cancel?: boolean
  key?: { key?: string }
}

export class Admission {
  readonly #ordinary = new Slots(IN_FLIGHT_MAX)
  /** For locks and cancellations, which must not wait for a burst of other calls: a late renewal loses its lock. */
  readonly #urgent = new Slots(IN_FLIGHT_MAX)
  readonly #bulk = BULK_LIMITS.map(([sizeMin, limit]) => ({ sizeMin, slots: new Slots(limit) }))
  #roundTrip = { ms: 0, at: 0 }
  #isClosed = false

  /** Fails the batches that wait for their turn. Sending one would open the connection again. */
  close(): void {
    this.#isClosed = true
  }

  /**
   * Waits for a batch's turn, so that the end of a burst times out here, with a known outcome. Resolves to the function
   * that ends the turn. Returns `undefined` for any other call.
   */
  bulkTurn(method: DescMethod, size: number, timeoutMs: number, signal?: AbortSignal): Promise<() => void> | undefined {
    const isBulk = method.name === 'Append' || method.name === 'UpdateMany'
    const slots = isBulk ? this.#bulk.find(({ sizeMin }) => size >= sizeMin)?.slots : undefined
    return slots && this.#hold(slots, timeoutMs, signal)
  }

  async #hold(slots: Slots, timeoutMs: number, signal?: AbortSignal): Promise<() => void> {
    const since = performance.now()
    await slots.take(timeoutMs, signal)
    if (this.#isClosed) {
      slots.release()
      throw notApplied('not_connected', 'the client was closed')
    }
    const sentAt = performance.now()
    if (since + timeoutMs - sentAt <= Math.min(ROUND_TRIPS_LEFT_MIN * this.#roundTrip.ms, sentAt - since)) {
      slots.release()
      throw notApplied('timeout', 'not sent, because it waited too long for earlier batches; send fewer at once')
    }
    let isHeld = true
    const release = () => {
      if (!isHeld) return
      isHeld = false
      clearTimeout(timer)
      const at = performance.now()
      if (at - sentAt >= this.#roundTrip.ms || at > this.#roundTrip.at + ROUND_TRIP_MEMORY_MS)
        this.#roundTrip = { ms: at - sentAt, at }
      slots.release()
    }
    const timer = setTimeout(release, BULK_COUNTED_MS).unref()
    return release
  }

  /** Returns the slots of which a call needs one, or `undefined` if it needs none. */
  slotsFor(method: DescMethod, message: object): Slots | undefined {
    const { waitMs, cancel, key } = message as Request
    // A long poll would hold its slot for many seconds, and the calls that set up a stream must not wait for a burst.
    if (waitMs || method.parent.name === 'Shortcuts' || ['Status', 'Sync'].includes(method.name)) return undefined
    const isUrgent = cancel || method.name === 'CancelCall' || /^lock(-queue)?\//.test(key?.key ?? '')
    return isUrgent ? this.#urgent : this.#ordinary
  }
}
