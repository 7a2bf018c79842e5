import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { actor, LWWMap, MeshError, opaque, Stateless, TestActor } from 'crdtmesh'
import { CallIds } from '../dist/call-ids.js'

const handlers = {
  put(state, item, turn) {
    state.value.push(item)
    turn.effect(turn.name, 'remind', item, { template: 'cart', delay: 60 })
    turn.cancelCall('expire')
    turn.broadcast('added', item, { keep: true })
    return turn.call('stock', 'price', item)
  },
  pay: (_, __, turn) => turn.forward('till', 'pay'),
}
const Items = opaque(() => [])
const template = actor('cart', Items, handlers, { template: true })

test('a test actor shows the state, effects and messages of a turn', async () => {
  const cart = new TestActor('shop', template, { instance: 'ann', onCall: ({ argument }) => argument.length })
  cart.state.value = ['jam']
  assert.deepEqual(await cart.call('put', 'tea'), {
    result: 3,
    effects: [{ actor: 'ann', template: 'cart', action: 'remind', argument: 'tea', delay: 60 }],
    cancelled: ['expire'],
    messages: [{ topic: 'added', value: 'tea', keep: true }],
  })
  assert.deepEqual(cart.state.value, ['jam', 'tea'])
  assert.deepEqual((await cart.call('pay')).forward, { actor: 'till', action: 'pay' })
})

test('a test actor rolls a failed turn back to the state that the test set', async () => {
  const cart = new TestActor('shop', template)
  cart.state.value = ['jam']
  await assert.rejects(cart.call('put', 'tea'), /set onCall/)
  await assert.rejects(cart.call('steal'), { code: 'unknown_action' })
  assert.deepEqual(cart.state.value, ['jam'])
})

test('nested calls get the ids of the Python SDK', async () => {
  const vectors = JSON.parse(readFileSync(new URL('../../conformance/nested.json', import.meta.url)))
  for (const { metadata, calls, repeat_calls } of vectors) {
    const sent = []
    const sell = async (_, __, turn) => {
      for (const { argument, name } of calls) {
        await turn.call('tea', 'take', argument ?? undefined, { template: 'stock', operationId: name }).catch(() => {})
      }
    }
    const till = actor('till', Stateless, { sell }, { retries: { sell: { attempts: 2, repeatCalls: repeat_calls } } })
    const onCall = (call) => {
      const { fails } = calls[sent.length]
      sent.push(call.metadata['crdtmesh.nested'])
      if (fails) throw new MeshError('timeout', fails, 'failed')
    }
    await new TestActor('shop', till, { onCall }).call('sell', undefined, { metadata })
    assert.deepEqual(
      calls.map((call) => call.nested),
      sent,
    )
  }
})

test('renames do not change the ids of nested calls', () => {
  const idOf = (name, parent, action, aliases) => {
    const ids = new CallIds({ system: 'shop', name, parent: '' }, { operationId: 'o', metadata: {} }, false, aliases)
    return ids.next({ system: 'shop', name: 'tea', parent }, action)
  }
  const renames = { 'shop\x1f\x1fdesk': 'till', 'shop\x1f\x1fshelf': 'stock', 'shop\x1fstock\x1fsell': 'take' }
  assert.deepEqual(idOf('desk', 'shelf', 'sell', renames), idOf('till', 'stock', 'take', {}))
})

test('a turn that only edits a value in place fails, and leaves no change in it', async () => {
  const quote = (state) => state.get('tea').push('discount')
  const prices = actor('prices', LWWMap, { quote })
  const shop = new TestActor('shop', prices)
  shop.state.put('tea', ['price'])
  await assert.rejects(shop.call('quote'), /changed in place/)
  assert.deepEqual(shop.state.value, { tea: ['price'] })
})

const closing = {
  close(_, fails, turn) {
    turn.delete()
    if (fails) throw new Error('spoiled')
  },
  init: (_, __, turn) => turn.delete(),
}

test('a deletion resets a test actor, unless its turn fails', async () => {
  const State = opaque(() => [])
  const cart = new TestActor('shop', actor('cart', State, closing, { template: true }))
  cart.state.value.push('jam')
  await assert.rejects(cart.call('close', true), /spoiled/)
  assert.deepEqual(cart.state.value, ['jam'])
  assert.equal((await cart.call('close', false)).isDeleted, true)
  assert.deepEqual(cart.state.value, [])
})

test('a deletion names why an actor cannot delete itself', async () => {
  const State = opaque(() => [])
  const call = (action, ...declared) => new TestActor('shop', actor('cart', ...declared)).call(action)
  await assert.rejects(call('close', State, closing), /not an instance/)
  await assert.rejects(call('close', LWWMap, closing, { template: true }), /no single-writer state/)
  await assert.rejects(call('close', State, closing, { template: true, write: 'local' }), /without a majority/)
  await assert.rejects(call('init', State, closing, { template: true }), /init action/)
})
