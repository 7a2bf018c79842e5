import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Table } from '../dist/table.js'
import { fromData } from '../dist/values.js'

function customers(written) {
  const mesh = {
    declared: new Map(),
    async ask(_, request) {
      written.push(fromData(request.updates[0].mutations.operations[0].arguments[0]))
      return { results: [{ changed: true }], tokens: [] }
    },
  }
  return new Table(mesh, 'shop', 'customers', { of: { id: '', city: '', tags: [] } })
}

test('save writes a changed array that the row shares with `was`, and no unchanged one', async () => {
  const written = []
  const table = customers(written)
  const first = { id: 'c1', city: 'Linz', tags: ['new'] }
  await table.insert(first)
  const second = { ...first, city: 'Graz' }
  await table.save(second, { was: first })
  const third = { ...second }
  third.tags.push('no mail')
  await table.save(third, { was: second })
  assert.deepEqual(written.slice(1), [{ city: 'Graz' }, { tags: ['new', 'no mail'] }])
})
