// Serves sdks/conformance/lab.proto.
import { setTimeout as sleep } from 'node:timers/promises'
import { actor, connect, PNCounter, Refused, Stateless, StatusError } from 'crdtmesh'

let holders = 0

const tools = actor('Tools', Stateless, {
  Echo: (_, reading) => ({ ...reading, degrees: reading.degrees + 1, notes: [...reading.notes, reading.level] }),
  Reverse: (_, bytes) => bytes.toReversed(),
  async *Hold(_, __, { signal }) {
    holders++
    try {
      yield { total: holders }
      await sleep(3_600_000, undefined, { signal })
    } finally {
      holders--
    }
  },
  Holders: () => ({ total: holders }),
})

function Add(state, { amount }, turn) {
  if (amount < 0) throw new Refused('negative', 'an amount must not be negative')
  state.increment(amount)
  return { total: state.value, node: turn.nodeName }
}

const sensors = actor(
  'Sensors',
  PNCounter,
  {
    Add,
    AddEach: Add,
    Find(state, { sensor }) {
      state.increment(100)
      throw new StatusError('not_found', sensor)
    },
    *Count(state, { amount }) {
      for (let left = Math.abs(amount); left > 0; left--) {
        state.increment(1)
        yield { total: state.value }
      }
      if (amount >= 0) return
      state.increment(100)
      throw new StatusError('out_of_range', 'no more')
    },
    async Sum(_, steps) {
      let total = 0
      for await (const { amount } of steps) total += amount
      return { total }
    },
    async *Track(state, steps) {
      for await (const { amount } of steps) {
        state.increment(amount)
        yield { total: state.value }
      }
    },
  },
  { template: true, readsRequests: ['Sum', 'Track'] },
)

await connect({ addresses: process.argv[2] }).serve('lab', tools, sensors)
