import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setImmediate as next, setTimeout as sleep } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { frame } from '../dist/frames.js'
import { Outgoing, openStream } from '../dist/stream.js'
import { Actors, CallBatchSchema } from '../dist/wire/crdtmesh/v1/actors_pb.js'

test('each sender is told when its message was taken, even if another message was queued meanwhile', async () => {
  const outgoing = new Outgoing()
  const taken = []
  for (const message of ['answers', 'step']) void outgoing.push(message).then(() => taken.push(message))
  outgoing.end()
  for await (const _ of outgoing) await next()
  assert.deepEqual(taken, ['answers', 'step'])
})

test('a write to a shortcut that has closed does not wait forever', { timeout: 20_000 }, async (t) => {
  const path = join(tmpdir(), `crdtmesh-${process.pid}.sock`)
  const server = createServer((socket) => socket.once('data', () => socket.end(frame(new Uint8Array()))))
  await once(server.listen(path), 'listening')
  t.after(() => server.close())
  const connection = {
    unary: async () => ({ path, key: 'key' }),
    transport: { stream: () => sleep(100, { message: [] }) },
  }
  const stream = await openStream(connection, Actors.method.invokeStream, () => {})
  await stream.ended
  await stream.send(create(CallBatchSchema))
})
