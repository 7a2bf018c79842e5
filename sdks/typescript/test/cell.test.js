import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { actor, opaque, PNCounter } from 'crdtmesh'
import { Cell } from '../dist/cell.js'

test('what a handler changes when its turn has ended is not part of the next one', async () => {
  const later = (state) => next().then(() => state.increment(100))
  const counter = actor('visits', PNCounter, {
    count(state) {
      state.increment()
      return state.value
    },
    spoil: (state) => Promise.all([later(state), Promise.reject(new Error('spoiled'))]),
  })
  const told = []
  const answers = {
    add: (_, [, payload], operations) => told.push([payload.toString().slice(2), operations.length]),
    fail: (_, message) => told.push(message),
  }
  const cell = new Cell({ system: 'home', name: 'visits', parent: '' }, counter, answers)
  for (const action of ['count', 'spoil', 'count']) {
    cell.add({ turn: 1n, action, typeUrl: '', payload: Buffer.from(''), context: {}, onEnd() {} })
    await next()
    await next()
  }
  assert.deepEqual(told, [['1', 1], 'spoiled', ['2', 1]])
})

test('a turn after a deletion is given back until the node sends a state', () => {
  const seen = []
  const Cents = opaque(() => 0)
  const voucher = actor('voucher', Cents, { redeem: () => seen.push('ran') })
  const answers = { add() {}, giveBack: () => seen.push('given back') }
  const cell = new Cell({ system: 'shop', name: 'v1', parent: 'voucher' }, voucher, answers)
  const context = { deletesInstance: true }
  for (const hasState of [true, false, false, true]) {
    if (hasState) cell.add({ update: { case: 'opaque', value: { tags: {} } } })
    cell.add({ turn: 1n, action: 'redeem', typeUrl: '', payload: Buffer.from(''), context, onEnd() {} })
  }
  assert.deepEqual(seen, ['ran', 'given back', 'given back', 'ran'])
})

test('a projection warns if its state has fields of another release', (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const rename = (state) => {
    state.value.sku += 'b'
  }
  const Old = opaque(() => ({ sku: '' }))
  const Newer = opaque(() => ({ sku: '', note: 'a' }))
  const context = { metadata: { 'crdtmesh.event.place': '1' } }
  const add = t.mock.fn()
  const counts = [Newer, Old].map((State) => {
    const cell = new Cell({ system: 'shop', name: 'rows', parent: '' }, actor('rows', State, { rename }), { add })
    const [, , , stored = { tags: {} }] = add.mock.calls.at(-1)?.arguments ?? []
    cell.add({ update: { case: 'opaque', value: stored } })
    cell.add({ turn: 1n, action: 'rename', typeUrl: '', payload: Buffer.from(''), context, onEnd() {} })
    return warn.mock.callCount()
  })
  assert.deepEqual(counts, [0, 1])
})

test('a host also sends the state without the fields that it has put back', (t) => {
  const add = t.mock.fn()
  for (const row of [{ sku: 'ann', note: 'of ann' }, { sku: 'bob' }]) {
    const State = opaque(() => ({ ...row, sku: '' }))
    const put = (state) => {
      state.value = row
    }
    const cell = new Cell({ system: 'shop', name: 'rows', parent: '' }, actor('rows', State, { put }), { add })
    const [, , , stored = { tags: {} }] = add.mock.calls.at(-1)?.arguments ?? []
    cell.add({ update: { case: 'opaque', value: stored } })
    cell.add({ turn: 1n, action: 'put', typeUrl: '', payload: Buffer.from(''), context: { metadata: {} }, onEnd() {} })
  }
  const [, , , { state }, , { handlerState }] = add.mock.calls.at(-1).arguments
  assert.match(Buffer.from(state.value).toString(), /of ann/)
  assert.match(Buffer.from(handlerState).toString(), /{"sku":"bob"}/)
})
