/**
 * Detects that a client's node has fallen silent while another node responds.
 *
 * A slow handler looks like a silent node, so the client asks the node itself with a probe. Leaving a node makes the
 * outcome of its calls in flight unknown. The client therefore stays unless another node responds, because the cause may
 * be its own network or a stalled machine.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Connection } from './connection.js'
import { Cluster } from './wire/crdtmesh/v1/cluster_pb.js'

// Silence is counted in ticks, so that a blocked event loop does not count. A probe is sent after `QUIET_TICKS` without
// a response, and may take `PROBE_TICKS`. A pause of 1.2 s is therefore always tolerated, and a silent node is left
// within 1.8 s.
const TICK_MS = 200
const QUIET_TICKS = 2
const PROBE_TICKS = 6

// A probe may be stuck behind a large message, so after this many of its ticks it is repeated on a new connection.
const REDIAL_TICKS = 2

// A client that only watches probes less often, because a node may have thousands of such clients.
const WATCHING_TICKS = 15

const OTHER_TIMEOUT_MS = 1_000

/** Waits until `node` is silent, and resolves to one of `nodes` that responds, or to `undefined` after `stop`. */
export async function waitForReplacement(
  node: Connection,
  nodes: readonly Connection[],
  hasActorCalls: () => boolean,
  stop: AbortSignal,
): Promise<Connection | undefined> {
  const position = nodes.indexOf(node)
  const others = [...nodes.slice(position + 1), ...nodes.slice(0, position)]
  let ticks = 0
  let watchingTicks = 0
  while (others.length && !stop.aborted) {
    if (ticks === QUIET_TICKS || watchingTicks === WATCHING_TICKS) {
      const other = await probe(node, others, stop)
      if (other) return other
      ticks = watchingTicks = 0
    }
    const before = node.activity.responses
    await tick()
    if (node.activity.responses !== before) ticks = watchingTicks = 0
    else if (node.activity.hasCalls || hasActorCalls()) ticks++
    else if (node.activity.watches) watchingTicks++
  }
  return undefined
}

/** Resolves to another node that responds, or to `undefined` if `node` responds in time or no other node does. */
async function probe(node: Connection, others: Connection[], stop: AbortSignal): Promise<Connection | undefined> {
  const before = node.activity.responses
  const ended = new AbortController()
  const response = responds(node, ended.signal).then(() => ended.abort())
  const isSilent = () => !ended.signal.aborted && !stop.aborted && node.activity.responses === before
  try {
    for (let ticks = 0; ticks < PROBE_TICKS && isSilent(); ticks++) {
      if (ticks === REDIAL_TICKS) void probeOnNewConnection(node, ended)
      await Promise.race([response, tick()])
    }
    for (const other of others) {
      if (!isSilent()) break
      const late = sleep(OTHER_TIMEOUT_MS, false, { ref: false })
      if ((await Promise.race([responds(other, ended.signal), late])) && isSilent()) return other
    }
    return undefined
  } finally {
    ended.abort()
  }
}

async function probeOnNewConnection(node: Connection, ended: AbortController): Promise<void> {
  const fresh = node.duplicate()
  ended.signal.addEventListener('abort', () => fresh.close())
  if (await responds(fresh, ended.signal)) ended.abort()
}

/** Makes a request that every client may make. An HTTP/2 ping would be answered even by a node that hangs. */
function responds(node: Connection, signal: AbortSignal): Promise<boolean> {
  return node.transport.unary(Cluster.method.members, signal, undefined, node.headers, {}).then(
    () => true,
    () => false,
  )
}

function tick(): Promise<void> {
  return sleep(TICK_MS, undefined, { ref: false })
}
