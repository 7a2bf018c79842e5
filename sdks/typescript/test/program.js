// The program that sdks/conformance/README.md describes, on top of this package.
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  actor,
  BoundedCounter,
  connect,
  EWFlag,
  GCounter,
  LWWMap,
  LWWRegister,
  MeshError,
  ORSet,
  opaque,
  PNCounter,
  Refused,
  Session,
  Stateless,
  UnknownJob,
} from 'crdtmesh'

const SYSTEM = 'conformance'

const mesh = connect({ addresses: process.argv[2] || undefined, fromEnvironment: true })

function replicated(name, State, options) {
  const run = (state, operations) => {
    for (const [operation, ...values] of operations) state[operation](...values)
  }
  return actor(
    name,
    State,
    {
      do(state, operations) {
        run(state, operations)
        return state
      },
      spoil(state, operations) {
        run(state, operations)
        throw new Error('spoiled')
      },
    },
    options,
  )
}

function rowsToLines({ rows, ...rest }) {
  if (!rows) throw new Error('no rows')
  return { lines: rows, ...rest }
}

const basket = actor(
  'basket',
  opaque(() => ({ lines: [] }), { upcast: rowsToLines }),
  {
    put(state, line) {
      state.value.lines.unshift(line)
    },
    more(state, index) {
      state.value.lines[index].count++
    },
    spoil(state) {
      state.value.lines[0].count = Number.NaN
    },
    items: (state) => state.value.lines.map((line) => line.item),
  },
  { schemas: { put: { argument: { properties: { item: {}, count: {} }, additionalProperties: false } } } },
)

const notes = actor(
  'notes',
  opaque(() => ({ lines: [] })),
  {
    write(state, text) {
      state.value.lines.push(text)
      return state.value.lines
    },
    spoil(state, text) {
      state.value.lines.push(text)
      throw new Error('spoiled')
    },
    long: (_, count) => 'x'.repeat(count),
    close(state, fails, turn) {
      turn.delete()
      if (fails) throw new Error('spoiled')
      return state.value.lines
    },
  },
)

const clerk = actor(
  'clerk',
  opaque(() => ({ lines: [] })),
  {
    order(_, { number, item }, turn) {
      turn.broadcast('deliveries', item, { keep: true, answers: 'told', messageId: number })
    },
    deliver(state, item) {
      state.value.lines.push(item)
      return `took ${item}`
    },
    told(state, answer, turn) {
      state.value.lines.push(`${turn.messageId}: ${answer}`)
    },
    film: (_, name, turn) => turn.submit('plain', 'work', name, { id: `film-${name}` }),
    read: (state) => state.value.lines,
  },
  { listens: { deliveries: 'deliver' }, inOrder: ['deliver'] },
)

const price = {
  argument: {
    type: 'object',
    properties: { item: { type: 'string' }, count: { type: 'integer', default: 1 } },
    required: ['item'],
  },
  answer: { type: 'number' },
}

const plain = actor(
  'plain',
  Stateless,
  {
    echo: (_, value) => value,
    async work(_, value, turn) {
      turn.progress(0.5, 'half')
      await sleep(800)
      return value
    },
    fail(_, message) {
      throw new Error(message)
    },
    refuse(_, { reason, message, values }) {
      throw new Refused(reason, message, values)
    },
    panic() {
      const unreadable = { get: () => JSON.parse('out of here') }
      throw Object.defineProperty(new Error(), 'message', unreadable)
    },
    async wait(_, seconds, { signal }) {
      await sleep(seconds * 1_000, undefined, { signal })
      return 'waited'
    },
    long: (_, count) => 'x'.repeat(count),
    price: (_, { item, count = 1 }) => item.length * count,
  },
  { schemas: { price } },
)

const asker = actor('asker', Stateless, {
  effect(_, { actor: name, action, argument, delay }, turn) {
    turn.effect(name, action, argument, { delay })
    return 'asked'
  },
  spoil(_, { actor: name, action, argument }, turn) {
    turn.effect(name, action, argument)
    throw new Error('spoiled')
  },
  broadcast(_, { topic, message, keep = false }, turn) {
    turn.broadcast(topic, message, { keep })
  },
  pipe: (_, { actor: name, action, result }, turn) => turn.pipe(name, action, result),
  forward: (_, { actor: name, action }, turn) => turn.forward(name, action),
  ask: (_, { actor: name, action, argument }, { signal }) =>
    mesh.actor(`${SYSTEM}/${name}`, { signal })[action](argument),
  who: (_, argument, { caller, metadata }) => ({ caller: caller ?? null, note: metadata.note ?? null, argument }),
})

async function nest(_, calls, turn) {
  const results = []
  for (const call of calls) results.push(await turn.call(...call))
  return results
}

