import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LWWMap } from 'crdtmesh'
import { fromData, toData } from '../dist/values.js'

function loaded(value) {
  const state = new LWWMap()
  state.load(fromData(toData(value)))
  return state
}

test('changed keys take the order of a full state, and own keys follow', () => {
  const state = loaded({ b: 1, d: 1, 10: 1 })
  state.changeKeys({ objects: [{ path: [], changed: { c: toData(2), 9: toData(2) }, removed: ['b'] }] })
  state.put('a', 3)
  assert.deepEqual([...state], [...loaded({ c: 2, d: 1, 9: 2, 10: 1 }), ['a', 3]])
})

test('a failed turn restores the position of a removed key', () => {
  const state = loaded({ a: 1, b: 2 })
  state.remove('a')
  state.rollBack()
  assert.deepEqual(Object.keys(state.value), ['a', 'b'])
})

test('a value that is changed in place counts only if it is put and committed', () => {
  const state = loaded({ milk: { stock: 5 } })
  const sell = () => {
    state.get('milk').stock -= 1
    state.put('milk', state.get('milk'))
  }
  sell()
  state.rollBack()
  sell()
  state.get('milk').stock = 0
  state.commit()
  assert.deepEqual(state.get('milk'), { stock: 4 })
})
