import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, ORSet, Stateless } from 'crdtmesh'

test('a rate is refused only on an actor with a state', () => {
  const declare = (State) => actor(State.name, State, { send() {} }, { rates: { send: '1/m' } })
  declare(Stateless)
  assert.throws(() => declare(ORSet), /actor ORSet: the rate of send cannot apply/)
})
