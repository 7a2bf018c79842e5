/**
 * One call of a contract's streaming method. The node pulls it with ordinary turns, called steps. A step runs the handler
 * until it yields a response, waits for a request, or ends.
 */
import { create, type MessageInitShape, toBinary } from '@bufbuild/protobuf'
import { FAILURE_CHARS_MAX } from './answers.js'
import { Encoded, encodePayload } from './payloads.js'
import type { StatusError } from './status-error.js'
import type { Turn } from './turn.js'
import { StreamItemSchema } from './wire/crdtmesh/v1/actors_pb.js'
import { Outcome } from './wire/crdtmesh/v1/values_pb.js'

const STREAM_ITEM_TYPE = 'type.googleapis.com/crdtmesh.v1.StreamItem'

type Item = MessageInitShape<typeof StreamItemSchema>

/** Returns a turn's result that the node unwraps for a contract's caller. */
export function streamItem(item: Item): Encoded {
  return new Encoded(STREAM_ITEM_TYPE, toBinary(StreamItemSchema, create(StreamItemSchema, item)))
}

/** Returns the result of a turn that has thrown a status, and was rolled back. */
export function statusItem({ number, message }: StatusError): Encoded {
  const status = { code: number, message: message.slice(0, FAILURE_CHARS_MAX).toWellFormed() }
  return streamItem({ isEnd: true, status, outcome: Outcome.NOT_APPLIED })
}

export class StreamingCall {
  /** Yields the items that the handler causes; undefined before the first step. */
  #items: AsyncGenerator<Item, Item> | undefined
  /** The handler's progress towards its next item. It outlasts a step that ends with a wish for a request. */
  #running: Promise<IteratorResult<Item, Item>> | undefined
  /** The requests that have arrived and are not read yet. The node sends one only when the handler waits for it. */
  readonly #requests: unknown[] = []
  #hasAllRequests = false
  #isClosed = false
  #wakeReader: (() => void) | undefined
  #endStep: ((item: Item) => void) | undefined

  /**
   * @param turn The context that the handler holds in all steps.
   * @param hasState Whether a step may change a state. It then lasts until the handler pauses, even without a reader.
   */
  constructor(
    readonly turn: Turn,
    readonly readsRequests: boolean,
    hasState: boolean,
  ) {
    if (!hasState) turn.signal.addEventListener('abort', () => this.#endStep?.({ isEnd: true }))
  }

  addRequest(request: unknown): void {
    this.#requests.push(request)
  }

  endRequests(): void {
    this.#hasAllRequests = true
  }

  /** Sets the handler, which the first step calls with the stream of requests, or else with the only request. */
  start(handle: (argument: unknown) => unknown, yields: boolean): void {
    const argument = this.readsRequests ? this.#read() : this.#requests.pop()
    this.#items = itemsOf(() => handle(argument), yields)
  }

  /** Runs one step. Rejects with what the handler throws. */
  async step(): Promise<Item> {
    const item = await new Promise<Item>((resolve, reject) => {
      this.#endStep = resolve
      this.#running ??= (this.#items as AsyncGenerator<Item, Item>).next()
      this.#running.then(({ value }) => resolve(value), reject)
      this.#wakeReader?.()
    })
    if (!item.wantsRequest) this.#running = undefined
    if (this.turn.workflow?.routing.case) throw new TypeError("a stream can't pipe or forward; use turn.call")
    return { ...item, readsRequests: this.readsRequests }
  }

  /** Ends the handler at its `yield` or its wait for a request. Resolves when its `finally` blocks have run. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.turn.abort()
    this.#wakeReader?.()
    await this.#items?.return({}).catch(() => undefined) // an error in the cleanup has no receiver
  }

  async *#read(): AsyncGenerator<unknown> {
    while (this.#requests.length || !this.#hasAllRequests) {
      // A cancelled call must not look like a complete stream of requests.
      if (this.#isClosed) throw this.turn.signal.reason
      if (this.#requests.length) yield this.#requests.shift()
      else await this.#askForRequest()
    }
  }

  #askForRequest(): Promise<void> {
    this.#endStep?.({ wantsRequest: true })
    return new Promise((resolve) => {
      this.#wakeReader = resolve
    })
  }
}

/** Yields an item for each response of a handler, and returns the last item. */
async function* itemsOf(handle: () => unknown, yields: boolean): AsyncGenerator<Item, Item> {
  const result = await handle()
  if (!yields) return { value: responseOf(result), isEnd: true }
  for await (const response of result as AsyncIterable<unknown>) yield { value: responseOf(response) }
  return { isEnd: true }
}

/** Encodes a response. `undefined` is an empty message, and not the lack of a response. */
function responseOf(value: unknown) {
  const [typeUrl, payload] = encodePayload(value)
  return { typeUrl, value: payload }
}
