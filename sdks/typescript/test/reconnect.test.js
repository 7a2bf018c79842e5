import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http2'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connectNodeAdapter } from '@connectrpc/connect-node'
import { actor, connect, Stateless } from 'crdtmesh'
import { VERSION } from '../dist/version.js'
import { ActorHost, Actors } from '../dist/wire/crdtmesh/v1/actors_pb.js'
import { Status } from '../dist/wire/spawn/actors/protocol_pb.js'

const SOON = { timeout: 20_000 }
const ACCEPTED = { registered: { status: { status: Status.OK } } }

/** Starts a node that offers no shortcuts, as on another machine, and returns a client and `disconnect`. */
async function fakeNode(t, actors = {}, host = {}) {
  const routes = (router) =>
    router
      .service(Actors, { probe: () => ({ version: VERSION }), invokeStream: echo, ...actors })
      .service(ActorHost, host)
  const server = createServer(connectNodeAdapter({ routes }))
  const sessions = []
  server.on('session', (session) => sessions.push(session))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const mesh = connect({ addresses: `127.0.0.1:${server.address().port}`, timeout: 10 })
  const disconnect = () => {
    for (const session of sessions.splice(0)) session.destroy()
  }
  t.after(() => {
    mesh.close()
    disconnect()
    server.close()
  })
  return { mesh, disconnect }
}

async function* echo(batches) {
  for await (const { id } of batches) yield { id }
}

test('a client sends calls again after its connection broke during a write', SOON, async (t) => {
  let streams = 0
  const { mesh, disconnect } = await fakeNode(t, {
    async *invokeStream(batches) {
      if (streams++) return yield* echo(batches)
      await sleep(200) // reads nothing, so the client's writes wait
      disconnect()
    },
  })
  const work = mesh.actor('home/work')
  const calls = await Promise.allSettled([1, 2, 3, 4].map(() => work.do(new Uint8Array(1 << 20))))
  assert.equal(calls[0].reason.code, 'connection_lost')
  assert.equal(calls[3].status, 'fulfilled', 'a queued call is sent on the next stream')
  await work.do()
})

test('a host warns if a node refuses its actors after a reconnect', SOON, async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const responses = [ACCEPTED, { registered: { status: { status: Status.ERROR, message: 'another type' } } }]
  const connect = async function* (batches) {
    await batches[Symbol.asyncIterator]().next()
    yield responses.shift()
  }
  const { mesh } = await fakeNode(t, {}, { connect })
  const host = await mesh.serve('home', actor('work', Stateless, {}))
  await host.ended
  assert.match(warn.mock.calls[0]?.arguments[0] ?? '', /another type/)
})

const JOB = {
  bindings: [
    { handle: 1, target: { case: 'actor', value: { system: 'home', name: 'work' } } },
    { handle: 1, target: { case: 'action', value: 'do' } },
  ],
  turn: [1n],
  actor: [1],
  action: [1],
  extras: [{ turn: 1n, metadata: { 'crdtmesh.job': 'j' } }],
}

/** Returns an actor whose handler never returns, and promises for the handler's start and for its signal. */
function endlessWork() {
  const events = new EventEmitter()
  const hang = (_, __, { signal }) => {
    signal.addEventListener('abort', () => events.emit('abort'))
    events.emit('start')
    return new Promise(() => {})
  }
  return {
    work: actor('work', Stateless, { do: hang }),
    started: once(events, 'start'),
    aborted: once(events, 'abort'),
  }
}

test('a cancelled job that keeps running delays a shutdown only by the drain timeout', SOON, async (t) => {
  const { work, started, aborted } = endlessWork()
  const connect = async function* (batches) {
    for await (const { register, leaving } of batches) {
      if (leaving) yield { left: true }
      if (!register) continue
      yield { ...ACCEPTED, ...JOB }
      await started // a host skips a job whose cancellation it reads before the job's start
      yield { cancelled: [1n] }
    }
  }
  const { mesh } = await fakeNode(t, {}, { connect })
  const host = await mesh.serve('home', work)
  await aborted
  await host.leave({ drainTimeout: 0.05 })
})

test('a job that arrives after the drain timeout and keeps running does not prevent a shutdown', SOON, async (t) => {
  const { work, started } = endlessWork()
  const connect = async function* (batches) {
    for await (const { register, leaving } of batches) {
      if (register) yield ACCEPTED
      if (!leaving) continue
      await sleep(5) // the host's drain timer is due first
      yield JOB
      await started
      yield { cancelled: [1n], left: true }
    }
  }
  const { mesh } = await fakeNode(t, {}, { connect })
  const host = await mesh.serve('home', work)
  await Promise.all([host.leave({ drainTimeout: 0 }), started])
})

test('a subscription ends if its signal is aborted while no call is open', SOON, async (t) => {
  const { mesh } = await fakeNode(t, {
    async *subscribe() {
      yield {}
    },
  })
  await mesh.node()
  await assert.rejects(mesh.subscribe('home/sold', { signal: AbortSignal.abort() }).next(), { code: 'cancelled' })
})
