// The TypeScript SDK's host of the benchmark overload. Argument: ADDRESS. It prints a line when it is ready.
import { actor, connect, PNCounter } from '../../sdks/typescript/dist/index.js'

const never = new Int32Array(new SharedArrayBuffer(4))

function block(state) {
  Atomics.wait(never, 0, 0, 20) // stands for a computation
  state.increment()
}

const cart = actor('cart', PNCounter, { block }, { template: true })
const bystander = actor('bystander', PNCounter, { count: (state) => void state.increment() })
await connect({ addresses: process.argv[2] }).serve('overload', cart, bystander)
console.log('ready')
