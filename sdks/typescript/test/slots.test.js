import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Slots } from '../dist/slots.js'

test('a call that gets no slot in time is not applied, and the slot goes to the next call', async () => {
  const slots = new Slots(1)
  assert.equal(slots.take(1), undefined)
  const late = slots.take(1)
  const patient = slots.take(60_000)
  await assert.rejects(late, { code: 'timeout', outcome: 'not_applied' })
  slots.release()
  await patient
  slots.release()
  assert.equal(slots.take(1), undefined)
})
