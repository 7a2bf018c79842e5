import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { actor, Float, LWWMap, LWWRegister, ORSet, opaque, TestActor } from 'crdtmesh'
import { identity } from '../dist/values.js'

async function stored(value) {
  const put = (state) => {
    state.value = value
  }
  const cart = new TestActor(
    'shop',
    actor(
      'cart',
      opaque(() => null),
      { put },
    ),
  )
  await cart.call('put')
  return cart.state.value
}

test('a Float in a single-writer state becomes a number', async () => {
  const price = new Float(3)
  assert.deepEqual(await stored({ lines: [{ price }, structuredClone(price)] }), { lines: [{ price: 3 }, 3] })
  assert.equal(await stored(price), 3)
  await assert.rejects(stored([new Float(Infinity)]), /cannot carry this Infinity/)
})

test('maps and registers give a whole float as a number, and sets as a Float', () => {
  const [map, register, set] = [new LWWMap(), new LWWRegister(), new ORSet()]
  const free = new Float(0)
  map.load({ fee: free, order: { fees: [free] } })
  map.put('written', free)
  register.load(free)
  set.load([free, { fee: free }])
  assert.deepEqual(map.value, { fee: 0, order: { fees: [0] }, written: 0 })
  assert.equal(register.value, 0)
  for (const element of set.value) assert.ok(set.remove(element))
  for (const state of [map, register, set]) assert.equal(state.lostEdit(), undefined)
})

test('an edit keeps the whole floats that it does not change', () => {
  const tea = { count: 1, kilos: new Float(3), sizes: [1, new Float(1)] }
  const counted = { ...tea, count: 2 }
  const rename = (map) => {
    const moved = map.get('tea')
    map.remove('tea')
    map.put('chai', moved)
  }
  for (const [edit, expected] of [
    [(map) => map.put('tea', Object.assign(map.get('tea'), { count: 2 })), counted],
    [(map) => map.put('tea', { ...map.get('tea'), count: 2 }), counted],
    [(map) => map.put('tea', { ...map.get('tea'), kilos: 4 }), { ...tea, kilos: 4 }],
    [(map) => map.put('tea', { kilos: 3 }), { kilos: 3 }],
    [rename, tea],
  ]) {
    const map = new LWWMap()
    map.load({ tea })
    const record = mock.method(map, 'record')
    edit(map)
    assert.equal(identity(record.mock.calls.at(-1).arguments[2]), identity(expected))
    assert.equal(map.lostEdit(), undefined)
  }
})

test('a register keeps a whole float through several edits', () => {
  const register = new LWWRegister()
  register.load({ count: 0, kilos: new Float(3) })
  const record = mock.method(register, 'record')
  for (const count of [1, 2]) {
    register.set({ ...register.value, count })
    register.commit()
    assert.equal(identity(record.mock.calls.at(-1).arguments[1]), identity({ count, kilos: new Float(3) }))
  }
})
