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
