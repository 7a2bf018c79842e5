import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { setLogger } from 'crdtmesh'
import { credentialsFor, defaultAddress } from '../dist/environment.js'

test('the endpoint of the environment is used only on request', () => {
  const warnings = []
  setLogger({ warn: (_, message) => warnings.push(message) })
  process.env = { CRDTMESH_ENDPOINT: '"127.0.0.1:7" # the node\r' }
  assert.equal(defaultAddress(true), '127.0.0.1:7')
  assert.deepEqual(warnings, [])
  assert.equal(defaultAddress(), '127.0.0.1:9980')
  assert.match(warnings[0], /CRDTMESH_ENDPOINT is 127.0.0.1:7/)
})

test('the token of the environment is used only with TLS or on loopback, and without an explicit token', (t) => {
  const token = `crdtmesh-token-1.${'a'.repeat(43)}`
  const folder = mkdtempSync(join(tmpdir(), 'token-'))
  t.after(() => rmSync(folder, { recursive: true }))
  writeFileSync(join(folder, 'token'), `\ufeff${JSON.stringify({ token })}\r\n`, 'utf16le')
  process.env = { CRDTMESH_TOKEN_FILE: join(folder, 'token') }
  assert.deepEqual(credentialsFor('tls:127.0.0.1:7', {}), { token })
  assert.deepEqual(credentialsFor('tls:127.0.0.1:7', { token: 'own' }), { token: 'own' })
  for (const near of ['127.0.0.1:7', '[::1]:7', 'localhost:7']) assert.deepEqual(credentialsFor(near, {}), { token })
  for (const far of ['192.0.2.1:7', '127.example.com:7']) assert.deepEqual(credentialsFor(far, {}), {})
})

test('unusable credentials are refused with the name of their variable', () => {
  for (const name of ['CRDTMESH_AUTHORITY', 'CRDTMESH_TOKEN_FILE', 'CRDTMESH_CLIENT_CERTIFICATE']) {
    for (const file of ['package.json', 'absent']) {
      process.env = { [name]: file }
      assert.throws(() => credentialsFor('tls:127.0.0.1:7', {}), { code: 'not_connected', message: new RegExp(name) })
    }
  }
})

test('an unusable authority only warns a program with its own token', () => {
  const warnings = []
  setLogger({ warn: (_, message) => warnings.push(message) })
  process.env = { CRDTMESH_AUTHORITY: 'absent' }
  assert.deepEqual(credentialsFor('tls:127.0.0.1:7', { token: 'own' }), { token: 'own' })
  assert.match(warnings[0], /CRDTMESH_AUTHORITY/)
})
