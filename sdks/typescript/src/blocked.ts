/** Lets streams catch up after user code has blocked the event loop. */
import { setTimeout as sleep } from 'node:timers/promises'

/**
 * User code that takes longer is followed by `catchUp`. Otherwise a synchronous consumer would work through all its
 * prefetched messages before it sends an acknowledgement, or notices that the node wants them back.
 */
export const BLOCKED_MS = 20

export function catchUp(): Promise<void> {
  return sleep(1)
}

/** A node closes a connection that has not answered a ping for five seconds. */
const STALLED_MS = 5_000
const RECOVERY_MS = 50

let tickedAt = performance.now()
let recovery: Promise<void> | undefined
setInterval(() => {
  void afterStall()
}, 1_000).unref()

/**
 * Returns a short pause if the event loop has just been blocked for so long that the node may have closed the
 * connection. A call that is sent before the client has noticed that would fail with an unknown outcome.
 */
export function afterStall(): Promise<void> | undefined {
  const now = performance.now()
  if (now > tickedAt + STALLED_MS) {
    recovery ??= sleep(RECOVERY_MS).then(() => {
      recovery = undefined
    })
  }
  tickedAt = now
  return recovery
}
