import assert from 'node:assert/strict'
import { test } from 'node:test'
import { InsufficientRights, RightsUnreachable, SoldOut } from 'crdtmesh'
import { trailerError } from '../dist/errors.js'

test('the refusal of a bounded counter has the class of its cause', () => {
  const classes = { sold_out: SoldOut, unreachable: RightsUnreachable, new: InsufficientRights }
  for (const [cause, expected] of Object.entries(classes)) {
    const refusal = JSON.stringify({ reason: 'insufficient_rights', values: { cause } })
    const error = trailerError('invalid_operation', new Headers({ 'crdtmesh-refusal': refusal }), 'no')
    assert.equal(expected, error.constructor)
    assert.ok(error instanceof InsufficientRights)
  }
})
