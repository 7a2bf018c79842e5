// A copy of a state does what the Python library does.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { fromBinary, fromJson } from '@bufbuild/protobuf'
import { EWFlag, GCounter, LWWMap, LWWRegister, ORSet, PNCounter, PNCounterMap } from 'crdtmesh'
import { fromData, identity, plainCopyOf } from '../dist/values.js'
import { ChangedPartsSchema } from '../dist/wire/crdtmesh/v1/actors_pb.js'
import { DataSchema, MutationsSchema } from '../dist/wire/crdtmesh/v1/values_pb.js'

const states = { EWFlag, GCounter, LWWMap, LWWRegister, ORSet, PNCounter, PNCounterMap }
const vectors = JSON.parse(readFileSync(new URL('../../conformance/types.json', import.meta.url), 'utf8'))

const read = (data) => fromData(fromJson(DataSchema, data))
const show = (operations) => operations.map(([name, ...values]) => [name, ...values.map(identity)])
const decode = (operations) => operations.map((each) => [each.name, ...each.arguments.map(read)])
const told = ({ done }) =>
  fromBinary(MutationsSchema, Buffer.concat(done)).operations.map((each) => [
    each.name,
    ...each.arguments.map(fromData),
  ])
/** Elements of a set come in any order. */
const reading = (value) => (Array.isArray(value) ? value.map(identity).sort() : identity(value))

function turn(state, step) {
  try {
    for (const [name, ...values] of decode(step.turn)) state[name](...values)
  } catch (error) {
    assert.ok(step.refused, error)
    state.rollBack()
    return
  }
  assert.ok(!step.refused, 'expected a refusal')
  if (step.fails) {
    state.rollBack()
  } else {
    assert.deepEqual(show(told(state)), show(decode(step.mutations)))
    state.commit()
  }
}

for (const { name, type, steps } of vectors) {
  test(`${type} ${name}`, () => {
    const state = new states[type]()
    for (const step of steps) {
      if (step.state) state.load(read(step.state))
      else if (step.change) state.change(step.change.added.map(read), step.change.removed.map(read))
      else if (step.parts) state.changeKeys(fromJson(ChangedPartsSchema, step.parts))
      else turn(state, step)
      const expected = type === 'ORSet' ? read(step.reads) : plainCopyOf(read(step.reads)) // only sets give a Float
      assert.deepEqual(reading(typeof state.exact === 'bigint' ? state.exact : state.value), reading(expected))
    }
  })
}