async function flaky(state, calls, turn) {
  const results = await nest(state, calls, turn)
  if (turn.attempt === 1) throw new Error('the first attempt fails')
  return results
}

async function insist(_, calls, turn) {
  const results = []
  for (const [name, action, argument, timeout] of calls) {
    results.push(
      await turn.call(name, action, argument, { timeout, operationId: 'it' }).catch((error) => error.outcome),
    )
  }
  return results
}

const twice = { attempts: 2, backoff: 0.001 }
const runner = actor(
  'runner',
  Stateless,
  { nest, insist, flaky, repeat: flaky },
  { retries: { flaky: twice, repeat: { ...twice, repeatCalls: true } } },
)

const crowding = { running: 0, peak: 0, lined: [] }
const crowd = actor(
  'crowd',
  Stateless,
  {
    nest,
    async wait(_, seconds) {
      crowding.peak = Math.max(crowding.peak, ++crowding.running)
      await sleep(seconds * 1_000)
      crowding.running--
    },
    peak: () => crowding.peak,
    async line(_, seconds) {
      await sleep(seconds * 1_000)
      crowding.lined.push(seconds)
    },
    lined: () => crowding.lined,
  },
  { concurrent: 3, listens: { line: 'line' }, inOrder: ['line'] },
)

const heard = actor(
  'heard',
  ORSet,
  {
    hear(state, message) {
      state.add(message)
    },
  },
  { listens: { news: 'hear' } },
)

const ticking = actor(
  'ticking',
  EWFlag,
  {
    tick(state) {
      if (!state.value) state.enable()
    },
  },
  { timers: { tick: 0.5 } },
)

const bell = actor(
  'bell',
  EWFlag,
  {
    ring(state) {
      if (!state.value) state.enable()
    },
  },
  { crons: { ring: ['* * * * * *'] } },
)

const states = { pn: PNCounter, grow: GCounter, set: ORSet, register: LWWRegister, map: LWWMap, flag: EWFlag }
const host = await mesh.serve(
  SYSTEM,
  ...Object.entries(states).map(([name, State]) => replicated(name, State)),
  replicated('stock', BoundedCounter),
  replicated('mirrored', PNCounter, { write: 'to(2)' }),
  actor('diary', notes.State, notes.handlers, { template: true }),
  actor('memo', notes.State, notes.handlers, { template: true, ttl: 0.5 }),
  runner,
  crowd,
  notes,
  basket,
  clerk,
  bell,
  plain,
  asker,
  heard,
  ticking,
)

const sessions = {}
const watches = {}
const locks = {}

async function listed({ actor: name, action }) {
  return (await mesh.keptCalls()).filter((call) => call.actor === `${SYSTEM}/${name}` && call.action === action)
}

const idsOf = async (command) => (await listed(command)).map(({ id }) => id)

