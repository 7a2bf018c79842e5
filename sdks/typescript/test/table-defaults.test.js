import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RowFormat } from '../dist/row-format.js'

test('a query sends every default with which a row is read', () => {
  const cases = [
    [undefined, 'null'],
    ['open', '"open"'],
    [2n ** 63n - 1n, '9223372036854775807'],
    [Infinity, '{"$float":"Infinity"}'],
    [new Uint8Array([1]), '{"$bytes":"AQ=="}'],
    [{ totals: [0n] }, '{"totals":[0]}'],
    [{ $bytes: 'text' }, '{"$$bytes":"text"}'],
  ]
  for (const [value, text] of cases) {
    const rows = new RowFormat('farm/trees', { of: { id: '', value }, storedAs: { value: 'old' } })
    assert.equal(rows.readingSchema('old'), `{"default":${text}}`)
  }
})

test('formats name nested values by their paths', () => {
  const of = { id: '', bill: undefined, 'v1.2': undefined }
  const formats = { 'bill.lines[].price': 'decimal', 'bill.due.*': 'time', 'v1.2': 'text' }
  const { schemas } = new RowFormat('inn/tabs', { of, storedAs: { bill: 'tab' }, formats })
  assert.deepEqual(JSON.parse(schemas.get('tab')).properties, {
    lines: { items: { properties: { price: { format: 'decimal' } } } },
    due: { additionalProperties: { format: 'date-time' } },
  })
  assert.equal(schemas.get('v1.2'), '{"format":"text"}')
  assert.throws(() => new RowFormat('inn/tabs', { of, formats: { 'bil.tip': 'decimal' } }), /has no field bil$/)
})
