import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, PNCounter, Stateless, TestActor } from 'crdtmesh'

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
