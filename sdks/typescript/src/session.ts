/**
 * Gives a client read-your-writes and monotonic reads across nodes. A read sees the results of all calls in the session
 * that had finished when it started.
 */
export class Session {
  readonly #known = new Map<string, string[]>()

  /** Returns the tokens that a read of this system must wait for. */
  tokens(system: string): string[] {
    return [...(this.#known.get(system) ?? [])]
  }

  /**
   * Records a response's token, SHARD-DISK.REST. It replaces the tokens of the same shard and disk that the session had
   * when the call began, and also those of the shard's other disks if the call waited for them.
   */
  saw(system: string, token: string, before: readonly string[], hasAwaited: boolean): void {
    if (!token) return
    const origin = (each: string) => (each.split('.')[0] ?? '').split('-', hasAwaited ? 1 : 2).join('-')
    const isIncluded = (each: string) => each === token || (before.includes(each) && origin(each) === origin(token))
    this.#known.set(system, [...this.tokens(system).filter((each) => !isIncluded(each)), token])
  }
}
