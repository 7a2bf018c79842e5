import assert from 'node:assert/strict'
import { once } from 'node:events'
import { copyFile, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'

test('a bundled SDK makes its calls without a thread, and does not start a worker.js of the program', async (t) => {
  const folder = await mkdtemp(join(tmpdir(), 'bundle-'))
  t.after(() => rm(folder, { recursive: true }))
  await copyFile(new URL('../dist/threaded.js', import.meta.url), join(folder, 'bundle.mjs'))
  await symlink(new URL('../dist/errors.js', import.meta.url), join(folder, 'errors.js'))
  await symlink(new URL('../dist/logging.js', import.meta.url), join(folder, 'logging.js'))
  await symlink(new URL('../node_modules', import.meta.url), join(folder, 'node_modules'))
  await writeFile(join(folder, 'worker.js'), 'throw new Error("the program was started")')
  const { threadedCall } = await import(pathToFileURL(join(folder, 'bundle.mjs')))

  const warned = once(process, 'warning')
  const connection = { transport: { stream: async () => ({ message: ['reply'] }) } }
  assert.equal((await threadedCall(connection).next()).value, 'reply')
  assert.match((await warned)[0].message, /no worker thread.*Cannot find module/)
})
