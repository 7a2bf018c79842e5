import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { Outgoing } from '../dist/stream.js'

test('each sender is told when its message was taken, even if another message was queued meanwhile', async () => {
  const outgoing = new Outgoing()
  const taken = []
  for (const message of ['answers', 'step']) void outgoing.push(message).then(() => taken.push(message))
  outgoing.end()
  for await (const _ of outgoing) await next()
  assert.deepEqual(taken, ['answers', 'step'])
})
