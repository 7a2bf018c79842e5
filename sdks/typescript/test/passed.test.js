import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { actor, connect, Stateless } from 'crdtmesh'
import { inTurn } from '../dist/tracing.js'
import { Turn } from '../dist/turn.js'
import { Turns } from '../dist/turns.js'
import { TurnBatchSchema } from '../dist/wire/crdtmesh/v1/actors_pb.js'

const OPERATION = 'crdtmesh.operation'
const self = { system: 'shop', name: 'work', parent: '' }
const metadata = {
  [OPERATION]: 'j',
  'crdtmesh.job': 'j',
  'crdtmesh.scope': 's',
  'crdtmesh.call-id': 'c',
  tenant: 'north',
}

test('copied metadata loses its identity, except for an explicit id', () => {
  const turn = new Turn(self, { metadata })
  turn.effect('ledger', 'book', 1, { metadata })
  turn.effect('ledger', 'book', 1, { metadata, callId: 'c' })
  turn.effect('ledger', 'book', 1, { metadata: { [OPERATION]: 'j' } })
  const id = turn.submit('ledger', 'book', 1, { metadata })
  assert.deepEqual(
    turn.workflow.effects.map(({ request }) => request.metadata),
    [
      { tenant: 'north' },
      { tenant: 'north', 'crdtmesh.call-id': 'c' },
      { [OPERATION]: 'j' },
      { tenant: 'north', 'crdtmesh.job': id },
    ],
  )
})

test('client calls with copied metadata have the same ids in every attempt', async (t) => {
  const mesh = connect({ addresses: 'unix:/nonexistent/node.sock' })
  t.after(() => mesh.close())
  const attempt = (...failures) =>
    inTurn(self, metadata, async () => {
      const ids = []
      for (const fails of failures) {
        mesh.invoke = async (call) => {
          ids.push(call.metadata[OPERATION])
          if (fails) throw new Error('timeout')
          return ['', new Uint8Array()]
        }
        await Promise.allSettled([mesh.actor('shop/ledger', { metadata }).book(1)])
      }
      return ids
    })
  const ids = await attempt(false, false, false)
  assert.equal(new Set(ids).size, 3)
  assert.deepEqual(await attempt(false, true, false, false), ['j', ids[1], ids[1], ids[2]])
})

test('the routes of jobs obey the limit of their action', async () => {
  const steps = []
  const print = async () => {
    steps.push('begin')
    await next()
    steps.push('end')
  }
  const turns = new Turns([actor('work', Stateless, { print }, { limits: { print: 1 } })], { send: async () => {} })
  const bindings = [
    { handle: 1, target: { case: 'actor', value: self } },
    { handle: 1, target: { case: 'action', value: 'print' } },
  ]
  const extras = [1n, 2n].map((turn) => ({ turn, metadata }))
  turns.take(create(TurnBatchSchema, { bindings, turn: [1n, 2n], actor: [1, 1], action: [1, 1], extras }))
  while (steps.length < 4) await next()
  assert.deepEqual(steps, ['begin', 'end', 'begin', 'end'])
})

test('keep makes an effect durable, and leaves its delay alone', () => {
  const turn = new Turn(self, {})
  for (const options of [{}, { keep: false }, { keep: true }, { delay: 0 }, { keep: true, delay: 2 }]) {
    turn.effect('ledger', 'book', 1, options)
  }
  assert.deepEqual(
    turn.workflow.effects.map(({ request }) => request.scheduledTo),
    [0n, 0n, 1n, 1n, 2000n],
  )
})
