/** Tracks the calls of a connection, so that `silence.ts` can detect a silent node and fail them. */
import { MeshError } from './errors.js'

/** The error of the calls that were in flight when the client left their node. */
export class NodeSilent extends MeshError {
  constructor() {
    super('connection_lost', 'unknown', 'the node stopped answering')
  }
}

/** The responses and the calls in flight of one connection. */
export class Activity {
  responses = 0
  watches = 0
  /** The watches and subscriptions, which `abandon` aborts. */
  readonly streams = new Set<AbortController>()
  readonly #rejecters = new Set<(reason: unknown) => void>()

  get hasCalls(): boolean {
    return this.#rejecters.size > 0
  }

  /** Settles like the call, unless `abandon` comes first. */
  track<T>(call: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#rejecters.add(reject)
      call.then(
        (response) => {
          this.#rejecters.delete(reject)
          this.responses++
          resolve(response)
        },
        (reason) => {
          this.#rejecters.delete(reject)
          reject(reason)
        },
      )
    })
  }

  /** Fails the calls in flight. */
  abandon(): void {
    for (const reject of this.#rejecters) reject(new NodeSilent())
    this.#rejecters.clear()
    for (const stream of this.streams) stream.abort(new NodeSilent())
  }
}
