import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, opaque, PNCounter, StatusError, TestActor, validated } from 'crdtmesh'
import { Cell } from '../dist/cell.js'
import { StreamingCalls } from '../dist/streaming-calls.js'

const anything = { '~standard': { validate: async (value) => ({ value }) } }

const meter = actor(
  'meter',
  PNCounter,
  {
    Count: validated(anything, function* (state, { to }) {
      while (state.value < to) {
        state.increment()
        yield { total: state.value }
      }
    }),
    async Sum(_, steps) {
      let total = 0
      for await (const step of steps) total += step
      return total
    },
    Where: (_, __, turn) => turn.nodeName,
  },
  { readsRequests: ['Sum'] },
)

test('a test actor runs a streaming action with arrays in place of its streams', async () => {
  const kit = new TestActor('lab', meter)
  assert.deepEqual((await kit.call('Count', { to: 2 })).result, [{ total: 1 }, { total: 2 }])
  assert.equal((await kit.call('Sum', [1, 2])).result, 3)
})

test('a test chooses the name of the node', async () => {
  assert.equal((await new TestActor('lab', meter).call('Where')).result, 'kit')
  assert.equal((await new TestActor('lab', meter, { nodeName: 'till' }).call('Where')).result, 'till')
})

test('a misspelt status code or streaming action is refused', () => {
  assert.throws(() => new StatusError('notfound'), /expected one of the codes/)
  assert.throws(() => actor('meter', PNCounter, {}, { readsRequests: ['Sum'] }), /has no action "Sum"/)
})

test('each step of a stream reads the committed state, and shares no object with an earlier step', async () => {
  const State = opaque(() => ({}))
  const hosted = actor('order', State, {
    *Fill(state) {
      const lines = []
      state.value.billing = lines
      yield {}
      lines.push('Ulm')
      state.value.shipping = lines
      yield {}
    },
    edit: ({ value }) => value.shipping.push('Bonn'),
  })
  const state = new State()
  const cell = new Cell({ system: 'shop', name: 'order', parent: '' }, hosted, { add() {} }, undefined, state)
  const calls = new StreamingCalls()
  const run = (action, step) =>
    new Promise((onEnd) => {
      const context = { metadata: { 'crdtmesh.stream': step }, continueAs: (next) => next, abort() {} }
      const task = { turn: 1n, action, typeUrl: '', payload: Buffer.from(''), context, onEnd }
      calls.route(task, cell).add(task)
    })
  await run('Fill', 'open:1')
  await run('Fill', 'next:1')
  await run('edit')
  state.begin()
  assert.deepEqual(state.value, { billing: [], shipping: ['Ulm', 'Bonn'] })
})
