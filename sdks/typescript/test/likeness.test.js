import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { actor, opaque, Stateless } from '../dist/index.js'
import { fromText } from '../dist/json.js'
import { masked, reduced, untimed } from '../dist/likeness.js'
import { encodePayload } from '../dist/payloads.js'
import { TestActor } from '../dist/testing.js'

test('arguments are reduced as in the Python SDK', () => {
  const vectors = fromText(readFileSync(new URL('../../conformance/likeness.json', import.meta.url), 'utf8'))
  for (const vector of vectors.filter((each) => !each.class && !each.message)) {
    const argument = encodePayload(vector.argument)
    assert.equal(reduced(argument), vector.reduced)
    assert.equal(masked(argument), vector.masked)
    assert.equal(untimed(vector.reduced, 1_800_000_000_000, 1_800_000_005_000), vector.untimed)
  }
})

/** Returns a test actor, and a function that runs a turn and returns the values of its call's description. */
function describing(hosted) {
  let sent
  const onCall = (call) => {
    sent = call.metadata['crdtmesh.nested'].split(',')
  }
  const till = new TestActor('shop', hosted, { onCall })
  return [till, (options) => till.call('sell', undefined, options).then(() => sent)]
}

test('calls with different timestamps have different likenesses', async () => {
  let earlierMs = 0
  const sell = (_, __, turn) => turn.call('stock', 'take', { at: Date.now() - earlierMs++ * 500 })
  const [, attempt] = describing(actor('till', Stateless, { sell }))
  const job = { operationId: 'job', metadata: { 'crdtmesh.scope': 'job' } }
  const [first, second] = [await attempt(job), await attempt(job)]
  assert.notEqual(first[0], second[0])
  assert.notEqual(first[8], second[8])
  assert.equal(first[8].length, 16)
  assert.equal(first[11].length, 16)
  assert.equal(first[11], second[11])
})

test('the basis of a stateful call has the state at the start of its turn', async () => {
  const sell = (state, _, turn) => {
    state.value++
    return turn.call('stock', 'take', 'tea')
  }
  const State = opaque(() => 0)
  const [till, attempt] = describing(actor('till', State, { sell }))
  const hash = (text) => createHash('sha256').update(text).digest('hex').slice(0, 8)
  till.state.value = 7
  assert.equal((await attempt({ operationId: 'order' }))[10], hash('7') + hash('"tea"'))
  assert.equal((await attempt({ operationId: '\x1fevent:1' }))[10], undefined)
})
