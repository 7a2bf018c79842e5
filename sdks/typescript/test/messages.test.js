import assert from 'node:assert/strict'
import { test } from 'node:test'
import { create, toBinary } from '@bufbuild/protobuf'
import { FieldDescriptorProto_Type, FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt'
import { actor, contract, Stateless, TestActor, validated } from 'crdtmesh'

/** Returns the schema of a release whose message has these integer fields. */
function release(...names) {
  const field = names.map((name, index) => ({
    name,
    jsonName: name,
    number: index + 1,
    type: FieldDescriptorProto_Type.INT32,
  }))
  const file = [{ name: 'bill.proto', syntax: 'proto3', messageType: [{ name: 'Bill', field }] }]
  const bytes = toBinary(FileDescriptorSetSchema, create(FileDescriptorSetSchema, { file }))
  return contract(Buffer.from(bytes).toString('base64'))('Bill')
}

async function nestedCall(Bill, pass) {
  const calls = []
  const pay = validated(Bill, (_, bill, turn) => turn.call('ledger', 'book', pass(bill, Bill)))
  const till = new TestActor('shop', actor('till', Stateless, { pay }), { onCall: (call) => calls.push(call) })
  await till.call('pay', { cents: 250 }, { operationId: 'job', metadata: { 'crdtmesh.scope': 'job' } })
  return calls[0]
}

for (const [name, pass, isSame] of [
  ['a message', (bill) => bill, true],
  ['a message within other values', (bill) => ({ bills: [bill], at: new Date(0), count: 1n }), true],
  ['a message that was read twice', (bill, Bill) => Bill.read(bill), true],
  ['an edited message', (bill) => Object.assign(bill, { cents: 300 }), false],
]) {
  test(`a new field's default ${isSame ? 'keeps' : 'changes'} the id of a call with ${name}`, async () => {
    const before = await nestedCall(release('cents'), pass)
    const after = await nestedCall(release('cents', 'tip'), pass)
    assert.match(JSON.stringify(after.argument), /"tip":0/)
    assert.equal(JSON.stringify(before.metadata) === JSON.stringify(after.metadata), isSame)
  })
}
