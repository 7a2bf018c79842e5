// The actors of sdks/conformance/values.json.
import { actor, connect, opaque, Refused, Stateless } from 'crdtmesh'

const [, , program, addresses] = process.argv
const mesh = connect({ addresses })
const { parse, stringify: show } = JSON

const peer = {
  show: (_, value) => show(value),
  make: (_, text) => parse(text),
  argument: (_, { peer, text }, turn) => turn.call(peer, 'show', parse(text)),
  reply: async (_, { peer, text }, turn) => show(await turn.call(peer, 'make', text)),
  async result(_, { peer, text }) {
    const job = await mesh.submit(`values/${peer}`, 'make', text)
    return show(await job.result())
  },
  publish: (_, { topic, text }, turn) => turn.broadcast(topic, parse(text), { keep: true }),
  async receive(_, { topic, name }) {
    for await (const { value } of mesh.subscribe(`values/${topic}`, { name })) return show(value)
  },

  // The node converts messages only for this SDK, so the other programs lack these two actions.
  clientReply: (_, { peer, text }) => mesh.actor(`values/${peer}`).make(text),
  async encodedTypes(_, name) {
    const actor = { system: 'values', name, parent: '' }
    const call = { actor, action: 'get', typeUrl: '', payload: new Uint8Array(), metadata: {}, timeoutMs: 10_000 }
    const [ofInvoke] = await mesh.invoke(call)
    const [ofState] = await mesh.state(`values/${name}`).get()
    return [ofInvoke, ofState]
  },
}

const store = {
  put(state, value) {
    state.value = value
  },
  spoil(state) {
    state.value = {}
    throw new Refused('spoiled')
  },
  show: (state) => show(state.value),
}

const actors = [`${program}-record`, `${program}-message`].flatMap((name) => [
  actor(name, Stateless, peer, { concurrent: true }),
  actor(`${name}-store`, opaque(() => ({})), store, { listens: { [`${name}-store`]: 'put' } }),
])
await mesh.serve('values', ...actors)
console.log('serving')
