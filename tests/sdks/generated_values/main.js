// This program writes and reads rows and records. Each line of its input is a request, and gets a line in response.

import { createInterface } from 'node:readline'
import { connect } from 'crdtmesh'

const mesh = connect({ addresses: process.argv[2], timeout: 60 })
const common = { id: 0, at: null, count: 0, weight: 0, label: null, done: false, detail: null }
const sale = { of: { ...common, price: null }, formats: { price: 'decimal', at: 'time' } }
const laterSale = {
  of: { ...common, amount: null, stock: 0 },
  formats: { amount: 'decimal', at: 'time' },
  storedAs: { amount: 'price' },
}

async function serve({ action, system, name, later, rows, equal }) {
  const table = mesh.table(`${system}/${name}`, later ? laterSale : sale)
  const stream = mesh.stream(`${system}/${name}`)
  if (action === 'where') return Array.fromAsync(table.where(equal))
  if (action === 'read') return Array.fromAsync(stream.read(), (record) => record.value)
  await (action === 'insert' ? table.insertMany(rows) : stream.appendMany(rows.map((value) => ({ value }))))
  return []
}

function parsed(key, value, { source }) {
  return key === 'count' && !Number.isSafeInteger(value) ? BigInt(source) : value
}

function printed(key, value) {
  if (this[key] instanceof Number) return 'an object, which is not === to its number'
  return typeof value === 'bigint' ? JSON.rawJSON(String(value)) : value
}

for await (const line of createInterface({ input: process.stdin })) {
  const response = await serve(JSON.parse(line, parsed)).then(
    (rows) => ({ rows }),
    (error) => ({ error: String(error) }),
  )
  console.log(JSON.stringify(response, printed))
}
mesh.close()