const commands = {
  call({ actor: name, action, argument, timeout, cancel_after, operation_id, metadata }) {
    const signal = cancel_after && AbortSignal.timeout(cancel_after * 1_000)
    return mesh.actor(`${SYSTEM}/${name}`, { timeout, signal, operationId: operation_id, metadata })[action](argument)
  },
  everywhere: async ({ actor: name, action, argument }) =>
    Object.values(await mesh.everywhere(`${SYSTEM}/${name}`, action, argument)),
  async job({ actor: name, action, argument }) {
    const job = await mesh.submit(`${SYSTEM}/${name}`, action, argument, { resultTtl: 3_600 })
    const steps = []
    for await (const { fraction, text } of job.progress()) steps.push([fraction, text])
    return { steps, answer: await mesh.job(job.id).result() }
  },
  async rerun({ actor: name, action, argument }) {
    const job = await mesh.submit(`${SYSTEM}/${name}`, action, argument, { priority: -5 })
    await job.result().catch(() => undefined)
    const isRetried = await job.retry()
    await job.result().catch(() => undefined)
    await mesh.dropCalls(job.id)
    const unknown = mesh.job("nobody's").cancel()
    return [isRetried, await unknown.catch((reason) => reason instanceof UnknownJob)]
  },
  async status({ actor: name, action, argument }) {
    const job = await mesh.submit(`${SYSTEM}/${name}`, action, argument)
    await job.result().catch(() => undefined)
    const status = await job.status()
    return { phase: status.phase, actor: status.actor, attempt: status.attempt, code: status.error?.code ?? '' }
  },
  spawn: ({ actor: name, template }) => mesh.spawn(`${SYSTEM}/${name}`, { template }),
  stop_actor: ({ actor: name, template }) => mesh.stop(`${SYSTEM}/${name}`, { template }),
  delete_actor: ({ actor: name, template }) => mesh.delete(`${SYSTEM}/${name}`, { template }),
  read: ({ actor: name, template }) => mesh.state(`${SYSTEM}/${name}`).of(template).getAs({ level: 'majority' }),
  async await_line({ actor: name, template, line }) {
    for await (const state of mesh.state(`${SYSTEM}/${name}`).of(template).watchAs()) {
      if (state?.lines.includes(line)) return state
    }
  },
  result: ({ job }) => mesh.job(job).result(),
  kept: async (command) => (await listed(command)).map(({ kind, phase }) => [kind, phase]),
  retry: async (command) => mesh.retryCalls(...(await idsOf(command))),
  drop: async (command) => mesh.dropCalls(...(await idsOf(command))),
  schedule: async ({ actor: name, action, argument, cron, zone }) =>
    (await mesh.schedule(`${SYSTEM}/${name}`, action, argument, { cron, zone })) > new Date(),
  send: ({ actor: name, action, argument, delay }) => mesh.send(`${SYSTEM}/${name}`, action, argument, { delay }),
  async subscribe({ topic }) {
    for await (const { value, publisher } of mesh.subscribe(`${SYSTEM}/${topic}`)) return { value, publisher }
  },
  publish: ({ topic, message, waits }) => mesh.publish(`${SYSTEM}/${topic}`, message, { keep: waits }),
  async consume({ topic, name }) {
    for await (const message of mesh.subscribe(`${SYSTEM}/${topic}`, { name })) {
      message.accept()
      await sleep(100) // time for the acknowledgement to arrive
      return { value: message.value, publisher: message.publisher }
    }
  },
  create_subscription: ({ topic, name }) => mesh.createSubscription(`${SYSTEM}/${topic}`, name),
  unsubscribe: ({ topic, name }) => mesh.unsubscribe(`${SYSTEM}/${topic}`, name),
  async many({ actor: name, action, argument, count, at_once }) {
    const called = mesh.actor(`${SYSTEM}/${name}`)
    const some = async () => {
      for (let left = count / at_once; left > 0; left--) await called[action](argument)
    }
    await Promise.all(Array.from({ length: at_once }, some))
  },
  update: ({ key, type, operations, operation_id, session }) =>
    mesh.state(`${SYSTEM}/${key}`).update(type, operations, { operationId: operation_id, ...inSession(session) }),
  get: ({ key, session }) => mesh.state(`${SYSTEM}/${key}`).get(inSession(session)),
  delete: ({ key }) => mesh.state(`${SYSTEM}/${key}`).delete(),
  async swap({ key, value, operation_id, ...rest }) {
    const entry = mesh.state(`${SYSTEM}/${key}`)
    const options = { operationId: operation_id }
    const { applied, ...found } = await ('expected' in rest
      ? entry.compareAndSet(rest.expected, value, options)
      : entry.swap(value, options))
    return { applied, value: found.value, previous: found.previous }
  },
  lock({ name, ttl, wait }) {
    return new Promise((resolve, reject) => {
      const hold = ({ token, signal }) =>
        new Promise((release, lose) => {
          const isHigher = token > (locks[name]?.token ?? 0)
          locks[name] = { token, release, ended }
          signal.addEventListener('abort', () => lose(signal.reason))
          resolve(isHigher)
        })
      const ended = mesh.lock(`${SYSTEM}/${name}`, hold, { ttl, wait })
      ended.catch(reject)
    })
  },
  unlock({ name }) {
    locks[name].release()
    return locks[name].ended
  },
  lose: ({ name }) => locks[name].ended,
  sync: () => mesh.sync(),
  ticket: ({ keys, call }) => mesh.ticket(keys, { call }),
  watch({ key }) {
    watches[key] = mesh.state(`${SYSTEM}/${key}`).watch()
    return commands.next({ key })
  },
  next: async ({ key }) => (await watches[key].next()).value,
  leave: () => host.leave(),
  close: () => mesh.close(),
}

function inSession(name) {
  if (!name) return {}
  sessions[name] ??= new Session()
  return { session: sessions[name] }
}

async function answer(line) {
  const command = JSON.parse(line)
  let found
  try {
    found = { gives: (await commands[command.do](command)) ?? null }
  } catch (error) {
    const { code, outcome, message, reason, values } =
      error instanceof MeshError ? error : { code: '', outcome: '', message: `${error}` }
    found = { fails: { code, outcome, message, reason, values } }
  }
  process.stdout.write(`${JSON.stringify({ id: command.id, ...found })}\n`)
}

console.log('{"ready": true}')
createInterface({ input: process.stdin })
  .on('line', answer)
  .on('close', () => {
    mesh.close()
    process.exitCode = 0
  })
