/** previous release: its nodes ignore `expires`, and know no per-node actors. This whole module goes with it. */
import { MeshError, notApplied } from './errors.js'
import { NODE_VERSION_MIN, VERSION } from './version.js'

interface Call {
  metadata?: Record<string, string>
}

/** The fields that `Invoke`, `Schedule` and `Publish` have for an expiry or a node. */
export interface Request extends Call {
  call?: Call | undefined
  expiresMs?: bigint | undefined
}

/** Whether a node has the previous release, or a later patch of it. */
export function isOlder(version: string): boolean {
  return version.startsWith('1.')
}

function needsUpgrade(feature: string): string {
  return `${feature} needs version ${VERSION} on all nodes, and this node has ${NODE_VERSION_MIN}: upgrade them`
}

/** Throws if a request has an expiry. */
export function checkForOlder(request: Request): void {
  if (request.expiresMs || (request.call ?? request).metadata?.['crdtmesh.expires']) {
    throw notApplied('invalid_request', needsUpgrade('expires'))
  }
}

/** Makes a call of the service `Actors`, unless it has an expiry. For other than per-node actors, `node` works. */
export async function askOlder<T>(request: Request, ask: () => Promise<T>): Promise<T> {
  checkForOlder(request)
  try {
    return await ask()
  } catch (error) {
    if (!(error instanceof MeshError && error.code === 'unknown_actor' && request.metadata?.['crdtmesh.node']))
      throw error
    throw notApplied(error.code, `${error.message}; ${needsUpgrade('a per-node actor')}`)
  }
}

/** Adds the remedy to the node's refusal of a host, which takes the new declarations for malformed tags. */
export function explainOlder(refusal: string): string {
  const isNew = /crdtmesh\.(placement|cron)/.test(refusal)
  return isNew ? `${refusal}; ${needsUpgrade('perNode or an expiring schedule')}` : refusal
}
