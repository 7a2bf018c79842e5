import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { actor, PNCounter } from 'crdtmesh'
import { Turns } from '../dist/turns.js'
import { TurnBatchSchema } from '../dist/wire/crdtmesh/v1/actors_pb.js'

// A host pauses after 20 ms of work. On the real clock, a busy machine would decide how far it gets in one iteration.
let nowMs = 0
mock.method(performance, 'now', () => nowMs)

/** Returns the replies of a host with one counter, and a function that gives that host a turn. */
function counterHost() {
  const counter = actor('visits', PNCounter, {
    async count(state) {
      state.increment()
      return state.value
    },
  })
  const replies = []
  const send = async ({ payload, failures }) => {
    replies.push(...payload.map((each) => each.toString().slice(2)), ...failures.map(({ message }) => message))
  }
  const turns = new Turns([counter], { send })
  let turn = 0n
  const count = (handle, fields = {}) => {
    const bindings = [
      { handle, target: { case: 'actor', value: { system: 'home', name: 'visits' } } },
      { handle: 1, target: { case: 'action', value: 'count' } },
    ]
    turns.take(create(TurnBatchSchema, { bindings, turn: [++turn], actor: [handle], action: [1], ...fields }))
  }
  return { replies, count }
}

// The node numbers its actors again after 61,000 names, and does not send their states again.
test('an actor keeps its state under a new handle until it is released', async () => {
  const { replies, count } = counterHost()
  for (const [handle, released] of [[7], [1], [2, [2]], [3]]) {
    count(handle, { released })
    await next()
  }
  assert.deepEqual(replies, ['1', '2', '1', '2'])
})

test('a queued turn that is cancelled does not run', async () => {
  const { replies, count } = counterHost()
  count(1)
  count(1, { bindings: [], cancelled: [2n] })
  await next()
  assert.deepEqual(replies, ['1', 'the caller stopped waiting before the turn started'])
})

test('a turn does not run if a batch that arrived with it cancels it', async () => {
  const { replies, count } = counterHost()
  count(1)
  count(1, { turn: [], actor: [], action: [], cancelled: [1n] })
  await next()
  assert.deepEqual(replies, ['the caller stopped waiting before the turn started'])
})

for (const [kind, isQueued, expected] of [
  ['call', false, 'the caller stopped waiting before the turn started'],
  ['durable call', true, '1'],
]) {
  test(`a ${kind} whose timeout passes while the host is blocked ends with ${expected}`, async () => {
    const { replies, count } = counterHost()
    count(1, { timeoutMs: [1], extras: [{ turn: 1n, isQueued }] })
    nowMs += 3
    await next()
    assert.deepEqual(replies, [expected])
  })
}

test('a host reports a started turn without its result only if the node asks', async () => {
  const waiter = actor('visits', PNCounter, { wait: () => new Promise(() => {}) })
  const reports = []
  const turns = new Turns([waiter], { send: ({ started }) => void reports.push(started) })
  const bindings = [
    { handle: 1, target: { case: 'actor', value: { system: 'home', name: 'visits' } } },
    { handle: 1, target: { case: 'action', value: 'wait' } },
  ]
  turns.take(create(TurnBatchSchema, { bindings, turn: [1n, 2n], actor: [1, 1], action: [1, 1] }))
  await next()
  assert.deepEqual(reports, [])
  turns.take(create(TurnBatchSchema, { wantsReport: true }))
  await next()
  assert.deepEqual(reports, [2])
})

test('a chained turn is given back unless the turn that it names has succeeded', async () => {
  const { replies, count } = counterHost()
  count(1)
  count(1, { extras: [{ turn: 2n, afterTurn: 1n }] })
  count(1, { extras: [{ turn: 3n, afterTurn: 2n }], cancelled: [3n] })
  count(1, { extras: [{ turn: 4n, afterTurn: 3n }] })
  count(1)
  await next()
  assert.deepEqual(replies.toSorted(), ['', '1', '2', '3', 'the caller stopped waiting before the turn started'])
})
