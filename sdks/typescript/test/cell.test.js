import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { actor, opaque, PNCounter, TestActor } from 'crdtmesh'
import { Cell } from '../dist/cell.js'
import { decodePayload, encodePayload } from '../dist/payloads.js'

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

const ANN = { sku: 'ann', note: 'gold', place: { row: 1, bin: 7 } }
const BOB = { sku: 'bob', place: { row: 1 } }
for (const [name, put, event, expected] of [
  ['an edit', (state, { sku }) => Object.assign(state.value, { sku }), BOB, BOB],
  ['an equal copy', (state) => (state.value = { ...state.value }), BOB, { ...BOB, sku: 'ann' }],
  ['its own event', (state, event) => Object.assign(state.value, event), { ...ANN, sku: 'bob' }, undefined],
]) {
  test(`a row from ${name} has only the unknown fields that its event has`, (t) => {
    const add = t.mock.fn()
    const run = (initial, handler, argument) => {
      const State = opaque(() => ({ ...initial, sku: '' }))
      const cell = new Cell({ system: 'shop', name: 'rows', parent: '' }, actor('rows', State, { handler }), { add })
      const [typeUrl, payload] = encodePayload(argument)
      cell.add({ update: { case: 'opaque', value: add.mock.calls.at(-1)?.arguments[3] ?? { tags: {} } } })
      cell.add({ turn: 1n, action: 'handler', typeUrl, payload, context: { metadata: {} }, onEnd() {} })
      const { handlerState } = add.mock.calls.at(-1).arguments[5]
      return handlerState && decodePayload(typeUrl, handlerState)
    }
    run(ANN, (state, row) => Object.assign(state.value, row), ANN)
    assert.deepEqual(run(BOB, put, event), expected)
  })
}

test('only the assignment of another, equal object asks for a row', async () => {
  const take = (state, sale) => (state.value = sale ?? state.value)
  const Sale = opaque(() => ({}))
  const sales = new TestActor('shop', actor('sales', Sale, { take }))
  const asked = []
  for (const sale of [BOB, BOB, null, BOB]) asked.push((await sales.call('take', sale)).addsRow)
  assert.deepEqual(asked, [undefined, true, undefined, true])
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
