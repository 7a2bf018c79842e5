// JSON integers beyond 2^53 keep their digits.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, opaque, Refused, TestActor } from 'crdtmesh'
import { fromText, toText } from '../dist/json.js'

const id = 2n ** 53n + 1n

test('only an integer that a number would change becomes a bigint', () => {
  for (const [text, value] of [
    ['9007199254740991', 2 ** 53 - 1],
    ['[9007199254740993,-9007199254740993]', [id, -id]],
    ['18446744073709551616', 2n ** 64n],
    ['1000000000000000000', 1e18],
    ['[0.12345678901234566,9007199254740993]', [0.12345678901234566, id]],
    ['{"9007199254740993":"\\" 9007199254740993\\\\","id":9007199254740993}', { [id]: `" ${id}\\`, id }],
  ]) {
    assert.deepEqual(fromText(text), value)
    assert.equal(toText(value), text)
  }
})

test('a large integer passes through arguments, states with unknown fields, calls and refusals', async () => {
  const handlers = {
    put(state, order) {
      state.value = { orders: [order] }
    },
    rebuild(state) {
      state.value = { orders: state.value.orders.map((order) => ({ id: order.id, count: 2 })) }
    },
    pass: (state, _, turn) => turn.call('stock', 'take', state.value.orders),
    refuse() {
      throw new Refused('taken', '', { id })
    },
  }
  const schema = { properties: { orders: { items: { properties: { id: {}, count: {} } } } } }
  const Orders = opaque(() => ({ orders: [] }), { schema })
  const shop = new TestActor('shop', actor('orders', Orders, handlers), { onCall: ({ argument }) => argument })
  await shop.call('put', { id, count: 1, parcel: id + 2n })
  await shop.call('rebuild')
  const { result } = await shop.call('pass', undefined, { operationId: 'a' })
  assert.deepEqual(result, [{ id, count: 2, parcel: id + 2n }])
  await assert.rejects(shop.call('refuse'), { refusal: `{"reason":"taken","values":{"id":${id}}}` })
})
