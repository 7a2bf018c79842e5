import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BoundedCounter, InsufficientRights, RightsUnreachable, SoldOut } from 'crdtmesh'
import { trailerError } from '../dist/errors.js'
import { mutation } from '../dist/mutations.js'
import { retryUnreachableTags } from '../dist/retry.js'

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

test('only a policy that names RightsUnreachable itself retries it', () => {
  const policies = {
    named: { on: (error) => error instanceof RightsUnreachable },
    base: { on: (error) => error instanceof InsufficientRights },
    most: { on: (error) => !(error instanceof SoldOut) },
    throwing: { on: (error) => error.response.status > 499 },
    all: {},
  }
  assert.deepEqual(retryUnreachableTags(policies), { 'crdtmesh.retry-unreachable': '["named"]' })
})
