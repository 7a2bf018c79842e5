// What a slow reader of a watch sees.
import assert from 'node:assert/strict'
import { addAbortSignal, PassThrough } from 'node:stream'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Activity } from '../dist/activity.js'
import { toData } from '../dist/values.js'
import { watch } from '../dist/watch.js'

/** An entry whose node sends these counts, one per message, and then stays silent until the call ends. */
function counted(counts) {
  const ended = []
  const stream = async (_, signal) => ({
    message: (async function* () {
      for (const integer of counts) {
        const data = { kind: { case: 'integer', value: BigInt(integer) } }
        yield { changes: [{ value: { type: 'PNCounter', data } }], resumeToken: '' }
      }
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      ended.push(true)
      throw new Error('aborted')
    })(),
  })
  const node = { transport: { stream }, headers: {}, activity: new Activity() }
  return { entry: { mesh: { node: async () => node }, system: 'home', key: 'visits' }, ended }
}

test('a slow reader is shown the last value, and one that leaves ends the call', async () => {
  const { entry, ended } = counted(Array.from({ length: 300 }, (_, count) => count))
  const seen = []
  for await (const count of watch(entry, {})) {
    seen.push(count)
    if (count === 299) break
    await sleep(50)
  }
  assert.equal(seen.at(-1), 299)
  assert.ok(seen.length < 5, `${seen}`)
  await sleep(0)
  assert.deepEqual(ended, [true])
})

test('a signal ends a watch with an error', async () => {
  const aborter = new AbortController()
  const shown = watch(counted([7]).entry, { signal: aborter.signal })
  assert.equal((await shown.next()).value, 7)
  aborter.abort()
  await assert.rejects(shown.next(), { code: 'cancelled' })
})

test("a reader's edit of a value does not reach the next value", async () => {
  const put = (key) => ({ changes: [{ map: { keys: [{ key, newValue: toData({ cents: 500 }) }] } }] })
  const messages = new PassThrough({ objectMode: true })
  const stream = async (_, signal) => ({ message: addAbortSignal(signal, messages) })
  const node = { transport: { stream }, headers: {}, activity: new Activity() }
  const shown = watch({ mesh: { node: async () => node }, system: 'shop', key: 'prices' }, {})
  messages.write(put('tea'))
  const first = await shown.next()
  first.value.tea.cents /= 100
  messages.write(put('milk'))
  const second = await shown.next()
  await shown.return()
  assert.deepEqual(second.value, { tea: { cents: 500 }, milk: { cents: 500 } })
})

for (const [kind, change] of Object.entries({
  map: (key) => ({ map: { keys: [{ key, newValue: toData({ key }) }] } }),
  set: (key) => ({ set: { added: [toData({ key })], removed: [] } }),
})) {
  test(`the values of a watched ${kind} share their unchanged records`, async () => {
    const messages = new PassThrough({ objectMode: true })
    const stream = async (_, signal) => ({ message: addAbortSignal(signal, messages) })
    const node = { transport: { stream }, headers: {}, activity: new Activity() }
    const shown = watch({ mesh: { node: async () => node }, system: 'shop', key: 'orders' }, {})
    const values = []
    for (const key of ['tea', 'milk']) {
      messages.write({ changes: [change(key)] })
      values.push(Object.values((await shown.next()).value))
    }
    await shown.return()
    assert.deepEqual(values, [[{ key: 'tea' }], [{ key: 'tea' }, { key: 'milk' }]])
    assert.equal(values[0][0], values[1][0])
  })
}
