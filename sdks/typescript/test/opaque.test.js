import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, opaque } from 'crdtmesh'
import { codeNamesOf } from '../dist/code-names.js'
import { decodePayload, encodePayload } from '../dist/payloads.js'
import { refuseUnknown, Shape } from '../dist/shapes.js'
import { TestActor } from '../dist/testing.js'

/** Runs a turn on a new host, whose handler returns the new value. Returns what is stored afterwards. */
function turn(State, stored, change, handlers = {}) {
  const state = new State()
  state.load(stored)
  state.begin(codeNamesOf({ handlers }))
  state.value = change(state.value)
  return state.left() ?? stored
}

const read = ({ state }) => decodePayload(state.typeUrl, state.value)
const Old = opaque(() => ({ points: 0, address: { city: '' } }))
const New = opaque(() => ({ points: 0, address: { city: '', floor: 0 }, allergies: [] }))

test('added fields get their defaults, and survive an old handler that replaces the state', () => {
  let stored = turn(Old, {}, (card) => ({ ...card, coupon: 'X7' }))
  stored = turn(New, stored, (card) => {
    card.allergies.push('nuts')
    card.address.floor += 3
    return card
  })
  for (const points of [1, 2]) stored = turn(Old, stored, () => ({ points, address: { city: 'Ulm' } }))
  assert.deepEqual(read(stored), { points: 2, address: { city: 'Ulm', floor: 3 }, allergies: ['nuts'] })
})

test('an entry of the initial state that a handler removed stays removed', () => {
  const Stock = opaque(() => ({ milk: 5, tea: 1 }))
  const stored = turn(Stock, {}, () => ({ tea: 1 }))
  assert.deepEqual(read(turn(Stock, stored, (stock) => ({ ...stock, tea: 2 }))), { tea: 2 })
})

test('a state is upcast once, is stored with its next change, and is then refused by the old release', () => {
  const Renamed = opaque(() => ({ stars: 0 }), { upcast: ({ points }) => ({ stars: points }) })
  const add = ({ stars }) => ({ stars: stars + 1 })
  const old = turn(Old, {}, (card) => ({ ...card, points: 5 }))
  assert.equal(
    turn(Renamed, old, (card) => card),
    old,
  )
  const stored = turn(Renamed, turn(Renamed, old, add), add)
  assert.deepEqual(read(stored), { stars: 7 })
  assert.throws(() => turn(Old, stored, add), /a later release/)
})

test('a state that JSON would change is refused', () => {
  for (const points of [new Map(), new Set(), new Date(), Number.NaN, Buffer.from('a'), [() => 1]]) {
    assert.throws(() => turn(Old, {}, () => ({ points })), /state\.value\.points.*JSON cannot carry/)
  }
})

test('an argument may have a date, but not a set', () => {
  assert.deepEqual(decodePayload(...encodePayload([new Date(0)])), ['1970-01-01T00:00:00.000Z'])
  assert.throws(() => encodePayload({ tags: new Set(['a']) }), /value\.tags: JSON cannot carry this Set/)
})

test('a collection that JSON would leave empty is refused', () => {
  assert.throws(() => encodePayload(new Map([[1, 2]]).values()), /JSON cannot carry this iterator/)
  assert.throws(() => encodePayload(new URLSearchParams('a=1')), /JSON cannot carry this URLSearchParams/)
})

test('an initial state that JSON cannot carry can be read, and is refused once it changes', () => {
  const Bids = opaque(() => ({ lowest: Number.POSITIVE_INFINITY, names: new Set() }))
  assert.equal(turn(Bids, {}, (bids) => bids).state, undefined)
  assert.throws(() => turn(Bids, {}, (bids) => ({ ...bids, names: bids.names.add('ann') })), /JSON cannot carry/)
})

// stored data: SDK 0.2.0 wrote a state without the names of its declared fields.
function plain(state) {
  const [typeUrl, value] = encodePayload(state)
  return { state: { typeUrl, value } }
}

test('a key that is missing from a state without declared names is added only if the schema has a default', () => {
  const Stock = opaque(() => ({ milk: 5, tea: 1, jam: 3 }), { schema: { properties: { jam: { default: 3 } } } })
  assert.deepEqual(read(turn(Stock, plain({ tea: 1 }), (stock) => ({ ...stock, tea: 2 }))), { tea: 2, jam: 3 })
})

