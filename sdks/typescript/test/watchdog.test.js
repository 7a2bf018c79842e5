import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'

/** Runs a program whose watchdog has a short limit. */
function run(source, ...flags) {
  const program = `
    import { writeSync } from 'node:fs'
    import { Watchdog } from '${new URL('../dist/watchdog.js', import.meta.url)}'
    const block = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
    const watchdog = new Watchdog(120)
    const stop = watchdog.start()
    ${source}`
  return spawnSync(process.execPath, [...flags, '--input-type=module', '-e', program], { encoding: 'utf8' })
}

for (const [name, deadline] of Object.entries({ 'a long deadline': 200_000, 'a job': Infinity })) {
  test(`a blocked process ends only after the turn with ${name}`, () => {
    const { stdout, stderr, signal } = run(`
      const end = watchdog.allow(${deadline})
      watchdog.allow(${deadline})()
      watchdog.allow(performance.now() + 50)
      block(600)
      writeSync(1, 'finished')
      end()
      block(100_000)`)
    assert.equal(stdout, 'finished')
    assert.match(stderr, /has been blocked/)
    assert.equal(signal, 'SIGKILL')
  })
}

test('a process may block under a debugger, and after its hosts have ended', () => {
  assert.equal(run('block(600)', '--inspect=127.0.0.1:0').status, 0)
  assert.equal(run('stop(); block(600)').status, 0)
})
