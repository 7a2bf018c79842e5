// The TypeScript host of the benchmark shared_state. Argument: ADDRESS.
import { actor, connect, LWWMap, ORSet } from '../../sdks/typescript/dist/index.js'

function collection(template, type, write) {
  const handlers = {
    put(state, product) {
      write(state, product)
      return product.cents
    },
    fill(state, names) {
      for (const name of names) write(state, { name, cents: 0 })
    },
    size: (state) => state.size,
  }
  return actor(template, type, handlers, { template: true })
}

const set = collection('typescript_set', ORSet, (state, product) => state.add(product.name))
const map = collection('typescript_map', LWWMap, (state, product) => state.put(product.name, product))
await connect({ addresses: process.argv[2] }).serve('shared', set, map)