const line = { properties: { id: {}, item: {}, count: { default: 1 } } }
const Cart = opaque(() => ({ lines: [], saved: {} }), {
  schema: { properties: { lines: { items: line }, saved: { additionalProperties: line } } },
})
const milk = { item: 'milk', count: 1, note: 'oat' }
const tea = { item: 'tea', count: 1, note: 'green' }
const doubled = ({ id, item, count }) => ({ id, item, count: count * 2 })
const changed = (cart, change) => read(turn(Cart, plain(cart), change))

test('declared items get their defaults, and keep their unknown fields when they are rebuilt', () => {
  const cart = changed({ lines: [milk, { item: 'jam' }], saved: { ann: tea } }, ({ lines, saved }) => ({
    lines: lines.map(doubled).reverse(),
    saved: { ann: doubled(saved.ann) },
  }))
  assert.deepEqual(cart, {
    lines: [
      { item: 'jam', count: 2 },
      { ...milk, count: 2 },
    ],
    saved: { ann: { ...tea, count: 2 } },
  })
})

test('unknown fields move with the id of their item, and are deleted with the item', () => {
  const cart = changed(
    {
      lines: [
        { ...milk, id: 1 },
        { ...tea, id: 2 },
      ],
    },
    ({ lines }) => ({
      lines: [{ id: 3, item: 'milk' }],
      saved: { ann: doubled(lines[1]) },
    }),
  )
  assert.deepEqual(cart, { lines: [{ id: 3, item: 'milk' }], saved: { ann: { ...tea, id: 2, count: 2 } } })
})

test('a renamed item without an id is refused unless it was copied whole', () => {
  assert.throws(() => changed({ lines: [tea] }, () => ({ lines: [{ item: 'chai' }] })), /field note in lines\.0/)
  const cart = changed({ lines: [tea] }, ({ lines }) => ({ lines: [{ ...lines[0], item: 'chai' }] }))
  assert.deepEqual(cart.lines, [{ ...tea, item: 'chai' }])
})

test('an object that replaces another one does not inherit its unknown fields', () => {
  const replace = () => ({ saved: { ann: { item: 'jam', count: 1 } } })
  assert.throws(() => changed({ saved: { ann: tea } }, replace), /field note in saved\.ann/)
  assert.equal(changed({ saved: { ann: { ...tea, note: '' } } }, replace).saved.ann.item, 'jam')

  const stored = turn(New, {}, (card) => ({ ...card, address: { city: 'Ulm', floor: 3 } }))
  assert.throws(() => turn(Old, stored, (card) => ({ ...card, address: { city: 'Rom' } })), /field floor in address/)
  const edited = turn(Old, stored, (card) => ({ ...card, address: { ...card.address, city: 'Rom' } }))
  assert.deepEqual(read(edited).address, { city: 'Rom', floor: 3 })
})

test('a deep copy of the state may be edited freely', () => {
  const Orders = opaque(() => ({ orders: [] }), {
    schema: {
      properties: { orders: { items: { properties: { status: {}, line, box: { properties: { size: {} } } } } } },
    },
  })
  const orders = [
    { status: 'open', line: tea, box: { size: 1 } },
    { status: 'held', line: { item: 'jam', count: 1 }, box: { size: 1 }, gift: true },
  ]
  const pay = (state) => ({ orders: structuredClone(state.orders).map((order) => ({ ...order, status: 'paid' })) })
  assert.deepEqual(read(turn(Orders, plain({ orders }), pay)), pay({ orders }))
})

const Untyped = opaque(() => ({ lines: [], saved: {} }))
const annotate = () => ({
  lines: [{ item: 'tea', count: 1, note: 'green' }],
  saved: { ann: { item: 'milk', count: 1, note: 'oat' } },
  gift: true,
})
const rebuild = ({ lines, saved }) => ({
  lines: lines.map(({ item, count }) => ({ item, count: count * 2 })),
  saved: Object.fromEntries(Object.entries(saved).map(([name, { item }]) => [name, { item, count: 0 }])),
})
const annotated = turn(Untyped, {}, annotate, { annotate })

