/** Limits a connection's separate unary calls. Each is an HTTP/2 stream, and many thousands of those break it. */
import type { DescMethod } from '@bufbuild/protobuf'
import { Slots } from './slots.js'

const IN_FLIGHT_MAX = 256

interface Request {
  waitMs?: number
  cancel?: boolean
  key?: { key?: string }
}

export class Admission {
  readonly #ordinary = new Slots(IN_FLIGHT_MAX)
  /** For locks and cancellations, which must not wait for a burst of other calls: a late renewal loses its lock. */
  readonly #urgent = new Slots(IN_FLIGHT_MAX)

  /** Returns the slots of which a call needs one, or `undefined` if it needs none. */
  slotsFor(method: DescMethod, message: object): Slots | undefined {
    const { waitMs, cancel, key } = message as Request
    // A long poll would hold its slot for many seconds, and the calls that set up a stream must not wait for a burst.
    if (waitMs || method.parent.name === 'Shortcuts' || ['Status', 'Sync'].includes(method.name)) return undefined
    const isUrgent = cancel || method.name === 'CancelCall' || /^lock(-queue)?\//.test(key?.key ?? '')
    return isUrgent ? this.#urgent : this.#ordinary
  }
}
