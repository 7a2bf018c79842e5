import assert from 'node:assert/strict'
import { test } from 'node:test'
import { transformSplitEnvelope } from '@connectrpc/connect/protocol'
import { statusError } from '../dist/errors.js'

test('a truncated response is a lost connection with an unknown outcome', async () => {
  async function* response() {
    yield Uint8Array.of(0, 0, 0, 0, 9, 1)
  }
  const error = await transformSplitEnvelope(100)(response()).next().catch(statusError)
  assert.deepEqual([error.code, error.outcome], ['connection_lost', 'unknown'])
})
