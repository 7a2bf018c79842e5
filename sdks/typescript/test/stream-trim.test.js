import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RecordStream } from '../dist/record-streams.js'

test('a trim with `after` fails at a node that would ignore that time', async () => {
  const mesh = {
    async ask(method) {
      if (method.name !== 'Trim') throw new Error('unimplemented')
      return { removed: 1n }
    },
  }
  const soil = new RecordStream(mesh, 'farm', 'soil', {})
  await assert.rejects(soil.trim({ after: new Date() }), /unimplemented/)
  assert.equal(await soil.trim({ before: new Date() }), 1)
})
