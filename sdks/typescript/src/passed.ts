/**
 * What a handler's further calls get if it passes its own metadata on. Such a copy includes the identity of the running
 * call. With it, a target would take all further calls for retries of the first, and apply only that one.
 */
import { createHash } from 'node:crypto'

type Metadata = Readonly<Record<string, string>>

export const OPERATION_METADATA = 'crdtmesh.operation'
const IDENTITY = new Set([OPERATION_METADATA, 'crdtmesh.call-id', 'crdtmesh.job', 'crdtmesh.scope'])

// Nodes ignore a copy of the id of a pipe or forward, so no further ids may be derived from it.
const ROUTE_ID_PREFIX = 'crdtmesh.route.'

function usableId({ [OPERATION_METADATA]: id = '' }: Metadata): string {
  return id.startsWith(ROUTE_ID_PREFIX) ? '' : id
}

/** Removes the copied ids from metadata that has all keys of the running call's. A sole operation id stays. */
export function withoutIdentity(given: Metadata | undefined, running: Metadata | undefined): Metadata {
  if (!given || !running) return given ?? {}
  const isSoleId = Object.keys(given).length === 1 && usableId(given) !== ''
  if (isSoleId || !Object.keys(running).every((key) => key in given)) return given
  return Object.fromEntries(Object.entries(given).filter(([key, text]) => !IDENTITY.has(key) || text !== running[key]))
}

/** The calls that one attempt of a handler makes through a client. */
export class ClientCalls {
  readonly #counts = new Map<string, number>()
  /** The operation ids of failed calls, by request. */
  readonly #failed = new Map<string, string>()

  constructor(
    private readonly source: string,
    readonly metadata: Metadata,
  ) {}

  /**
   * Makes a call. It gets no id from the node, so a copied operation id is what applies it once. The first call of each
   * actor keeps that id, and later calls get derived ids. A handler's retry of a failed call gets that call's id again.
   */
  async make<T>(
    given: Metadata,
    target: string,
    action: string,
    payloadOf: () => Uint8Array,
    call: (metadata: Metadata) => Promise<T>,
  ): Promise<T> {
    const metadata = withoutIdentity(given, this.metadata)
    const copied = usableId(given)
    if (!copied || OPERATION_METADATA in metadata) return call(metadata)
    const request = digest(target, action, payloadOf())
    const id = this.#failed.get(request) ?? this.#nextId(copied, target)
    this.#failed.delete(request)
    try {
      return await call({ ...metadata, [OPERATION_METADATA]: id })
    } catch (reason) {
      this.#failed.set(request, id)
      throw reason
    }
  }

  #nextId(copied: string, target: string): string {
    const number = this.#counts.get(target) ?? 0
    this.#counts.set(target, number + 1)
    return number ? digest(copied, this.source, String(number)) : copied
  }
}

function digest(...parts: (string | Uint8Array)[]): string {
  const hash = createHash('sha256')
  for (const part of parts) hash.update(part).update('\x1f')
  return hash.digest('hex').slice(0, 32)
}
