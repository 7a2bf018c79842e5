import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, Stateless, TestActor, validated } from 'crdtmesh'
import { deferInvalid } from '../dist/arguments.js'
import { mismatchOf } from '../dist/mismatch.js'
import { encodePayload } from '../dist/payloads.js'
import { Unreadable } from '../dist/releases.js'

const issues = [{ message: 'expected 5', path: ['lines', { key: 0 }] }]
const five = (value) => (value === 5 ? { value: 'five' } : { issues })
const echo = (_, argument) => argument

function wallet(validate, jsonSchema) {
  return actor('wallet', Stateless, { topUp: validated({ '~standard': { validate, jsonSchema } }, echo) })
}

for (const [kind, validate] of Object.entries({ synchronous: five, asynchronous: async (value) => five(value) })) {
  test(`a validator that is ${kind} converts an argument, or refuses it with its path`, async () => {
    const tested = new TestActor('post', wallet(validate))
    assert.equal((await tested.call('topUp', 5)).result, 'five')
    const refusal = { reason: 'invalid_argument', outcome: 'not_applied', values: { path: 'argument.lines[0]' } }
    await assert.rejects(tested.call('topUp', '5'), refusal)
  })
}

test('invalid queued work waits for another release only if it has another type', async () => {
  const hosted = wallet(five, { input: () => ({ type: 'integer', minimum: 5 }) })
  const waits = async (argument) => {
    const reason = await new TestActor('post', hosted).call('topUp', argument).catch((error) => error)
    const [typeUrl, payload] = encodePayload(argument)
    return deferInvalid(reason, { action: 'topUp', typeUrl, payload, isQueued: true }, hosted) instanceof Unreadable
  }
  assert.equal(await waits('5'), true)
  assert.equal(await waits(4), false)
})

test('an argument that contradicts a JSON Schema is refused, and queued work of another type waits', async () => {
  const schemas = { topUp: { argument: { type: 'integer', minimum: 1 } } }
  const hosted = actor('wallet', Stateless, { topUp: echo }, { schemas })
  const tested = new TestActor('post', hosted)
  for (const argument of [5, 2n ** 53n + 1n, undefined])
    assert.equal((await tested.call('topUp', argument)).result, argument)
  for (const [argument, waits] of [
    ['5', true],
    [1.5, true],
    [0, false],
    [-(2n ** 53n) - 1n, false],
  ]) {
    const reason = await tested.call('topUp', argument).catch((error) => error)
    assert.equal(reason.reason, 'invalid_argument')
    assert.deepEqual(reason.values, { path: 'argument' })
    const [typeUrl, payload] = encodePayload(argument)
    const queued = deferInvalid(reason, { action: 'topUp', typeUrl, payload, isQueued: true }, hosted)
    assert.equal(queued instanceof Unreadable, waits)
  }
})

test('a mismatch has a path, and a valid argument has no mismatch', () => {
  const line = { properties: { count: { minimum: 1 } }, required: ['count'], additionalProperties: false }
  const lines = { items: { $ref: '#/$defs/line' }, $defs: { line } }
  const optional = { anyOf: [{ type: 'null' }, { type: 'string', maxLength: 1 }] }
  for (const [argument, schema, path] of [
    [[{ count: 1 }], lines, undefined],
    [[{ count: 0 }], lines, [0, 'count']],
    [[{ count: 1, gift: true }], lines, [0, 'gift']],
    [[{}], lines, [0]],
    ['😀', optional, undefined],
    ['ab', optional, []],
    [[1], { const: [1] }, undefined],
    [1, { $ref: '#' }, undefined],
  ]) {
    assert.deepEqual(mismatchOf(argument, schema)?.path, path, JSON.stringify(argument))
  }
})
