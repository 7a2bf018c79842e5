import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { create } from '@bufbuild/protobuf'
import { actor, PNCounter } from 'crdtmesh'
import { Turns } from '../dist/turns.js'
import { TurnBatchSchema } from '../dist/wire/crdtmesh/v1/actors_pb.js'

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
