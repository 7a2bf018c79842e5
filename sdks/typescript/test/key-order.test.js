import assert from 'node:assert/strict'
import { test } from 'node:test'
import { toData, withKeyOrder } from '../dist/values.js'

test('a register write has the order of its keys at any depth', () => {
  const { order, entries } = withKeyOrder(toData({ soup: [{ z: 1, a: 2 }], gone: undefined, main: 1 })).kind.value
  assert.deepEqual(order, ['soup', 'main'])
  assert.deepEqual(entries.soup.kind.value.items[0].kind.value.order, ['z', 'a'])
})
