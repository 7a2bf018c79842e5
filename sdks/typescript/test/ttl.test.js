import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, BoundedCounter, PNCounter, Stateless } from '../dist/index.js'

test('a ttl is refused for an actor that cannot expire', () => {
  assert.throws(() => actor('cart', PNCounter, {}, { template: true, ttl: 0 }), /0.001 or more/)
  assert.throws(() => actor('cart', PNCounter, {}, { template: true, ttl: '30m' }), /number of seconds/)
  assert.throws(() => actor('cart', PNCounter, {}, { ttl: 60 }), /template: true/)
  assert.throws(() => actor('cart', Stateless, {}, { template: true, ttl: 60 }), /has no state/)
  assert.throws(() => actor('cart', BoundedCounter, {}, { template: true, ttl: 60 }), /BoundedCounter/)
})
