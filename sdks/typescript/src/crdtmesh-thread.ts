/** The worker thread that makes the calls of `threaded.ts`. */
import { parentPort } from 'node:worker_threads'
import { type DescMethodBiDiStreaming, fromBinary, type Message, toBinary } from '@bufbuild/protobuf'
import { Connection } from './connection.js'
import { statusError } from './errors.js'
import { Outgoing } from './stream.js'
import type { Opening, Response } from './threaded.js'
import { ActorHost, Actors } from './wire/crdtmesh/v1/actors_pb.js'

async function relay({ address, credentials, method: name, headers, port }: Opening): Promise<void> {
  const method = [...ActorHost.methods, ...Actors.methods].find((each) => each.name === name) as DescMethodBiDiStreaming
  const connection = new Connection(address, credentials)
  const requests = new Outgoing<Message>()
  const aborter = new AbortController()
  port.on('close', () => aborter.abort())
  port.on('message', (data: Uint8Array | null) =>
    data ? requests.push(fromBinary(method.input, data)) : requests.end(),
  )
  try {
    const call = await connection.transport.stream(method, aborter.signal, undefined, headers, requests as never)
    for await (const message of call.message) port.postMessage(toBinary(method.output, message))
  } catch (reason) {
    const { code, outcome, message } = statusError(reason)
    port.postMessage({ code, outcome, message } satisfies Response)
  } finally {
    requests.discard()
    port.close()
    connection.close()
  }
}

parentPort?.on('message', relay)
parentPort?.postMessage('ready')
