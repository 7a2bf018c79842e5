/** What the parts of the SDK need from a client: a connected node, and unary calls. `Mesh` implements it. */

import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from '@bufbuild/protobuf'
import type { Call } from './calls.js'
import type { Connection } from './connection.js'
import type { MeshError } from './errors.js'

export interface Transport {
  /** The default timeout of a call, in milliseconds. */
  readonly timeoutMs: number
  /** One connection for each configured address. */
  readonly nodes: readonly Connection[]
  /** Set when the client has stopped connecting, with the reason. */
  readonly refusal: MeshError | undefined
  /**
   * By system and table, the schemas of fields that the current connection has sent. Another connection starts without
   * any, because its node may have lost or ignored them.
   */
  readonly declared: Map<string, Map<string, string>>
  /** Returns the timeout of a call with these options, in milliseconds. */
  timeoutOf(options: { timeout?: number | undefined }): number
  /** Returns the connected node, and waits if there is none yet. */
  node(timeoutMs?: number, signal?: AbortSignal): Promise<Connection>
  /** Returns the node whose address follows that of `node`, which defaults to the connected node. */
  after(node?: Connection): Connection
  /** Calls an actor, and resolves to the type URL and payload of the reply. */
  invoke(call: Call): Promise<[string, Uint8Array]>
  /** Makes a unary call. If a draining node refuses the call, the next node gets it. */
  ask<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    options?: { timeout?: number; signal?: AbortSignal },
  ): Promise<MessageShape<O>>
}
