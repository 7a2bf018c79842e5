// The TypeScript SDK's worker of the benchmark tenfold. Argument: ADDRESS. Each line of its input is
// [STEP, TAG, NAME...], and it answers with the number of right results.
import { createInterface } from 'node:readline'
import { connect } from '../../sdks/typescript/dist/index.js'

const IN_FLIGHT = 32
const mesh = connect({ addresses: process.argv[2] })
const desk = mesh.actor('depot/desk')

async function inLanes(names, isRight, lanes = IN_FLIGHT) {
  const waiting = names.values()
  let count = 0
  async function lane() {
    for (const name of waiting) if (await isRight(name)) count++
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  return count
}

const each = (isRight) => (tag, names) => inLanes(names, (name) => isRight(name, tag))
const entry = (name) => mesh.state(`depot/${name}`)
const echo = async (name) => (await desk.echo(name)) === name

const steps = {
  update: each(async (name) => (await entry(name).update('PNCounter', [['increment', 1]])) === 1),
  get: each(async (name) => (await entry(name).get()) === 1),
  async list(tag) {
    let count = 0
    for await (const _ of mesh.entries(`depot/${tag}`).list()) count++
    return count
  },
  async watch(tag) {
    let count = 0
    for await (const { kind } of mesh.entries(`depot/${tag}`).watch()) {
      if (kind === 'complete') break
      if (kind === 'present') count++
    }
    return count
  },
  delete: each((name) => entry(name).delete()),
  'compare-and-set': each(async (name) => (await entry(`seat-${name}`).compareAndSet(null, name)).applied),
  lock: each((name) => mesh.lock(`depot/${name}`, ({ token }) => token > 0)),
  async 'fill a map'(tag, names) {
    let prices
    for (let first = 0; first < names.length; first += 100) {
      const puts = names.slice(first, first + 100).map((name) => ['put', name, name])
      prices = await entry(`prices-${tag}`).update('LWWMap', puts)
    }
    return Object.keys(prices).length
  },
  'look up': each(async (name, tag) => (await entry(`prices-${tag}`).lookup(name)) === name),
  call: each(echo),
  'all at once': (_, names) => inLanes(names, echo, names.length),
  job: each(async (name) => (await (await mesh.submit('depot/desk', 'echo', name)).result()) === name),
  async publish(tag, names) {
    await mesh.createSubscription(`depot/${tag}`, tag)
    return inLanes(names, (name) => mesh.publish(`depot/${tag}`, name, { keep: true }).then(() => true))
  },
  async consume(tag, names) {
    const seen = new Set()
    for await (const message of mesh.subscribe(`depot/${tag}`, { name: tag })) {
      await message.accept()
      if (seen.add(message.value).size === names.length) break
    }
    await mesh.unsubscribe(`depot/${tag}`, tag)
    return seen.size
  },
  send: each((name) => mesh.send('depot/desk', 'echo', name, { delay: 3600, callId: name }).then(() => true)),
  'list calls': async () => (await mesh.allKeptCalls()).length,
  cancel: each((name) => mesh.cancelCall('depot', name)),
}

for await (const line of createInterface({ input: process.stdin })) {
  const [step, tag, ...names] = JSON.parse(line)
  console.log(await steps[step](tag, names))
}
mesh.close()