test('without a schema, rebuilt objects keep the fields that only another release names', () => {
  const stored = turn(Untyped, turn(Untyped, annotated, rebuild, { rebuild }), rebuild, { rebuild })
  assert.deepEqual(read(stored), { lines: [{ ...tea, count: 4 }], saved: { ann: { ...milk, count: 0 } }, gift: true })
})

test('a release drops the fields that it names by leaving them out', () => {
  assert.deepEqual(read(turn(Untyped, annotated, rebuild, { annotate, rebuild })), rebuild(annotate()))
})

test('a helper function can remove a field that no handler names', () => {
  const helpers = [
    ({ note, ...rest }) => rest,
    (each) => ({ ...each, note: undefined }),
    (each) => delete each.note && { ...each },
  ]
  for (const helper of helpers) {
    const strip = (cart) => ({ ...cart, lines: cart.lines.map(helper) })
    assert.deepEqual(read(turn(Untyped, annotated, strip, { strip, rebuild })).lines, [{ item: 'tea', count: 1 }])
  }
})

test('a read in an earlier turn does not count as a removal', () => {
  const state = new Untyped()
  state.load(annotated)
  const results = [(cart) => JSON.stringify(cart) && cart, rebuild].map((change) => {
    state.begin(codeNamesOf({ handlers: { rebuild } }))
    state.value = change(state.value)
    return state.left()
  })
  assert.deepEqual(read(results[1]).lines, [{ ...tea, count: 2 }])
})

test('references, unions, intersections and tuples declare fields and defaults', () => {
  const $ref = '#/$defs/a~1line'
  const voucher = { properties: { item: { const: 'voucher' }, cents: { default: 500 } } }
  for (const lines of [
    { items: { $ref } },
    { items: { $ref: 'Line' } },
    { anyOf: [{ type: 'null' }, { type: 'array', items: { oneOf: [voucher, { $ref }] } }] },
    { items: { allOf: [{ properties: { item: {} } }, { properties: { count: { default: 1 } } }] } },
    { prefixItems: [{ $ref }] },
    { items: [{ $ref }] },
  ]) {
    const schema = { properties: { lines }, $defs: { 'a/line': { $id: 'Line', ...line } } }
    const State = opaque(() => ({ lines: [] }), { schema })
    const stored = plain({ lines: [{ item: 'tea', note: 'green' }] })
    const cart = read(turn(State, stored, (old) => ({ lines: old.lines.map(doubled) })))
    assert.deepEqual(cart.lines, [{ ...tea, count: 2 }], JSON.stringify(lines))
  }
})

