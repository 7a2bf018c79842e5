import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'

test('interfaces compile as the values of a CRDT, and classes with methods do not', () => {
  const options = ['--ignoreConfig', '--strict', '--noEmit', '--skipLibCheck', '--module', 'nodenext']
  const { status, stdout } = spawnSync('node', ['node_modules/typescript/bin/tsc', ...options, 'test/record-types.ts'])
  assert.equal(status, 0, String(stdout))
})
