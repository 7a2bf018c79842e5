import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { actor, PNCounter, Stateless, TestActor } from 'crdtmesh'
import { Turns } from '../dist/turns.js'
import { TurnBatchSchema } from '../dist/wire/crdtmesh/v1/actors_pb.js'

test('concurrent is refused with a state or an invalid limit', () => {
  assert.throws(() => actor('visits', PNCounter, {}, { concurrent: true }), /for stateless actors/)
  for (const concurrent of [0, 1.5, 4097, '8']) {
    assert.throws(() => actor('quotes', Stateless, {}, { concurrent }), /1 to 4096 calls/)
  }
})

test('a test actor overlaps the calls of a concurrent actor', async () => {
  let open
  const opened = new Promise((resolve) => {
    open = resolve
  })
  const handlers = { wait: () => opened, open: () => open('opened') }
  const door = new TestActor('shop', actor('door', Stateless, handlers, { concurrent: true }))
  const [waited] = await Promise.all([door.call('wait'), door.call('open')])
  assert.equal(waited.result, 'opened')
})

test('a host starts both of two calls of a concurrent actor', async () => {
  let started = 0
  const wait = () => new Promise(() => started++)
  const turns = new Turns([actor('door', Stateless, { wait }, { concurrent: true })], { async send() {} })
  const bindings = [
    { handle: 1, target: { case: 'actor', value: { system: 'shop', name: 'door' } } },
    { handle: 1, target: { case: 'action', value: 'wait' } },
  ]
  const calls = { turn: [1n, 2n], actor: [1, 1], action: [1, 1] }
  turns.take(create(TurnBatchSchema, { registered: {}, bindings, ...calls }))
  await next()
  await next()
  assert.equal(started, 2)
})
