import assert from 'node:assert/strict'
import { test } from 'node:test'
import { opaque } from 'crdtmesh'
import { decodePayload, encodePayload } from '../dist/payloads.js'
import { Turn } from '../dist/turn.js'

const DECADE_S = 3_660 * 86_400
const JSON_TYPE = encodePayload(0)[0]

const newTurn = () => new Turn({ system: 'home', name: 'work', parent: '' })
const wrapped = (text) => encodePayload(Buffer.from(text))[1]

test('submit throws if the node would refuse the job', () => {
  const turn = newTurn()
  const accepted = [{ id: '😀'.repeat(128) }, { id: 'order 7' }, { id: 7 }, { resultTtl: DECADE_S }, { priority: -1e6 }]
  for (const options of accepted) turn.submit('render', 'encode', 1, options)
  for (const options of [
    { id: 'a'.repeat(129) },
    { id: '7\n' },
    { id: '7\u00a0' },
    { resultTtl: DECADE_S + 1 },
    { resultTtl: 0 },
    { timeout: -1 },
    { timeout: Number.POSITIVE_INFINITY },
    { priority: 1_000_001 },
  ]) {
    assert.throws(() => turn.submit('render', 'encode', 1, options), RegExp(`RangeError: ${Object.keys(options)}: `))
  }
  assert.equal(turn.workflow.effects.length, accepted.length)
})

test('an effect keeps its metadata if the handler changes the object afterwards', () => {
  const turn = newTurn()
  const metadata = {}
  for (const part of ['a', 'b']) turn.effect('stock', 'sell', 1, { metadata: Object.assign(metadata, { part }) })
  const parts = turn.workflow.effects.map(({ request }) => request.metadata.part)
  assert.deepEqual(parts, ['a', 'b'])
})

test('the tags of a failed turn reach neither a queued answer nor the next turn', () => {
  const state = new (opaque(() => 0))()
  state.begin()
  state.tags.name = 'committed'
  const answer = state.left()
  state.commit()
  state.begin()
  state.tags.name = 'failed'
  state.rollBack()
  state.begin()
  assert.deepEqual([answer.tags.name, state.tags.name], ['committed', 'committed'])
})

test('a payload keeps the digits of a large integer', () => {
  assert.deepEqual(decodePayload(JSON_TYPE, wrapped('[9007199254740995]')), [9007199254740995n])
})

const ORDER = { system: 'shop', name: '42', parent: 'order' }

test('a reply action and an existing instance are requested', () => {
  const turn = new Turn(ORDER)
  turn.submit('cashier', 'charge', 5, { answers: 'charged' })
  turn.effect('7', 'show', undefined, { existing: true })
  const [job, lookup] = turn.workflow.effects.map(({ request }) => request.metadata)
  assert.equal(job['crdtmesh.job-answers'], 'charged')
  assert.equal(lookup['crdtmesh.existing'], 'true')
})

test('a reply action gets the id and the refusal of its job', () => {
  const failure = { code: 4, outcome: 1, message: 'no', refusal: '{"reason": "declined", "values": {}}' }
  const turn = new Turn(ORDER, {
    metadata: { 'crdtmesh.job-ended': 'j1', 'crdtmesh.job-error': JSON.stringify(failure) },
  })
  assert.equal(turn.jobId, 'j1')
  assert.equal(turn.jobError.reason, 'declined')
  assert.equal(turn.jobError.outcome, 'not_applied')
  assert.equal(new Turn(ORDER).jobError, undefined)
})
