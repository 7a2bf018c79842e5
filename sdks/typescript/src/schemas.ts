/** JSON Schemas of actions, which a host sends with its registration, for forms and tools. */
import { create, toBinary } from '@bufbuild/protobuf'
import type { Hosted } from './actors.js'
import { type ActionSchema, ActionSchemaSchema } from './wire/crdtmesh/v1/actors_pb.js'

/** Limit on the schemas of one registration. Further actions get no schema. */
const SIZE_MAX = 512 * 1024

/** The schemas of all actions. */
export function schemasOf(actors: readonly Hosted[]): ActionSchema[] {
  const found: ActionSchema[] = []
  let size = 0
  for (const { name, handlers, options } of actors) {
    for (const [action, handler] of Object.entries(handlers)) {
      const { argument = shown(`${handler}`), answer = {}, summary = '' } = options.schemas?.[action] ?? {}
      const schema = create(ActionSchemaSchema, { actor: name, action, argument: text(argument), answer: text(answer) })
      schema.summary = summary.toWellFormed()
      schema.readsRequests = options.readsRequests?.includes(action) ?? false
      size += toBinary(ActionSchemaSchema, schema).length
      if (size > SIZE_MAX) return found
      found.push(schema)
    }
  }
  return found
}

function text(schema: object | null): string {
  return schema ? JSON.stringify(schema).toWellFormed() : ''
}

/** Matches the parameter after the state: `(state, count = 1, turn)` gives the name `count` and the default `1`. */
const PARAMETERS = /^[^(=]*\(\s*(?:[\w$]+|\{[^{}()]*\})?\s*(?:\)|,\s*([\w$]+)\s*(?:=\s*([^,()]*?)\s*)?[,)])/

/** Infers an argument's schema from its name and default in the handler's source, because types are erased. */
function shown(source: string): object | null {
  const found = source.includes('[native code]') ? null : PARAMETERS.exec(source)
  if (!found) return {}
  const [, title, initial] = found
  if (title === undefined) return null
  if (initial === undefined) return { title }
  const value = literal(initial)
  return value === null ? { title, default: null } : { title, type: typeof value, default: value }
}

function literal(source: string): string | number | boolean | null {
  const quoted = /^'([^'"\\]*)'$/.exec(source)
  try {
    const value = quoted ? quoted[1] : JSON.parse(source)
    return typeof value === 'object' ? null : value
  } catch {
    return null
  }
}
