import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Refused, setLogger } from 'crdtmesh'
import { logFailure } from '../dist/failure-log.js'
import { Turn } from '../dist/turn.js'

mock.method(performance, 'now', () => 0)

const newTurn = () => new Turn({ system: 'shop', name: 'ann', parent: 'cart' })

function capturedErrors() {
  const logged = []
  setLogger({ error: ({ err }) => logged.push(err.message) })
  return logged
}

test('a frequent error is logged once and hides no other', () => {
  const logged = capturedErrors()
  for (let count = 0; count < 100; count++) logFailure(newTurn(), new Error(`frequent ${count}`))
  logFailure(newTurn(), new Error('rare'))
  assert.deepEqual(logged, ['frequent 0', 'rare'])
})

test('refusals and cancellations are not logged', async () => {
  const logged = capturedErrors()
  const turn = newTurn()
  logFailure(turn, new Refused('sold_out'))
  turn.abort()
  logFailure(turn, turn.signal.reason)
  logFailure(turn, await sleep(1, undefined, { signal: turn.signal }).catch((error) => error))
  assert.deepEqual(logged, [])
})

test('an error goes to standard error if the logger throws', (t) => {
  const printed = t.mock.method(console, 'error', () => {})
  setLogger({})
  logFailure(newTurn(), new Error('broken'))
  assert.match(printed.mock.calls[0].arguments[0], /actor="cart" instance="ann".*\nError: broken\n +at /)
})
