import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, Stateless } from 'crdtmesh'
import { argumentOf } from '../dist/arguments.js'
import { NestedCalls } from '../dist/nested.js'
import { encodePayload } from '../dist/payloads.js'
import { Turn } from '../dist/turn.js'

const SENT = [
  { cents: 5, tip: 1 },
  { cents: 7, tip: 0 },
]

/** Runs a job that passes its argument on, on a release with these fields. */
async function attempt(properties, ignoredFields, marks = {}) {
  const schemas = { pay: { argument: { type: 'array', items: { type: 'object', properties } } } }
  const hosted = actor('till', Stateless, { pay() {} }, { schemas })
  const mesh = { timeoutOf: () => 1, invoke: async ({ metadata }) => encodePayload(metadata['crdtmesh.nested']) }
  const self = { system: 'shop', name: 'till', parent: '' }
  const extra = { metadata: { 'crdtmesh.operation': 'job', 'crdtmesh.scope': 'job', ...marks }, jobSeed: '1-a' }
  const context = new Turn(self, extra, undefined, undefined, new NestedCalls({ mesh, aliases: {} }, self, 'pay', {}))
  const [typeUrl, payload] = encodePayload(SENT)
  const read = argumentOf({ action: 'pay', typeUrl, payload, context, isQueued: true, ignoredFields }, hosted, () => {})
  const nested = await context.call('ledger', 'book', read[0])
  return { read, nested: nested.split(','), job: context.submit('ledger', 'book', read) }
}

test('work waits for a field that is not ignored, and names it', async () => {
  await assert.rejects(attempt({ cents: {} }, ['cents']), { unknownField: 'tip' })
})

test('an ignored field is dropped only where it is unknown, and keeps the ids of requests', async () => {
  const newer = await attempt({ cents: {}, tip: {} }, ['tip'])
  const older = await attempt({ cents: {} }, ['tip'])
  assert.deepEqual(newer.read, SENT)
  assert.deepEqual(older.read, [{ cents: 5 }, { cents: 7 }])
  assert.equal(older.job, newer.job)
  assert.equal(older.nested[0], newer.nested[0])
  assert.equal(newer.nested.slice(2, 8).join(), '0,0,1,0,0,')
  assert.equal(older.nested.slice(2, 9).join(), '1,0,1,0,1,d470b7f6,')
})

test('calls are strict after an attempt that may have lacked a field', async () => {
  const newer = await attempt({ cents: {}, tip: {} }, [], { 'crdtmesh.strict': '1' })
  assert.equal(newer.nested.slice(2, 8).join(), '1,0,1,0,1,')
})
