/** Decides when the state operations of a connection share a stream, which costs the node a tenth as much. */
import type { DescMethod, Message } from '@bufbuild/protobuf'
import { BinaryReader } from '@bufbuild/protobuf/wire'
import type { Channel } from './channel.js'
import { Multiplex, type SplitRequest } from './multiplex.js'
import { State } from './wire/crdtmesh/v1/state_pb.js'
import { Level } from './wire/crdtmesh/v1/values_pb.js'

/** The number of the call that opens the shared stream. Opening it costs as much as several separate calls. */
const BATCHED_FROM = 8
/** A stream that could not be opened is tried again after this many calls. The node may have been upgraded by then. */
const CALLS_UNTIL_RETRY = 1_000
/** A larger request would delay the other calls on the stream. */
const BATCHED_SIZE_MAX = 1024 * 1024
/** Limits a head (the fields that requests share), so that a stream's 65,535 heads fit the node's limit of 32 MiB. */
const HEAD_SIZE_MAX = 448
/**
 * From this number of calls on a stream, calls that may wait for other nodes are made separately. A node stops reading a
 * stream at 1,024 calls in flight, so in a partition they would otherwise block local reads and writes.
 */
const WAITING_CALLS_MAX = 512

/** The methods that are batched, each with the fields of its request that vary between calls for one key. */
const REST_FIELDS = new Map<DescMethod, number[]>([
  [State.method.get, [4, 6]], // after, parts
  [State.method.update, [2, 6]], // mutations, operation_id
  [State.method.delete, []],
  [State.method.compareAndSet, [2, 3, 5]], // expected, value, operation_id
  [State.method.swap, [2, 4]], // value, operation_id
])

export class Batching {
  #current: Multiplex | undefined
  /** The current stream, and retired streams that still have calls in flight. */
  readonly #open = new Set<Multiplex>()
  /** The number of calls since the last stream ended. */
  #count = 0
  #isClosed = false

  constructor(private readonly connection: Channel) {}

  /**
   * Makes a call on the shared stream, and resolves to the serialized response. Returns or resolves to `undefined` if
   * the call was not sent and must be a separate gRPC call.
   *
   * @param data The serialized request.
   */
  call(
    method: DescMethod,
    request: Message,
    data: Uint8Array,
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<Uint8Array | undefined> | undefined {
    const varying = REST_FIELDS.get(method)
    if (!varying || data.length > BATCHED_SIZE_MAX) return undefined
    const stream = this.#stream()
    if (!stream || (stream.size >= WAITING_CALLS_MAX && mayWait(request))) return undefined
    return stream.call(split(method, data, varying), timeoutMs, signal)
  }

  /** Makes further calls use a new stream. Calls in flight still get their responses. */
  renew(): void {
    this.#current?.retire()
    this.#current = undefined
    this.#count = 0
  }

  /** Ends all streams. Calls in flight fail. */
  close(): void {
    this.#isClosed = true
    for (const stream of this.#open) stream.close()
  }

  #stream(): Multiplex | undefined {
    if (this.#current || this.#isClosed || ++this.#count < BATCHED_FROM) return this.#current
    const stream = new Multiplex(this.connection)
    this.#current = stream
    this.#open.add(stream)
    void stream.ended.then((wasOpen) => {
      this.#open.delete(stream)
      if (this.#current !== stream) return
      this.#current = undefined
      this.#count = wasOpen ? 0 : -CALLS_UNTIL_RETRY
    })
    return stream
  }
}

/** Whether a request needs a majority, or the changes that a session has seen at other nodes. */
function mayWait(request: Message): boolean {
  const { level, after } = request as { level?: Level; after?: string[] }
  return level === undefined || level === Level.MAJORITY || Boolean(after?.length)
}

function split(method: DescMethod, data: Uint8Array, varying: number[]): SplitRequest {
  const path = `/${method.parent.typeName}/${method.name}`
  const shared: Uint8Array[] = []
  const rest: Uint8Array[] = []
  for (const reader = new BinaryReader(data); reader.pos < reader.len;) {
    const start = reader.pos
    const [number, wireType] = reader.tag()
    reader.skip(wireType)
    const part = varying.includes(number) ? rest : shared
    part.push(data.subarray(start, reader.pos))
  }
  const head = Buffer.concat(shared)
  return head.length > HEAD_SIZE_MAX
    ? { path, head: Buffer.alloc(0), rest: data }
    : { path, head, rest: Buffer.concat(rest) }
}
