// Tries each option of version 0.3.0, and prints its result or its error; see tests/sdks/node_versions.py.
import { actor, connect, Refused, Stateless } from 'crdtmesh'

const system = 'typescript'
const mesh = connect({ addresses: process.argv[2] })
const desk = mesh.actor(`${system}/desk`)
const existing = { template: 'order', existing: true }
const stored = { write: 'majority' }
const echo = (_, text) => text
let hear

async function report(name, attempt) {
  const result = await attempt.catch((error) => error.reason || error.message)
  console.log(`${name}: ${['string', 'number', 'bigint'].includes(typeof result) ? result : 'ok'}`)
}

function serveDesk() {
  const handlers = {
    echo,
    refuse() {
      throw new Refused('closed')
    },
    start: (_, action, turn) => turn.submit('desk', action, 'ok', { answers: 'ended' }),
    ended: (_, result, turn) => hear(turn.jobError?.reason ?? result),
    poke: (_, __, turn) => turn.effect('nobody', 'echo', '', existing),
    book(_, __, turn) {
      turn.effect('ledger', 'book', `${system} effect`, { system: 'office' })
      turn.effect('ledger', 'book', `${system} outbox`, { system: 'office', delay: 0 })
      turn.effect('ledger', 'book', 'never', { system: 'office', delay: 3600, callId: system })
    },
    cancel: (_, __, turn) => turn.cancelCall(system, 'office'),
  }
  return mesh.serve(system, actor('desk', Stateless, handlers), actor('order', Stateless, { echo }, { template: true }))
}

function outcomeOf(action) {
  return new Promise((resolve, reject) => {
    hear = resolve
    desk.start(action).catch(reject)
  })
}

async function first(items, field) {
  for await (const item of items) if (item[field]) return item[field]
}

async function tryOptions() {
  const serve = (name, options) => mesh.serve(system, actor(name, Stateless, { echo }, options))
  await report('answers', outcomeOf('echo'))
  await report('answers with an error', outcomeOf('refuse'))
  await report('existing call', mesh.actor(`${system}/nobody`, existing).echo('ran'))
  await report('existing send', mesh.send(`${system}/nobody`, 'echo', '', { ...existing, delay: 3600 }))
  await report('existing effect', desk.poke())
  await report('stored send', mesh.send(`${system}/desk`, 'echo', '', stored))
  await report('stored job', mesh.submit(`${system}/desk`, 'echo', '', stored))
  await report('stored message', mesh.publish(`${system}/news`, 'ok', stored))
  await report("reader's prefetch", first(mesh.subscribe(`${system}/news`, { name: 'reader', prefetch: 1 }), 'value'))
  await report("host's prefetch", serve('mail', { listens: { mail: 'echo' }, prefetch: 1 }))
  await report('was', serve('cart', { was: 'basket' }))
  await report('list', first(mesh.entries(`${system}/stock/`).list(), 'name'))
  await report('watch', first(mesh.entries(`${system}/stock/`).watch(), 'name'))
}

async function tryRemote() {
  const tally = mesh.actor(`office/${system}`, { template: 'tally', operationId: '1' })
  await tally.count()
  await report('operation id', tally.count())
  await report('refusal', mesh.actor('office/desk').refuse())
  await report('existing call', mesh.actor('office/nobody', { template: 'tally', existing: true }).count())
  await report('one-way', mesh.send('office/ledger', 'book', `${system} one-way`))
  await report('durable', mesh.send('office/ledger', 'book', `${system} durable`, stored))
  await report('effects', desk.book())
  await report('cancel', desk.cancel())
}

if (process.argv[3] === 'lock') {
  await report('token', mesh.lock(`${system}/door`, ({ token }) => token))
} else {
  await serveDesk()
  await (process.argv[3] === 'options' ? tryOptions() : tryRemote())
}
process.exit()
