// The TypeScript SDK's client of the benchmark sdks. Arguments: ADDRESS IN_FLIGHT SECONDS KEYS. It prints its number of updates.
import { connect } from '../../sdks/typescript/dist/index.js'

const [inFlight, seconds, keys] = process.argv.slice(3).map(Number)
const mesh = connect({ addresses: process.argv[2] })
await mesh.node(10_000)
const until = performance.now() + seconds * 1_000
let count = 0

async function work() {
  while (performance.now() < until) {
    await mesh.state(`states/counter-${++count % keys}`).update('PNCounter', [['increment', 1]])
  }
}

await Promise.all(Array.from({ length: inFlight }, work))
mesh.close()
console.log(count)
