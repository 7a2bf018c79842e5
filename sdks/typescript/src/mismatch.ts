/**
 * Finds where an argument contradicts its JSON Schema. This is no full validator: it checks types, choices, fields and
 * bounds, and ignores other keywords, so that it never reports a valid argument.
 */
import { isObject, type JsonObject } from './releases.js'
import { allows, listOr, partsOf, referenced, type Step, schemaAt } from './shapes.js'

export interface Mismatch {
  path: Step[]
  /** What the schema expects. It never contains the value. */
  expected: string
}

/** Returns what a schema's own keywords expect of a value that contradicts them. */
type Check = (value: unknown, schema: JsonObject) => string | undefined

/** Formats a path within an argument: `argument.lines[0].count`. */
export function pathText(path: readonly PropertyKey[]): string {
  return `argument${path.map((step) => (typeof step === 'number' ? `[${step}]` : `.${String(step)}`)).join('')}`
}

/** Returns the first mismatch of any kind. */
export function mismatchOf(argument: unknown, schema: object): Mismatch | undefined {
  return find(argument, schema, (value, part) => checkType(value, part) ?? checkBounds(value, part))
}

/** Whether an argument has other types or fields than its schema, which suggests that another release has sent it. */
export function hasOtherType(argument: unknown, schema: object): boolean {
  return argument === undefined || find(argument, schema, checkType) !== undefined
}

function find(argument: unknown, root: object, check: Check): Mismatch | undefined {
  function visit(value: unknown, schema: unknown): Mismatch | undefined {
    if (schema === false) return { path: [], expected: 'no such field' }
    if (!isObject(schema)) return undefined
    const expected = check(value, schema)
    if (expected) return { path: [], expected }
    for (const union of [listOr(schema.anyOf), listOr(schema.oneOf)]) {
      const fitsNone = union.length > 0 && union.every((each) => visit(value, each))
      if (fitsNone) return { path: [], expected: 'one of the alternatives' }
    }
    const target = typeof schema.$ref === 'string' ? referenced(root, schema.$ref) : undefined
    for (const each of [target, ...listOr(schema.allOf)]) {
      const found = visit(value, each)
      if (found) return found
    }
    const own = { ...schema, unevaluatedProperties: undefined } // another subschema may declare such a field
    for (const [step, part] of partsOf(value)) {
      const found = visit(part, schemaAt(own, step))
      if (found) return { ...found, path: [step, ...found.path] }
    }
    return undefined
  }

  try {
    // An absent argument may have a default in the handler, and bytes are not JSON.
    return argument === undefined || argument instanceof Uint8Array ? undefined : visit(argument, root)
  } catch {
    return undefined // a malformed or endless $ref must not fail the turn
  }
}

function checkType(value: unknown, schema: JsonObject): string | undefined {
  if (!allows({ type: schema.type }, value)) return [schema.type].flat().join(' or ')
  if (typeof value !== 'object' && !allows(schema, value)) return 'one of the listed values'
  const missing = isObject(value) && listOr(schema.required).find((name) => !Object.hasOwn(value, String(name)))
  return missing ? `the field ${missing}` : undefined
}

function checkBounds(value: unknown, schema: JsonObject): string | undefined {
  if (Array.isArray(value)) return checkRange(value.length, schema.minItems, schema.maxItems, ' items')
  if (typeof value === 'string' && ('minLength' in schema || 'maxLength' in schema)) {
    return checkRange([...value].length, schema.minLength, schema.maxLength, ' characters')
  }
  if (typeof value !== 'number' && typeof value !== 'bigint') return undefined
  const { exclusiveMinimum, exclusiveMaximum } = schema
  if (typeof exclusiveMinimum === 'number' && value <= exclusiveMinimum) return `more than ${exclusiveMinimum}`
  if (typeof exclusiveMaximum === 'number' && value >= exclusiveMaximum) return `less than ${exclusiveMaximum}`
  return checkRange(value, schema.minimum, schema.maximum, '')
}

function checkRange(size: number | bigint, least: unknown, most: unknown, unit: string): string | undefined {
  if (typeof least === 'number' && size < least) return `at least ${least}${unit}`
  return typeof most === 'number' && size > most ? `at most ${most}${unit}` : undefined
}
