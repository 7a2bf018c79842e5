import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Admission } from '../dist/admission.js'
import { Actors } from '../dist/wire/crdtmesh/v1/actors_pb.js'
import { Cluster } from '../dist/wire/crdtmesh/v1/cluster_pb.js'
import { State } from '../dist/wire/crdtmesh/v1/state_pb.js'

test('large batches wait at a limit of their own, and fail unsent', async () => {
  const admission = new Admission()
  const turn = (size, timeoutMs) => admission.bulkTurn(State.method.updateMany, size, timeoutMs)
  const ends = await Promise.all(Array.from({ length: 8 }, () => turn(40_000, 10_000)))

  assert.equal(turn(100, 1), undefined)
  await assert.rejects(turn(40_000, 2), { code: 'timeout', outcome: 'not_applied' })
  const waiting = turn(40_000, 10_000)
  ends[0]()
  ends[0]()
  await waiting
  await assert.rejects(turn(40_000, 2), { outcome: 'not_applied' })
})

test('batches that wait are not sent after the client has closed', async () => {
  const admission = new Admission()
  const turns = Array.from({ length: 10 }, () => admission.bulkTurn(State.method.updateMany, 40_000, 10_000))
  const [end] = await Promise.all(turns.slice(0, 8))
  admission.close()
  end()
  const unsent = { code: 'not_connected', outcome: 'not_applied' }
  await Promise.all(turns.slice(8).map((turn) => assert.rejects(turn, unsent)))
})

test('locks, cancellations and long polls do not wait for a burst of other calls', async () => {
  const admission = new Admission()
  const take = (method, request) => admission.slotsFor(method, request)?.take(1)
  for (let count = 0; count < 256; count++) take(Actors.method.invoke, {})

  assert.equal(take(State.method.compareAndSet, { key: { key: 'lock/till' } }), undefined)
  assert.equal(take(State.method.update, { key: { key: 'lock-queue/till' } }), undefined)
  assert.equal(take(Actors.method.cancelCall, {}), undefined)
  assert.equal(take(Actors.method.job, { cancel: true }), undefined)
  assert.equal(take(Actors.method.job, { waitMs: 1 }), undefined)
  assert.equal(take(Cluster.method.sync, {}), undefined)
  await assert.rejects(take(State.method.compareAndSet, { key: { key: 'stock' } }), { outcome: 'not_applied' })
})
