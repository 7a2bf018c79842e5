// The actors of sdk_comparison.py. The arguments are the node's address, the host's number, and the names of the values.
import { actor, connect, LWWMap, LWWRegister, ORSet, opaque, Stateless } from 'crdtmesh'

const [, , addresses, ownNumber, ...names] = process.argv

const store = (name, State, read, write) =>
  actor(name, State, { put: (state, value) => void write(state, value), rewrite: (state) => void write(state, read(state)) })

/** Changes the state with each write, because an unchanged state is not stored. */
function toggle(state, value) {
  state.value = { value, isOdd: !state.value.isOdd }
}

/** Passes a value on. It fails at the host for which it was submitted. */
async function pay(_, { host, text, ledger, name }, turn) {
  const value = await turn.call('source', 'parse', text)
  const bookings = await turn.call(ledger, 'book', value, { template: 'ledger', operationId: name || undefined })
  if (host === ownNumber) throw new Error('the printer is jammed')
  return bookings
}

const actorsOf = (name) => [
  store(`${name}-state`, opaque(() => ({ value: null, isOdd: false })), (state) => state.value.value, toggle),
  store(`${name}-register`, LWWRegister, (register) => register.value, (register, value) => register.set(value)),
  store(`${name}-map`, LWWMap, (map) => map.get('key'), (map, value) => map.put('key', value)),
  store(`${name}-set`, ORSet, (set) => [...set][0], (set, value) => set.add(value)),
  actor(`${name}-till`, Stateless, { pay }, { retries: { pay: { attempts: 1 } } }),
]

await connect({ addresses }).serve(
  'values',
  actor('source', Stateless, { parse: (_, text) => JSON.parse(text) }),
  actor('ledger', opaque(() => 0), { book: (count) => ++count.value }, { template: true }),
  ...names.flatMap(actorsOf),
)
console.log('serving')
