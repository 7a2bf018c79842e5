/** Shows the warnings that a node sends with its responses. */

/** The trailer in which a node warns about a request that has succeeded. */
export const WARNING_TRAILER = 'crdtmesh-warning'

// A node has one warning for each remote system.
const warned = new Set<string>()

/** Emits a node's warning, unless it is empty or was emitted before. The node repeats it with every response. */
export function warnOnce(warning: string | null | undefined): void {
  if (!warning || warned.has(warning)) return
  warned.add(warning)
  process.emitWarning(warning, 'crdtmesh')
}
