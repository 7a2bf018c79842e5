import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, Float, LWWMap, LWWRegister, ORSet, opaque, TestActor } from 'crdtmesh'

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