test('a schema with a dangling reference is refused', () => {
  assert.throws(() => opaque(() => ({}), { schema: { items: { $ref: '#/$defs/gone' } } }), /#\/\$defs\/gone/)
})

test('queued work is refused for a field that neither its schema nor the code knows', () => {
  const tree = { properties: { item: {}, count: {}, parts: { items: { $ref: '#' } } } }
  const work = { parts: [tea] }
  const check = (schema, ...names) => refuseUnknown(work, Shape.of(work, schema), { words: new Set(names) })
  assert.throws(() => check(tree), /no field "note"/)
  assert.throws(() => check({ ...tree, additionalProperties: false }, 'note'), /no field "note"/)
  assert.doesNotThrow(() => check(tree, 'note'))
  assert.doesNotThrow(() => check({ ...tree, additionalProperties: true }))
  assert.doesNotThrow(() => check({ ...tree, patternProperties: { '^no': {} } }))
  assert.doesNotThrow(() => check({ type: 'object' }))
})

test('a state whose nested classes Python has migrated is refused', () => {
  const state = { ...plain({}).state, typeUrl: 'v0.state.crdtmesh/Line:1:lines/spawn.JSONType' }
  assert.throws(() => turn(Old, { state }, (card) => card), /Python release/)
})

test('a word that is not used as a property does not make a field known', () => {
  const add = () => ({ lines: [{ item: 'tea', count: 1, state: 'picked', note: 'a', value: 5, map: 'b', text: 'c' }] })
  const handlers = {
    double(state, text = '{ text }') {
      // { note }
      state.value.lines = state.value.lines.map(({ item, count }) => ({ item, count: 2 * count }), [state, text, 1])
    },
  }
  const double = (value) => handlers.double({ value }) ?? value
  const stored = turn(Untyped, turn(Untyped, turn(Untyped, {}, add, { add }), double, handlers), double, handlers)
  assert.deepEqual(read(stored).lines, [{ ...add().lines[0], count: 4 }])
})

test('a release drops its own field that only a helper function uses as a property', () => {
  const withCoupon = (cart, coupon) => ({ ...cart, coupon })
  const handlers = { redeem: (cart, coupon = 'X7') => withCoupon(cart, coupon), reset: () => ({ lines: [] }) }
  const stored = turn(Untyped, {}, handlers.redeem, handlers)
  assert.deepEqual(read(turn(Untyped, stored, handlers.reset, handlers)), { lines: [] })
})

test('a replacement that shares only its first string does not inherit, and a guess warns once', (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const last = { currency: 'EUR', method: 'card', cents: 100, receipt: 1 }
  const properties = Object.fromEntries(Object.keys(last).map((name) => [name, {}]))
  const Till = opaque(() => ({}), { schema: { properties: { last: { properties } } } })
  const pay = (change) => read(turn(Till, plain({ last: { ...last, refunded: true } }), () => ({ last: change })))
  assert.throws(() => pay({ ...last, method: 'cash', cents: 9, receipt: 2 }), /actors migrate --drop refunded/)
  assert.equal(pay({ ...last, cents: 9, receipt: 2 }).last.refunded, true)
  const short = plain({ last: { currency: 'EUR', cents: 100, receipt: 1, refunded: true } })
  assert.equal(read(turn(Till, short, () => ({ last: { currency: 'EUR', cents: 9, receipt: 2 } }))).last.refunded, true)
  assert.equal(warn.mock.callCount(), 1)
  assert.match(warn.mock.calls[0].arguments[0], /field refunded; give it an id/)
})

test('a migration drops only the named fields that the release does not declare', () => {
  const address = { city: 'Ulm', floor: 3 }
  const stored = turn(New, {}, () => ({ points: 1, address, allergies: ['nuts'] }))
  for (const isDryRun of [true, false]) {
    const state = new Old()
    state.load(stored)
    state.begin()
    const result = state.migrate({ drop: ['floor', 'city'], dry_run: isDryRun })
    assert.deepEqual(result, { changed: true, dropped: ['address.floor'] })
    const expected = { points: 1, address: isDryRun ? address : { city: 'Ulm' }, allergies: ['nuts'] }
    assert.deepEqual(read(state.left() ?? stored), expected)
  }
})

test('a generated default is stored by a turn that only reads, and then stays', () => {
  let next = 0
  const WithId = opaque(() => ({ points: 0, id: ++next }))
  const same = (card) => card
  const old = turn(Old, {}, (card) => ({ ...card, points: 5 }))
  for (const before of [old, {}]) {
    const stored = turn(WithId, before, same)
    assert.equal(typeof read(stored).id, 'number')
    assert.equal(turn(WithId, stored, same), stored)
  }
})

for (const source of ['the initial state', 'an earlier turn']) {
  test(`an edit changes only one place of an object that ${source} has shared`, async () => {
    const address = { lines: [] }
    const shared = { billing: address, shipping: address }
    const State = opaque(() => (source === 'the initial state' ? shared : {}))
    const handlers = {
      share: (state) => Object.assign(state.value, shared),
      edit: (state) => state.value.shipping.lines.push('Ulm'),
    }
    const order = new TestActor('shop', actor('order', State, handlers))
    if (source === 'an earlier turn') await order.call('share')
    await order.call('edit')
    assert.deepEqual(order.state.value, { billing: { lines: [] }, shipping: { lines: ['Ulm'] } })
    assert.deepEqual(address, { lines: [] })
  })
}

const Order = opaque(() => ({ billing: { lines: [] }, shipping: { lines: [] } }))
const ORDER_HANDLERS = {
  share: ({ value }) => Object.assign(value, { shipping: value.billing }),
  edit: ({ value }) => value.shipping.lines.push('Ulm'),
}

for (const added of [{}, { note: 'new' }]) {
  test(`a turn that changes no value leaves no shared object, with unknown fields ${JSON.stringify(added)}`, async () => {
    const order = new TestActor('shop', actor('order', Order, ORDER_HANDLERS))
    const Newer = opaque(() => ({ ...order.state.value, ...added }))
    order.state.load(turn(Newer, { tags: {} }, (value) => ({ ...value, count: 1 })))
    await order.call('share')
    await order.call('edit')
    assert.deepEqual(order.state.value, { billing: { lines: [] }, shipping: { lines: ['Ulm'] }, count: 1, ...added })
  })
}

test("a test's own change is committed as a copy", async () => {
  const order = new TestActor('shop', actor('order', Order, ORDER_HANDLERS))
  const shipping = { lines: ['Bonn'] }
  order.state.value.shipping = shipping
  await order.call('edit')
  assert.deepEqual(order.state.value.shipping.lines, ['Bonn', 'Ulm'])
  assert.deepEqual(shipping.lines, ['Bonn'])
})

const Bytes = opaque(() => Buffer.from([0]))

test('an edit does not change a constant that was assigned as the tags or the bytes', async () => {
  const constants = { tags: {}, value: Buffer.from([1]) }
  const handlers = {
    reset: (state) => void Object.assign(state, constants),
    edit(state) {
      state.tags.owner = 'Ada'
      state.value[0] += 1
    },
  }
  const tested = new TestActor('shop', actor('bitmap', Bytes, handlers))
  await tested.call('reset')
  await tested.call('edit')
  assert.deepEqual(constants, { tags: {}, value: Buffer.from([1]) })
  assert.deepEqual(tested.state.value, Buffer.from([2]))
})

test('a rollback undoes an edit of stored bytes', () => {
  const state = new Bytes()
  state.load(turn(Bytes, { tags: {} }, () => Buffer.from([1])))
  state.begin()
  state.value[0] += 1
  state.rollBack()
  state.begin()
  assert.deepEqual([...state.value], [1])
})

/** The parts of a state that a handler can edit in place, at the key 0. */
const EDITABLE = [
  { kind: 'an object', part: 'value', make: () => ({ 0: 1 }) },
  { kind: 'an array', part: 'value', make: () => [1] },
  { kind: 'a Buffer', part: 'value', make: () => Buffer.from([1]) },
  { kind: 'a Uint8Array', part: 'value', make: () => Uint8Array.of(1) },
  { kind: 'tags', part: 'tags', make: () => ({ 0: '1' }) },
]

for (const { kind, part, make } of EDITABLE) {
  for (const source of ['a constant', 'the node']) {
    test(`an edit of ${kind} from ${source} changes only the state, and only if its turn succeeds`, async () => {
      const constant = make()
      constant[0] += 1
      const before = constant[0]
      const State = opaque(make)
      const handlers = {
        assign: (state) => void Object.assign(state, { [part]: constant }),
        edit(state, fails) {
          state[part][0] += 1
          if (fails) throw new Error('declined')
          return state[part][0]
        },
      }
      const tested = new TestActor('shop', actor('edited', State, handlers))
      if (source === 'a constant') await tested.call('assign')
      else tested.state.load({ ...turn(State, { tags: {} }, () => constant), tags: { 0: `${before}` } })
      await assert.rejects(tested.call('edit', true), /declined/)
      assert.equal((await tested.call('edit', false)).result, before + 1)
      assert.equal(constant[0], before)
    })
  }
}

test('a Standard Schema declares a state as its JSON Schema does', () => {
  const described = { properties: { jam: { default: 3 } } }
  const validate = (value) => ({ value })
  const schema = { parse: validate, '~standard': { validate, jsonSchema: { input: () => described } } }
  assert.deepEqual(new (opaque(() => ({ jam: 3 }), { schema }))().schema, described)
  assert.throws(() => opaque(() => ({}), { schema: { '~standard': { validate } } }), /provides no JSON Schema/)
  assert.throws(() => opaque(() => ({}), schema), /pass the schema as/)
})
