// Durable work is sent with its consistency level.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { connect } from 'crdtmesh'

const uses = {
  send: (mesh, write) => mesh.send('home/work', 'do', 1, { write }),
  submit: (mesh, write) => mesh.submit('home/work', 'do', 1, { write }),
  publish: (mesh, write) => mesh.publish('home/news', 1, { write }),
}

function recordingMesh(context, requests) {
  const mesh = connect({ addresses: 'unix:/nonexistent/crdtmesh.sock' })
  context.after(() => mesh.close())
  const unary = async (_method, request) => {
    requests.push(request)
    return {}
  }
  mesh.node = async () => ({ unary })
  return mesh
}

for (const [name, use] of Object.entries(uses)) {
  test(`${name} with a level makes the work durable at that level`, async (context) => {
    const requests = []
    await use(recordingMesh(context, requests), 'majority')
    const [request] = requests
    assert.equal(request.write ?? request.metadata['crdtmesh.store'], 'majority')
    assert.ok(request.keep ?? request.scheduledTo)
  })
}

test('existing is sent as metadata', async (context) => {
  const requests = []
  const mesh = recordingMesh(context, requests)
  await mesh.send('shop/42', 'show', undefined, { existing: true })
  assert.equal(requests[0].metadata['crdtmesh.existing'], 'true')
})
