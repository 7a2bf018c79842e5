// Locks: how they are renewed, and what their holders write.
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { test } from 'node:test'
import { setImmediate as next } from 'node:timers/promises'
import { MeshError } from '../dist/errors.js'
import { LockReleases } from '../dist/lock-releases.js'
import { withLock } from '../dist/locks.js'
import { setLogger } from '../dist/logging.js'
import { StateEntry } from '../dist/state.js'
import { toData } from '../dist/values.js'

test('a lock for half a year is renewed after weeks, and not without a pause', async () => {
  const warned = []
  const warn = (warning) => warned.push(warning.name)
  process.on('warning', warn) // Node.js warns about a timer that is too long, and fires it immediately
  const written = []
  const entry = {
    key: 'lock/stocktaking',
    mesh: { ask: async () => ({ found: false }) },
    compareAndSet: async (_, value) => {
      written.push(value === null ? 'given back' : 'taken')
      return { applied: true, value, version: 1 }
    },
  }
  await withLock(entry, () => next(), { ttl: 183 * 86_400 })
  process.off('warning', warn)
  assert.deepEqual(warned, [])
  assert.deepEqual(written, ['taken', 'given back'])
})

test('a lock is renewed at the next address when its node says nothing', async (t) => {
  // Only the silence uses up the lease. On the real clock, a busy machine could make it expire.
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  const renewals = new EventEmitter()
  let isSilent = false
  const asked = []
  const node = (name) => ({
    async unary(method, { value }, timeoutMs) {
      if (method.name === 'Get') return { found: false } // nobody waits
      if (isSilent && name === 'a') {
        nowMs += timeoutMs
        throw new MeshError('timeout', 'unknown', 'the node did not answer in time')
      }
      asked.push(name)
      renewals.emit('renewed')
      return { applied: true, value: value ?? toData(null), version: 7n }
    },
  })
  const [a, b] = [node('a'), node('b')]
  const timeoutOf = ({ timeout }) => timeout * 1_000
  const ask = (method, request, options) => a.unary(method, request, timeoutOf(options))
  const mesh = { timeoutOf, ask, after: (at) => (at === b ? a : b) }
  await withLock(
    new StateEntry(mesh, 'shop', 'lock/stocktaking'),
    async ({ signal }) => {
      isSilent = true
      await once(renewals, 'renewed', { signal })
      await once(renewals, 'renewed', { signal })
    },
    { ttl: 1 },
  )
  assert.equal(asked[0], 'a')
  assert.deepEqual([...new Set(asked.slice(1))], ['b'])
})

for (const { node, costMs, freed, totalMs } of [
  { node: 'busy', costMs: 10, freed: 1_000, totalMs: 10_000 },
  { node: 'silent', costMs: 60_000, freed: 0, totalMs: 2_000 },
]) {
  test(`releases at a ${node} node end only after two seconds without a success`, async (t) => {
    let nowMs = 0
    let released = 0
    t.mock.method(performance, 'now', () => nowMs)
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const warn = t.mock.fn()
    setLogger({ warn })
    t.after(() => setLogger())
    const entry = {
      key: 'lock/device',
      mesh: { ask: async () => ({ found: false }) },
      async compareAndSet(_, value, { signal }) {
        if (value !== null) return { applied: true, value, version: 1 }
        await next()
        for (let ms = 0; ms < costMs && !signal.aborted; ms += 10) {
          nowMs += 10
          t.mock.timers.tick(10)
        }
        if (signal.aborted) throw new MeshError('cancelled', 'unknown', 'the caller stopped waiting')
        released++
      },
    }
    await Promise.all(Array.from({ length: 1_000 }, () => withLock(entry, () => {}, { ttl: 600 })))
    assert.equal(released, freed)
    assert.equal(nowMs, totalMs)
    assert.equal(warn.mock.callCount(), 1_000 - freed)
  })
}

test('a release that is queued behind many acquisitions succeeds', async (t) => {
  let nowMs = 0
  let released = 0
  let queue = Promise.resolve()
  t.mock.method(performance, 'now', () => nowMs)
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const entry = {
    key: 'lock/device',
    mesh: { ask: async () => ({ found: false }) },
    async compareAndSet(_, value, { timeout, signal }) {
      const lateAt = nowMs + timeout * 1_000
      queue = queue.then(async () => {
        await next()
        nowMs += 100
        t.mock.timers.tick(100)
      })
      await queue
      if (nowMs > lateAt || signal?.aborted) throw new MeshError('timeout', 'unknown', 'no answer in time')
      if (value === null) released++
      return { applied: true, value, version: 1 }
    },
  }
  await Promise.all(Array.from({ length: 200 }, () => withLock(entry, () => {}, { ttl: 600 })))
  assert.equal(released, 200)
})

test('only answers to earlier calls extend a release', async (t) => {
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const releaseBeside = (askedAt) => {
    const releases = new LockReleases()
    return releases.run(async (signal) => {
      for (let seconds = 0; seconds < 10; seconds++) {
        nowMs += 1_000
        t.mock.timers.tick(1_000)
        releases.recordAnswer(askedAt)
      }
      signal.throwIfAborted()
    })
  }
  await releaseBeside(nowMs)
  await assert.rejects(releaseBeside(nowMs + 1), /nobody answered/)
})
