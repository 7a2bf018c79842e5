import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, ORSet, Stateless, setLogger } from 'crdtmesh'

test('a rate warns only on an actor with a state', (t) => {
  const warnings = []
  setLogger({ warn: (_, message) => warnings.push(message) })
  t.after(() => setLogger())
  for (const State of [Stateless, ORSet]) actor(State.name, State, { send() {} }, { rates: { send: '1/m' } })
  assert.equal(warnings.length, 1)
  assert.match(warnings[0], /actor ORSet: the rate of send has no effect/)
})
