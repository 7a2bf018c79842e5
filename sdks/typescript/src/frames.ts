/** Messages on a socket, each prefixed with its length (four bytes, big-endian). */
import type { OnReadOpts } from 'node:net'
import { SENT_BYTES_MAX } from './channel.js'

export function frame(message: Uint8Array): Buffer {
  const data = Buffer.allocUnsafe(message.length + 4)
  data.writeUInt32BE(message.length)
  data.set(message, 4)
  return data
}

export class Frames {
  #chunks: Buffer[] = []
  #size = 0
  #onFrame: (data: Uint8Array) => void = () => {}
  #onFault: (reason: unknown) => void = () => {}

  /** The socket's `onread` option. Reusing one buffer costs half as much as reading the socket as a stream. */
  readonly onread: OnReadOpts = {
    buffer: Buffer.allocUnsafe(64 * 1024),
    callback: (size, data) => {
      this.#read(Buffer.from(data.subarray(0, size)))
      return true
    },
  }

  /** Sets the callback for messages, and the callback for an oversized message or an error thrown by `onFrame`. */
  receive(onFrame: (data: Uint8Array) => void, onFault: (reason: unknown) => void): void {
    this.#onFrame = onFrame
    this.#onFault = onFault
  }

  #read(chunk: Buffer): void {
    this.#chunks.push(chunk)
    this.#size += chunk.length
    try {
      while (this.#size >= 4) {
        if ((this.#chunks[0] as Buffer).length < 4) this.#join()
        const length = (this.#chunks[0] as Buffer).readUInt32BE()
        if (length > SENT_BYTES_MAX) throw new RangeError('a message exceeds the size limit')
        if (this.#size < length + 4) return
        this.#join()
        const data = this.#chunks[0] as Buffer
        this.#chunks = data.length > length + 4 ? [data.subarray(length + 4)] : []
        this.#size -= length + 4
        this.#onFrame(data.subarray(4, length + 4))
      }
    } catch (reason) {
      this.#onFault(reason)
    }
  }

  #join(): void {
    if (this.#chunks.length > 1) this.#chunks = [Buffer.concat(this.#chunks)]
  }
}
