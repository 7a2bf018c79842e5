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
  test(`an edit through an index ${where} is stored`, async () => {
    const handlers = {
      place({ value }, id) {
        const order = { id, paid: 0 }
        byId(value).set(id, order)
        value.orders.push(order)
      },
      pay: ({ value }, id) => ++byId(value).get(id).paid,
    }
    const Book = opaque(() => ({ orders: [] }))
    const book = new TestActor('shop', actor('book', Book, handlers))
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

test('a state shares no constant with a later turn', async () => {
  const defaults = { lines: [] }
  const handlers = {
    reset: ({ value }) => Object.assign(value, { prefs: defaults }),
    edit: ({ value }) => value.prefs.lines.push('secret'),
  }
  for (const [initial, actions] of [
    [{}, ['reset', 'reset', 'edit']],
    [{ prefs: defaults }, ['edit']],
  ]) {
    const user = new TestActor(
      'shop',
      actor(
        'user',
        opaque(() => initial),
        handlers,
      ),
    )
    for (const action of actions) await user.call(action)
    assert.deepEqual(user.state.value.prefs.lines, ['secret'])
    assert.deepEqual(defaults.lines, [])
  }
})

test('a getter is refused in an initial state and in an assigned object', async () => {
  const counted = () => ({
    carts: [
      {
        get count() {
          return 1
        },
      },
    ],
  })
  assert.throws(() => new TestActor('shop', actor('user', opaque(counted), {})), /getter count.*in a function/)
  const assign = ({ value }) => Object.assign(value, counted())
  const user = new TestActor(
    'shop',
    actor(
      'user',
      opaque(() => ({})),
      { assign },
    ),
  )
  await assert.rejects(user.call('assign'), /carts\.0\.count: .* getter.*in a function/)
  assert.deepEqual(user.state.value, {})
})
