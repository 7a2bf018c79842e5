/** Serializes a turn's operations for the node, each at the time when the handler makes it. */
import { toBinary } from '@bufbuild/protobuf'
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire'
import { kindOf, toData, type Value } from './values.js'
import { DataSchema } from './wire/crdtmesh/v1/values_pb.js'

/**
 * Encodes one operation as a `Mutations` message. Concatenating such messages gives one message with all operations.
 * The generic encoder takes several times as long. Throws if the mesh can't hold a value.
 */
export function mutation(name: string, values: readonly Value[]): Uint8Array {
  const writer = new BinaryWriter()
  writer.tag(1, WireType.LengthDelimited).fork().tag(1, WireType.LengthDelimited).string(name)
  for (const value of values) write(writer.tag(2, WireType.LengthDelimited).fork(), value).join()
  return writer.join().finish()
}

function write(writer: BinaryWriter, value: Value): BinaryWriter {
  const kind = kindOf(value, 0)
  switch (kind.case) {
    case 'boolean':
      return writer.tag(1, WireType.Varint).bool(kind.value)
    case 'integer':
      return writer.tag(2, WireType.Varint).sint64(kind.value)
    case 'number':
      return writer.tag(3, WireType.Bit64).double(kind.value)
    case 'text':
      return writer.tag(4, WireType.LengthDelimited).string(kind.value)
  }
  return writer.raw(toBinary(DataSchema, toData(value)))
}
