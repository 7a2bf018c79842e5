// A caller's mistake fails only its own call.
import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { test } from 'node:test'
import { create, toBinary } from '@bufbuild/protobuf'
import { connect } from 'crdtmesh'
import { Calls, decodeResult } from '../dist/calls.js'
import { Connection } from '../dist/connection.js'
import { toData } from '../dist/values.js'
import { Tickets } from '../dist/wire/crdtmesh/v1/tickets_pb.js'
import { ErrorCode, Outcome, ValueSchema } from '../dist/wire/crdtmesh/v1/values_pb.js'

const code = (promise) =>
  promise.then(
    () => 'done',
    (error) => error.code,
  )
const call = {
  actor: { system: 'home', name: 'list', parent: '' },
  action: 'add',
  typeUrl: '',
  payload: Buffer.from(''),
}

test('a call that no message can carry is refused', async () => {
  const calls = new Calls(false, () => {})
  assert.equal(await code(calls.do({ ...call, metadata: { note: 7 }, timeoutMs: 50 })), 'invalid_request')
  assert.equal(await code(calls.do({ ...call, metadata: {}, timeoutMs: 0 })), 'timeout')
  assert.equal(calls.takeBatch(), undefined)
  const node = new Connection('127.0.0.1:1', {})
  assert.equal(await code(node.unary(Tickets.method.issue, { ttlS: Number.NaN }, 50)), 'invalid_request')
  assert.throws(() => connect({ timeout: '10 s' }), { code: 'invalid_request' })
})

test('a signal hears nothing more of calls that are over, however they ended', async () => {
  const calls = new Calls(false, () => {})
  const { signal } = new AbortController()
  const begun = [1, 5_000].map((timeoutMs) => code(calls.do({ ...call, metadata: {}, timeoutMs, signal })))
  assert.equal(getEventListeners(signal, 'abort').length, 2)
  assert.equal(await begun[0], 'not_connected')
  calls.close(new Error())
  await begun[1]
  assert.equal(getEventListeners(signal, 'abort').length, 0)
})

test('a job request of a closed client fails before its timeout', { timeout: 5_000 }, async () => {
  const mesh = connect({ addresses: 'unix:/nonexistent/crdtmesh.sock', timeout: 20 })
  mesh.close()
  await assert.rejects(mesh.job('j').cancel(), { code: 'not_connected', outcome: 'not_applied' })
})

test('a call whose write a stopping node refused is not resent, because its handler may have run', async () => {
  const calls = new Calls(true, () => {})
  const result = code(calls.do({ ...call, metadata: {}, timeoutMs: 5_000 }))
  const [id] = calls.takeBatch().id
  const refused = { outcome: Outcome.NOT_APPLIED, message: '' }
  const failures = [
    { ...refused, id: id + 1n, code: ErrorCode.DRAINING },
    { ...refused, id, code: ErrorCode.STORAGE_FAILED },
  ]
  calls.receive({ bindings: [], id: [], missingResults: [], failures })
  assert.equal(await result, 'storage_failed')
})

test('calls beyond the limit are sent only if they have time for a reply', async (t) => {
  let now = 0
  t.mock.method(performance, 'now', () => now)
  const calls = new Calls(false, () => {})
  calls.streamOpened()
  const make = (action, timeoutMs, more) =>
    calls.do({ ...call, action, metadata: {}, timeoutMs, ...more }).catch((error) => error)
  for (let count = 0; count < 1_024; count++) make('add', 600_000)
  const late = make('late', 100_000)
  make('nested', 600_000, { caller: call.actor })
  assert.equal(calls.takeBatch().id.length, 1_025)
  now = 90_000
  make('barely waited', 20_000)
  const last = make('last', 600_000)
  assert.equal(calls.takeBatch(), undefined)
  calls.receive({ bindings: [], id: [1n], typeUrl: [], payload: [], missingResults: [], failures: [] })
  assert.deepEqual(calls.takeBatch().timeoutMs, [20_000])
  const refusal = await late
  assert.deepEqual([refusal.code, refusal.outcome], ['timeout', 'not_applied'])
  assert.match(refusal.message, /longer timeout/)
  calls.close(new Error('closed'))
  assert.equal((await last).message, 'closed')
})

test('the built-in get returns the value of a CRDT', () => {
  const payload = toBinary(ValueSchema, create(ValueSchema, { type: 'PNCounter', data: toData(5) }))
  assert.equal(decodeResult('get', 'type.googleapis.com/crdtmesh.v1.Value', payload), 5)
})
