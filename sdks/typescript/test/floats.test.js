import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, Float, opaque, TestActor } from 'crdtmesh'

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
