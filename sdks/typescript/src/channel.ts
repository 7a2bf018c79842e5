/** What streams need from the connection to one address. `Connection` implements it. */
import type { DescMessage, DescMethodUnary, MessageInitShape, MessageShape } from '@bufbuild/protobuf'
import type { Transport } from '@connectrpc/connect'
import type { Credentials } from './credentials.js'

/** The largest message that a node accepts. */
export const SENT_BYTES_MAX = 16 * 1024 * 1024

export interface Channel {
  readonly address: string
  readonly credentials: Credentials
  readonly transport: Transport
  /** The headers of every request. */
  readonly headers: Record<string, string>
  /** Functions that are called when the connection is closed. */
  readonly onClose: Set<() => void>
  /** Makes a unary call. Throws a MeshError. */
  unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    request: MessageInitShape<I>,
    timeoutMs: number,
  ): Promise<MessageShape<O>>
}
