/** One stream of a named subscription. */
import { create, type MessageInitShape } from '@bufbuild/protobuf'
import { BLOCKED_MS, catchUp } from './blocked.js'
import type { Connection } from './connection.js'
import { Outgoing } from './stream.js'
import { threadedCall } from './threaded.js'
import {
  Actors,
  type ConsumeBatch,
  ConsumeBatchSchema,
  type KeptMessage,
  type TakenSchema,
} from './wire/crdtmesh/v1/actors_pb.js'

/** How long a reader that leaves waits for the node to take its last acknowledgements. */
const CLOSE_MS = 1000

/** Reads ahead of the program, so that it notices when the node recalls messages or the stream ends. */
export class Reader {
  readonly #sent = new Outgoing<ConsumeBatch>()
  readonly #aborter = new AbortController()
  /** The messages that the program has seen, and has neither accepted nor rejected. */
  readonly #unanswered = new Set<bigint>()
  readonly #reading: Promise<void>
  #unread: KeptMessage[] = []
  #isEnded = false
  #error: unknown
  #wake = () => {}

  constructor(node: Connection, first: MessageInitShape<typeof ConsumeBatchSchema>) {
    this.#send(first)
    this.#reading = this.#read(node)
  }

  /** Yields messages until the stream ends or `signal` aborts. The current message can be answered after an abort. */
  async *messages(signal: AbortSignal): AsyncGenerator<[KeptMessage, Reader], void> {
    signal.addEventListener('abort', () => this.#wake())
    try {
      while (!this.#isEnded) {
        signal.throwIfAborted()
        const message = this.#unread.shift()
        if (message) {
          this.#unanswered.add(message.id)
          const began = performance.now()
          yield [message, this]
          if (performance.now() > began + BLOCKED_MS) await catchUp()
        } else {
          await new Promise<void>((resolve) => {
            this.#wake = resolve
          })
        }
      }
      if (this.#error) throw this.#error
    } finally {
      await this.#close()
    }
  }

  answer(taken: MessageInitShape<typeof TakenSchema> & { id: bigint }): void {
    this.#unanswered.delete(taken.id)
    this.#send({ taken: [taken] })
  }

  #send(batch: MessageInitShape<typeof ConsumeBatchSchema>): void {
    void this.#sent.push(create(ConsumeBatchSchema, batch))
  }

  async #read(node: Connection): Promise<void> {
    try {
      for await (const batch of threadedCall(
        node,
        Actors.method.consume,
        this.#aborter.signal,
        node.headers,
        this.#sent,
      )) {
        if (batch.recalled.length) this.#giveBack(new Set(batch.recalled))
        else this.#unread.push(batch, ...batch.more)
        this.#wake()
      }
    } catch (reason) {
      this.#error = reason
    }
    this.#isEnded = true
    this.#sent.discard()
    this.#wake()
  }

  #giveBack(recalled: Set<bigint>): void {
    const returned = this.#unread.map(({ id }) => id).filter((id) => recalled.has(id))
    this.#unread = this.#unread.filter(({ id }) => !recalled.has(id))
    this.#send({ returned })
  }

  async #close(): Promise<void> {
    this.#send({ hasAnsweredAll: this.#unanswered.size === 0 })
    this.#sent.end()
    const timer = setTimeout(() => this.#aborter.abort(), CLOSE_MS)
    await this.#reading
    clearTimeout(timer)
  }
}
