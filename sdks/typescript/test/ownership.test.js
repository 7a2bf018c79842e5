// Which objects of a single-writer state outlast a turn.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, opaque, TestActor } from 'crdtmesh'

const indexes = new WeakMap()
const INDEX = Symbol('index')
const indexOf = (book) => new Map(book.orders.map((order) => [order.id, order]))
const cached = (key, book) => indexes.get(key) ?? indexes.set(key, indexOf(book)).get(key)

for (const [where, byId] of Object.entries({
  'beside the state': (book) => cached(book, book),
  'beside its list': (book) => cached(book.orders, book),
  'under a symbol': (book) => (book[INDEX] ??= indexOf(book)),
  'in a hidden property': (book) => book.index ?? Object.defineProperty(book, 'index', { value: indexOf(book) }).index,
})) {
  for (const isolateState of [false, true]) {
    test(`an edit through an index ${where} is stored, with isolateState ${isolateState}`, async () => {
      const handlers = {
        place({ value }, id) {
          const order = { id, paid: 0 }
          byId(value).set(id, order)
          value.orders.push(order)
        },
        pay: ({ value }, id) => ++byId(value).get(id).paid,
      }
      const Book = opaque(() => ({ orders: [] }))
      const book = new TestActor('shop', actor('book', Book, handlers, { isolateState }))
      for (const id of 'ab') {
        await book.call('place', id)
        await book.call('pay', id)
      }
      assert.deepEqual(book.state.value.orders, [
        { id: 'a', paid: 1 },
        { id: 'b', paid: 1 },
      ])
    })
  }
}

test('an isolated state shares no constant, even beside a getter', async () => {
  const defaults = { lines: [] }
  const Counted = opaque(() => ({
    get count() {
      return 1
    },
  }))
  const handlers = {
    reset: ({ value }) => Object.assign(value, { prefs: defaults }),
    edit: ({ value }) => value.prefs.lines.push('secret'),
  }
  const user = new TestActor('shop', actor('user', Counted, handlers, { isolateState: true }))
  await user.call('reset')
  await user.call('edit')
  assert.deepEqual(user.state.value.prefs.lines, ['secret'])
  assert.deepEqual(defaults.lines, [])
})
