import assert from 'node:assert/strict'
import { test } from 'node:test'
import { actor, Float, LWWMap, LWWRegister, ORSet, PNCounterMap, TestActor } from 'crdtmesh'
import { fromData, toData } from '../dist/values.js'

function loaded(value) {
  const state = new LWWMap()
  state.load(fromData(toData(value)))
  return state
}

test('changed keys take the order of a full state, and own keys follow', () => {
  const state = loaded({ b: 1, d: 1, 10: 1 })
  state.changeKeys({ objects: [{ path: [], changed: { c: toData(2), 9: toData(2) }, removed: ['b'] }] })
  state.put('a', 3)
  assert.deepEqual([...state], [...loaded({ c: 2, d: 1, 9: 2, 10: 1 }), ['a', 3]])
})

test('a failed turn restores the position of a removed key', () => {
  const state = loaded({ a: 1, b: 2 })
  state.remove('a')
  state.rollBack()
  assert.deepEqual(Object.keys(state.value), ['a', 'b'])
})

test('a value that is changed in place counts only if it is put and committed', () => {
  const state = loaded({ milk: { stock: 5 } })
  const sell = () => {
    state.get('milk').stock -= 1
    state.put('milk', state.get('milk'))
  }
  sell()
  state.rollBack()
  sell()
  state.get('milk').stock = 0
  state.commit()
  assert.deepEqual(state.get('milk'), { stock: 4 })
})

test('a write to the value of a map or set throws, and reading or sorting it works', () => {
  const [map, counts, set] = [loaded({ milk: 1 }), new PNCounterMap(), new ORSet()]
  set.load(['tea', 'milk'])
  assert.throws(() => Object.assign(map.value, { milk: 2 }), TypeError)
  assert.throws(() => delete map.value.milk, TypeError)
  assert.throws(() => counts.value.milk++, TypeError)
  assert.throws(() => set.value.push('rice'), TypeError)
  assert.deepEqual({ ...map.value, tea: 2 }, Object.assign(structuredClone(map.value), { tea: 2 }))
  assert.deepEqual(set.value.sort(), ['milk', 'tea'])
})

/** Runs `edit` twice on a state that `fill` has written. */
async function editTwice(State, fill, edit) {
  const tested = new TestActor('shop', actor('menu', State, { fill, edit }))
  for (const action of ['fill', 'edit', 'edit']) await tested.call(action)
}

const putTea = (state) => state.put('tea', { cents: 100, tags: ['hot'], image: Uint8Array.of(1) })

for (const [name, edit] of Object.entries({
  'a field': (tea) => (tea.cents += 1),
  'a nested array': (tea) => tea.tags.push('new'),
  'a new field': (tea) => (tea.isNew = true),
  'a removed field': (tea) => delete tea.cents,
  bytes: (tea) => tea.image.fill(2),
})) {
  test(`an edit of ${name} that is not put fails its turn, and names the statement`, async () => {
    const editTea = (state) => void edit(state.get('tea'))
    await assert.rejects(editTwice(LWWMap, putTea, editTea), /state\.put\(key, value\)/)
  })
}

for (const [name, edit] of Object.entries({
  'only reads': (state) => state.value.tea.cents,
  'puts its edit': (state) => state.put('tea', Object.assign(state.get('tea'), { cents: 1 })),
  'removes the edited value': (state) => state.get('tea')?.tags.pop() && state.remove('tea'),
  'replaces an object by a number': (state) => state.get('tea') && state.put('tea', 5),
  'edits a clone': (state) => structuredClone(state.get('tea')).tags.push('new'),
  'puts an edited record under another key': (state) => state.put('jam', Object.assign(state.get('tea'), { cents: 1 })),
})) {
  test(`a handler that ${name} succeeds`, () => assert.doesNotReject(editTwice(LWWMap, putTea, edit)))
}

test('an edit of an element of a set fails its turn, even if the result is added', async () => {
  const fill = (state) => state.add({ cents: 100 })
  const raise = (state) => Object.assign(state.value[0], { cents: 101 })
  for (const edit of [raise, (state) => state.add(raise(state))]) {
    await assert.rejects(editTwice(ORSet, fill, edit), /state\.remove\(element\) before the change/)
  }
})

test('an object of the handler may be the pattern for several elements of a set', () => {
  const [state, seat] = [new ORSet(), { row: 0 }]
  for (const row of [1, 2]) state.add(Object.assign(seat, { row }))
  assert.equal(state.lostEdit(), undefined)
  state.commit()
  assert.deepEqual(state.value, [{ row: 1 }, { row: 2 }])
})

test('a failed turn leaves nothing in a register', () => {
  const state = new LWWRegister()
  const first = { discount: 10, tags: [] }
  state.set(first)
  state.commit()
  first.discount = 20
  state.value.tags.push('sale')
  state.rollBack()
  state.set(Object.assign(state.value, { discount: 90 }))
  state.rollBack()
  assert.deepEqual(state.value, { discount: 10, tags: [] })
})

test('an edit of a register that is not set fails its turn', async () => {
  const fill = (state) => state.set({ cents: 100 })
  const edit = (state) => (state.value.cents += 1)
  await assert.rejects(editTwice(LWWRegister, fill, edit), /state\.set\(value\)/)
})

test('a field that is undefined is left out, and is no edit', () => {
  const line = { dish: 'tea', note: undefined }
  const [map, set] = [new LWWMap(), new ORSet()]
  map.put('tea', line)
  set.add(line)
  assert.equal(map.lostEdit(), undefined)
  map.commit()
  assert.deepEqual(map.get('tea'), { dish: 'tea' })
  assert.deepEqual(toData(line), toData({ dish: 'tea' }))
  assert.ok(set.has({ dish: 'tea' }))
})

test('a whole float has the methods of a number, and stays a float in a clone', () => {
  const tea = { kilos: new Float(3), image: Uint8Array.of(1) }
  const state = loaded({ tea })
  assert.equal(tea.kilos.toFixed(2), '3.00')
  state.put('tea', structuredClone(tea))
  assert.equal(state.lostEdit(), undefined)
  state.commit()
  assert.deepEqual(state.get('tea'), { ...tea, kilos: 3 })
  assert.deepEqual(toData(structuredClone(tea)), toData(tea))
})

test('a count of a map is exact up to 64 bits', () => {
  const state = new PNCounterMap()
  state.increment('north', 2n ** 63n - 1n)
  assert.throws(() => state.increment('north'), /beyond 64 bits/)
  assert.throws(() => state.get('north'), /exact/)
  assert.equal(state.exact('north'), 2n ** 63n - 1n)
})

test('a lookup in a map reads no other value, so a map can replace a large register', () => {
  let reads = 0
  const jam = Object.defineProperty({}, 'cents', { enumerable: true, get: () => ++reads })
  const products = new LWWMap()
  products.load({ tea: { cents: 250 }, jam })
  reads = 0
  assert.equal(products.get('tea').cents, 250)
  assert.equal(products.lostEdit(), undefined)
  products.commit()
  assert.equal(reads, 0)
  products.get('jam')
  assert.ok(reads > 0)
})
