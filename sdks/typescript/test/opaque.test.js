import assert from 'node:assert/strict'
import { test } from 'node:test'
import { opaque } from 'crdtmesh'
import { decodePayload, encodePayload } from '../dist/payloads.js'

/** Runs a turn on a new host, whose handler returns the new value. Returns what is stored afterwards. */
function turn(State, stored, change) {
  const state = new State()
  state.load(stored)
  state.begin()
  state.value = change(state.value)
  return state.left() ?? stored
}

const read = ({ state }) => decodePayload(state.typeUrl, state.value)
const Old = opaque(() => ({ points: 0, address: { city: '' } }))
const New = opaque(() => ({ points: 0, address: { city: '', floor: 0 }, allergies: [] }))

test('added fields get their defaults, and survive an old handler that replaces the state', () => {
  let stored = turn(Old, {}, (card) => ({ ...card, coupon: 'X7' }))
  stored = turn(New, stored, (card) => {
    card.allergies.push('nuts')
    card.address.floor += 3
    return card
  })
  for (const points of [1, 2]) stored = turn(Old, stored, () => ({ points, address: { city: 'Ulm' } }))
  assert.deepEqual(read(stored), { points: 2, address: { city: 'Ulm', floor: 3 }, allergies: ['nuts'] })
})

test('an entry of the initial state that a handler removed stays removed', () => {
  const Stock = opaque(() => ({ milk: 5, tea: 1 }))
  const stored = turn(Stock, {}, () => ({ tea: 1 }))
  assert.deepEqual(read(turn(Stock, stored, (stock) => ({ ...stock, tea: 2 }))), { tea: 2 })
})

test('a state is upcast once, is stored with its next change, and is then refused by the old release', () => {
  const Renamed = opaque(() => ({ stars: 0 }), { upcast: ({ points }) => ({ stars: points }) })
  const add = ({ stars }) => ({ stars: stars + 1 })
  const old = turn(Old, {}, (card) => ({ ...card, points: 5 }))
  assert.equal(
    turn(Renamed, old, (card) => card),
    old,
  )
  const stored = turn(Renamed, turn(Renamed, old, add), add)
  assert.deepEqual(read(stored), { stars: 7 })
  assert.throws(() => turn(Old, stored, add), /a later release/)
})

test('a state that JSON would change is refused', () => {
  for (const points of [new Map(), new Set(), new Date(), Number.NaN, Buffer.from('a'), [() => 1]]) {
    assert.throws(() => turn(Old, {}, () => ({ points })), /state\.value\.points.*JSON cannot carry/)
  }
})

test('an argument may have a date, but not a set', () => {
  assert.deepEqual(decodePayload(...encodePayload([new Date(0)])), ['1970-01-01T00:00:00.000Z'])
  assert.throws(() => encodePayload({ tags: new Set(['a']) }), /value\.tags: JSON cannot carry this Set/)
})

test('an initial state that JSON cannot carry can be read, and is refused once it changes', () => {
  const Bids = opaque(() => ({ lowest: Number.POSITIVE_INFINITY, names: new Set() }))
  assert.equal(turn(Bids, {}, (bids) => bids).state, undefined)
  assert.throws(() => turn(Bids, {}, (bids) => ({ ...bids, names: bids.names.add('ann') })), /JSON cannot carry/)
})

/** Returns a state without the names of its declared fields, as SDK 0.2.0 stores it. */
function plain(state) {
  const [typeUrl, value] = encodePayload(state)
  return { state: { typeUrl, value } }
}

test('a key that is missing from a state of SDK 0.2.0 is added only if the schema has a default', () => {
  const Stock = opaque(() => ({ milk: 5, tea: 1, jam: 3 }), { schema: { properties: { jam: { default: 3 } } } })
  assert.deepEqual(read(turn(Stock, plain({ tea: 1 }), (stock) => ({ ...stock, tea: 2 }))), { tea: 2, jam: 3 })
})

const line = { properties: { id: {}, item: {}, count: { default: 1 } } }
const Cart = opaque(() => ({ lines: [], saved: {} }), {
  schema: { properties: { lines: { items: line }, saved: { additionalProperties: line } } },
})
const milk = { item: 'milk', count: 1, note: 'oat' }
const tea = { item: 'tea', count: 1, note: 'green' }
const doubled = ({ id, item, count }) => ({ id, item, count: count * 2 })
const changed = (cart, change) => read(turn(Cart, plain(cart), change))

test('declared items get their defaults, and keep their unknown fields when they are rebuilt', () => {
  const cart = changed({ lines: [milk, { item: 'jam' }], saved: { ann: tea } }, ({ lines, saved }) => ({
    lines: lines.map(doubled).reverse(),
    saved: { ann: doubled(saved.ann) },
  }))
  assert.deepEqual(cart, {
    lines: [
      { item: 'jam', count: 2 },
      { ...milk, count: 2 },
    ],
    saved: { ann: { ...tea, count: 2 } },
  })
})

test('unknown fields move with the id of their item, and are deleted with the item', () => {
  const cart = changed(
    {
      lines: [
        { ...milk, id: 1 },
        { ...tea, id: 2 },
      ],
    },
    ({ lines }) => ({
      lines: [{ id: 3, item: 'milk' }],
      saved: { ann: doubled(lines[1]) },
    }),
  )
  assert.deepEqual(cart, { lines: [{ id: 3, item: 'milk' }], saved: { ann: { ...tea, id: 2, count: 2 } } })
})

test('a renamed item without an id is refused unless it was copied whole', () => {
  assert.throws(() => changed({ lines: [tea] }, () => ({ lines: [{ item: 'chai' }] })), /field note in lines\.0/)
  const cart = changed({ lines: [tea] }, ({ lines }) => ({ lines: [{ ...lines[0], item: 'chai' }] }))
  assert.deepEqual(cart.lines, [{ ...tea, item: 'chai' }])
})
