/** Enforces the `limits` of actions for the pipes and forwards of jobs, which the node does not count. */
export class ActionSlots {
  readonly #groups = new Map<string, { running: number; waiting: (() => void)[] }>()

  /** Calls `start` as soon as fewer than `limit` turns with this key run. The turn must end with `release`. */
  acquire(key: string, limit: number, start: () => void): void {
    const group = this.#groups.get(key) ?? { running: 0, waiting: [] }
    this.#groups.set(key, group)
    if (group.running < limit) {
      group.running++
      start()
    } else {
      group.waiting.push(start)
    }
  }

  release(key: string): void {
    const group = this.#groups.get(key)
    if (!group) return
    const next = group.waiting.shift()
    if (next) queueMicrotask(next)
    else if (--group.running === 0) this.#groups.delete(key)
  }
}
