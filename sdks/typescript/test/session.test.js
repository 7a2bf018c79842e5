// The tokens that a session keeps.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { trailerError } from '../dist/errors.js'
import { Session } from '../dist/session.js'
import { StateEntry } from '../dist/state.js'

test('a session keeps the token of an update of which nobody knows what became', async () => {
  const trailer = new Headers({ 'crdtmesh-outcome': 'unknown', 'crdtmesh-token': '3-a.2' })
  const mesh = { ask: () => Promise.reject(trailerError('timeout', trailer, '1 of 2 voters')) }
  const session = new Session()
  session.saw('shop', '3-a.1', [], false)
  await assert.rejects(new StateEntry(mesh, 'shop', 'list').update('ORSet', [['add', 'milk']], { session }))
  assert.deepEqual(session.tokens('shop'), ['3-a.1', '3-a.2'])
})
