// Durable work is sent with its consistency level, and the node must confirm the level.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'crdtmesh'

const uses = {
  send: (mesh, write) => mesh.send('home/work', 'do', 1, { write }),
  submit: (mesh, write) => mesh.submit('home/work', 'do', 1, { write }),
  publish: (mesh, write) => mesh.publish('home/news', 1, { write }),
}

function meshThatConfirms(context, level, requests = []) {
  const mesh = connect({ addresses: 'unix:/nonexistent/crdtmesh.sock' })
  context.after(() => mesh.close())
  const unary = async (_method, request) => {
    requests.push(request)
    return { write: level, status: { message: level } }
  }
  mesh.node = async () => ({ unary })
  return mesh
}

for (const [name, use] of Object.entries(uses)) {
  test(`${name} with a level makes the work durable at that level`, async (context) => {
    const requests = []
    await use(meshThatConfirms(context, 'majority', requests), 'majority')
    const [request] = requests
    assert.equal(request.write ?? request.metadata['crdtmesh.store'], 'majority')
    assert.ok(request.keep ?? request.scheduledTo)
  })

  test(`${name} names the version that it needs if the node ignores the level`, async (context) => {
    const mesh = meshThatConfirms(context, '')
    await use(mesh, 'local')
    await assert.rejects(use(mesh, 'majority'), { outcome: 'unknown', message: /version 0\.3\.0/ })
  })
}

test('existing is sent only to a node that supports it', async (context) => {
  const requests = []
  const mesh = meshThatConfirms(context, '', requests)
  await mesh.send('shop/42', 'show', undefined, { existing: true })
  assert.equal(requests[0].metadata['crdtmesh.existing'], 'true')
  mesh.node = async () => ({ isOlder: true })
  await assert.rejects(mesh.actor('shop/42', { existing: true }).show(), { message: /version 0\.3\.0/ })
})
