/** Reads from a JSON Schema which fields a value declares, and their defaults. Values are not validated. */

import type { CodeNames } from './code-names.js'
import type { Dropped } from './ignored-fields.js'
import { isObject, type JsonObject, own } from './releases.js'

/** A field name, map key or list index. */
export type Step = string | number

/** Returns the fields of an object or the items of a list, and nothing for other values. */
export function partsOf(value: unknown): [Step, unknown][] {
  if (Array.isArray(value)) return [...value.entries()]
  return isObject(value) && !(value instanceof Uint8Array) ? Object.entries(value) : []
}

/** The schemas that apply to one value, after `$ref`, `allOf`, `anyOf` and `oneOf` have been followed. */
export class Shape {
  readonly #root: unknown
  readonly #value: unknown
  readonly #schemas: JsonObject[] = []
  /** The alternatives of a union of which several fit. Their fields are declared, but their defaults do not apply. */
  readonly #uncertain = new Set<unknown>()

  private constructor(root: unknown, value: unknown) {
    this.#root = root
    this.#value = value
  }

  static of(value: unknown, schema: unknown, root = schema): Shape {
    const shape = new Shape(root, value)
    shape.#add(schema, true)
    return shape
  }

  /** Returns the shape of a field or item of the value. */
  at(step: Step, part: unknown): Shape {
    const shape = new Shape(this.#root, part)
    for (const schema of this.#schemas) shape.#add(schemaAt(schema, step), !this.#uncertain.has(schema))
    return shape
  }

  /** Whether no schema describes the value. */
  get isEmpty(): boolean {
    return !this.#schemas.length
  }

  /** Whether the schema explicitly forbids further fields. */
  get isClosed(): boolean {
    return this.#schemas.some((schema) => furtherFields(schema) === false)
  }

  /** The names under `properties`. */
  get names(): string[] {
    return [...new Set(this.#schemas.flatMap((schema) => Object.keys(objectOr(schema.properties))))]
  }

  /** The value's fields that the schema neither lists nor explicitly allows. A schema that lists none allows all. */
  get undeclared(): string[] {
    if (!this.isClosed && !this.names.length) return []
    return Object.keys(objectOr(this.#value)).filter((name) => !this.#schemas.some((each) => schemaAt(each, name)))
  }

  get default(): unknown {
    return this.#schemas.find((schema) => 'default' in schema && !this.#uncertain.has(schema))?.default
  }

  #add(schema: unknown, isCertain: boolean): void {
    if (!isObject(schema) || this.#schemas.includes(schema)) return
    this.#schemas.push(schema)
    if (!isCertain) this.#uncertain.add(schema)
    if (typeof schema.$ref === 'string') {
      // A schema in another document may declare any field.
      this.#add(referenced(this.#root, schema.$ref) ?? { additionalProperties: true }, isCertain)
    }
    for (const part of listOr(schema.allOf)) this.#add(part, isCertain)
    for (const branch of [schema.then, schema.else]) this.#add(branch, false)
    for (const union of [schema.anyOf, schema.oneOf]) {
      const closest = this.#closest(listOr(union))
      for (const each of closest) this.#add(each, isCertain && closest.length === 1)
    }
  }

  /** Returns the alternatives that the value contradicts least. */
  #closest(alternatives: unknown[]): unknown[] {
    const distances = alternatives.map((each) => Shape.of(this.#value, each, this.#root).#distance())
    const least = Math.min(...distances)
    return alternatives.filter((_, index) => distances[index] === least)
  }

  /** Returns 3 for another type, 2 for another discriminator, 1 if a required field is missing, and otherwise 0. */
  #distance(): number {
    if (this.#isContradicted()) return 3
    const fields = objectOr(this.#value)
    const scalars = Object.entries(fields).filter(([, part]) => typeof part !== 'object')
    if (scalars.some(([name, part]) => this.at(name, part).#isContradicted())) return 2
    const required = this.#schemas.flatMap((schema) => listOr(schema.required).map(String))
    const isMissing = (name: string) => !Object.hasOwn(fields, name) && this.at(name, undefined).default === undefined
    return required.some(isMissing) ? 1 : 0
  }

  #isContradicted(): boolean {
    return this.#schemas.some((schema) => !allows(schema, this.#value))
  }
}

function objectOr(value: unknown): JsonObject {
  return isObject(value) ? value : {}
}

export function listOr(value: unknown): unknown[] {
  return Array.isArray(value) ? value : []
}

function furtherFields(schema: JsonObject): unknown {
  return schema.additionalProperties ?? schema.unevaluatedProperties
}

export function schemaAt(schema: JsonObject, step: Step): unknown {
  if (typeof step === 'number') {
    // Before draft 2020-12, a tuple was a list under `items`.
    if (Array.isArray(schema.items)) return schema.items[step] ?? schema.additionalItems
    return listOr(schema.prefixItems)[step] ?? schema.items
  }
  const matching = Object.entries(objectOr(schema.patternProperties)).find(([pattern]) => matches(pattern, step))
  return own(objectOr(schema.properties), step) ?? matching?.[1] ?? furtherFields(schema)
}

function matches(pattern: string, name: string): boolean {
  try {
    return new RegExp(pattern, 'u').test(name)
  } catch {
    return true // a pattern in another dialect may allow the name
  }
}

/** Whether a value agrees with a schema's `type`, `const` and `enum`. */
export function allows(schema: JsonObject, value: unknown): boolean {
  const choices = 'const' in schema ? [schema.const] : schema.enum
  if (Array.isArray(choices) && !choices.includes(typeof value === 'bigint' ? Number(value) : value)) return false
  if (schema.type === undefined) return true
  const types = [schema.type].flat()
  if (value === null) return types.includes('null')
  if (Array.isArray(value)) return types.includes('array')
  if (typeof value === 'bigint') return types.includes('integer') || types.includes('number')
  return types.includes(typeof value) || (Number.isInteger(value) && types.includes('integer'))
}

/** Returns the part of a schema that a JSON pointer, an `$id` or an `$anchor` names, or `undefined`. */
export function referenced(root: unknown, reference: string): unknown {
  if (reference !== '#' && !reference.startsWith('#/')) {
    return objectsIn(root).find((each) => each.$id === reference || `#${each.$anchor}` === reference)
  }
  let found = root
  for (const step of decodeURIComponent(reference).split('/').slice(1)) {
    found = own(Object(found), step.replaceAll('~1', '/').replaceAll('~0', '~'))
  }
  return found
}

function objectsIn(value: unknown): JsonObject[] {
  const inner = partsOf(value).flatMap(([, part]) => objectsIn(part))
  return isObject(value) ? [value, ...inner] : inner
}

/** Returns the names of the fields that a schema lists, at any depth. */
export function propertyNames(schema: unknown): ReadonlySet<string> {
  return new Set(objectsIn(schema).flatMap((each) => Object.keys(objectOr(each.properties))))
}

/** Throws a TypeError unless this is a JSON Schema that contains everything it refers to. */
export function checkSchema(schema: unknown): void {
  if (!isObject(schema) || typeof schema.parse === 'function') {
    throw new TypeError('schema: expected a JSON Schema object; convert a Zod schema with z.toJSONSchema')
  }
  for (const { $ref } of objectsIn(schema)) {
    if (typeof $ref === 'string' && referenced(schema, $ref) === undefined) {
      throw new TypeError(`schema: expected a $ref to a part of this schema, got ${JSON.stringify($ref)}`)
    }
  }
}

/** Gives each missing field its `default`, at any depth. */
export function addSchemaDefaults(value: unknown, shape: Shape): void {
  if (shape.isEmpty) return
  if (isObject(value)) {
    for (const name of shape.names.filter((each) => !Object.hasOwn(value, each))) {
      const initial = shape.at(name, undefined).default
      if (initial !== undefined) value[name] = structuredClone(initial)
    }
  }
  for (const [step, part] of partsOf(value)) addSchemaDefaults(part, shape.at(step, part))
}

/** Queued work has a field for which it must wait. */
export class UnknownField extends Error {
  constructor(readonly field: string) {
    super(`its schema has no field ${JSON.stringify(field.slice(0, 64))}`)
  }
}

/**
 * Throws if queued work has a field that its schema does not declare. A schema that was written for forms may be
 * incomplete, so the names in the actor's code count as declared, unless the schema forbids further fields.
 * The `ignored` fields are removed instead, and returned.
 */
export function refuseUnknown(
  value: unknown,
  shape: Shape,
  codeNames: CodeNames,
  ignored: readonly string[] = [],
): Dropped[] {
  if (shape.isEmpty || typeof value !== 'object' || value instanceof Uint8Array) return []
  const unknown = shape.undeclared.filter((name) => shape.isClosed || !codeNames.words.has(name))
  const awaited = unknown.find((name) => !ignored.includes(name))
  if (awaited !== undefined) throw new UnknownField(awaited)
  const dropped = partsOf(value).flatMap(([step, part]) =>
    refuseUnknown(part, shape.at(step, part), codeNames, ignored).map((each) => ({
      ...each,
      path: [step, ...each.path],
    })),
  )
  if (unknown.length && isObject(value)) {
    dropped.push({ path: [], read: value, fields: Object.fromEntries(unknown.map((name) => [name, value[name]])) })
    for (const name of unknown) delete value[name]
  }
  return dropped
}
