import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BoundedCounter, InsufficientRights, RightsUnreachable, SoldOut } from 'crdtmesh'
import { trailerError } from '../dist/errors.js'
import { mutation } from '../dist/mutations.js'

test('the refusal of a bounded counter has the class of its cause', () => {
  const classes = { sold_out: SoldOut, unreachable: RightsUnreachable, new: InsufficientRights }
  for (const [cause, expected] of Object.entries(classes)) {
    const refusal = JSON.stringify({ reason: 'insufficient_rights', values: { cause } })
    const error = trailerError('invalid_operation', new Headers({ 'crdtmesh-refusal': refusal }), 'no')
    assert.equal(expected, error.constructor)
    assert.ok(error instanceof InsufficientRights)
  }
})

test('a transfer records only a covered amount and keeps the count', () => {
  const stock = new BoundedCounter()
  stock.load({ value: 5, rights: { '0a': 5 } })
  stock.transfer('0b', 0)
  stock.transfer('0b', 5)
  assert.throws(() => stock.transfer('0b', 6), SoldOut)
  assert.throws(() => stock.transfer('0b', -1), RangeError)
  assert.equal(5, stock.value)
  assert.deepEqual([mutation('transfer', ['0b', 5])], stock.done)
})
