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
  /** The shapes that are the same for every value, by their schemas, so that the records of a list share one. */
  readonly #shared: Map<unknown, Shape>
  readonly #schemas: JsonObject[] = []
  /** The alternatives of a union of which several fit. Their fields are declared, but their defaults do not apply. */
  readonly #uncertain = new Set<unknown>()
  #hasUnion = false
  #names: readonly string[] | undefined

  private constructor(root: unknown, shared: Map<unknown, Shape>) {
    this.#root = root
    this.#shared = shared
  }

  static of(value: unknown, schema: unknown): Shape {
    return new Shape(schema, new Map()).#shapeOf(value, schema)
  }

  /** Returns the shape of a field or item of the value. */
  at(step: Step, part: unknown): Shape {
    const describing = this.#schemas.filter((schema) => isObject(schemaAt(schema, step)))
    const only = describing.length === 1 && describing[0]
    if (only && !this.#uncertain.has(only)) return this.#shapeOf(part, schemaAt(only, step))
    const shape = new Shape(this.#root, this.#shared)
    for (const schema of describing) shape.#add(part, schemaAt(schema, step), !this.#uncertain.has(schema))
    return shape
  }

  #shapeOf(value: unknown, schema: unknown): Shape {
    const known = this.#shared.get(schema)
    if (known) return known
    const shape = new Shape(this.#root, this.#shared)
    shape.#add(value, schema, true)
    if (!shape.#hasUnion) this.#shared.set(schema, shape)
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
  get names(): readonly string[] {
    this.#names ??= [...new Set(this.#schemas.flatMap((schema) => Object.keys(objectOr(schema.properties))))]
    return this.#names
  }

  /** The value's fields that the schema neither lists nor explicitly allows. A schema that lists none allows all. */
  undeclaredIn(value: unknown): string[] {
    if (!this.names.length && !this.isClosed) return []
    return Object.keys(objectOr(value)).filter((name) => !this.#schemas.some((each) => schemaAt(each, name)))
  }

  get default(): unknown {
    return this.#schemas.find((schema) => 'default' in schema && !this.#uncertain.has(schema))?.default
  }

  #add(value: unknown, schema: unknown, isCertain: boolean): void {
    if (!isObject(schema) || this.#schemas.includes(schema)) return
    this.#schemas.push(schema)
    if (!isCertain) this.#uncertain.add(schema)
    if (typeof schema.$ref === 'string') {
      // A schema in another document may declare any field.
      this.#add(value, referenced(this.#root, schema.$ref) ?? { additionalProperties: true }, isCertain)
    }
    for (const part of listOr(schema.allOf)) this.#add(value, part, isCertain)
    for (const branch of [schema.then, schema.else]) this.#add(value, branch, false)
    for (const union of [schema.anyOf, schema.oneOf].filter(Array.isArray)) {
      this.#hasUnion = true
      const closest = this.#closest(value, union)
      for (const each of closest) this.#add(value, each, isCertain && closest.length === 1)
    }
  }

  /** Returns the alternatives that the value contradicts least. */
  #closest(value: unknown, alternatives: unknown[]): unknown[] {
    const distances = alternatives.map((each) => this.#shapeOf(value, each).#distance(value))
    const least = Math.min(...distances)
    return alternatives.filter((_, index) => distances[index] === least)
  }

  /** Returns 3 for another type, 2 for another discriminator, 1 if a required field is missing, and otherwise 0. */
  #distance(value: unknown): number {
    if (this.#isContradicted(value)) return 3
    const fields = objectOr(value)
    const scalars = Object.entries(fields).filter(([, part]) => typeof part !== 'object')
    if (scalars.some(([name, part]) => this.at(name, part).#isContradicted(part))) return 2
    const required = this.#schemas.flatMap((schema) => listOr(schema.required).map(String))
    const isMissing = (name: string) => !Object.hasOwn(fields, name) && this.at(name, undefined).default === undefined
    return required.some(isMissing) ? 1 : 0
  }

  #isContradicted(value: unknown): boolean {
    return this.#schemas.some((schema) => !allows(schema, value))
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
  const listed = own(objectOr(schema.properties), step)
  if (listed !== undefined) return listed
  const matching = Object.entries(objectOr(schema.patternProperties)).find(([pattern]) => matches(pattern, step))
  return matching?.[1] ?? furtherFields(schema)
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
    throw new TypeError('schema: expected a JSON Schema object or a Standard Schema')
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
  for (const [step, part] of containersIn(value)) addSchemaDefaults(part, shape.at(step, part))
}

/** Whether a value has a field that its schema does not declare, at any depth. */
export function hasUndeclared(value: unknown, shape: Shape): boolean {
  if (shape.isEmpty) return false
  if (shape.undeclaredIn(value).length) return true
  return containersIn(value).some(([step, part]) => hasUndeclared(part, shape.at(step, part)))
}

/** Like `partsOf`, but only the objects and lists. Each turn walks its state, so this allocates nothing for scalars. */
function containersIn(value: unknown): [Step, unknown][] {
  const found: [Step, unknown][] = []
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) return found
  for (const step of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const part = (value as JsonObject)[step]
    if (typeof part === 'object' && part !== null) found.push([step, part])
  }
  return found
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
  const unknown = shape.undeclaredIn(value).filter((name) => shape.isClosed || !codeNames.words.has(name))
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

/** Returns the JSON Schema of a Standard Schema. Any other value is returned as it is. */
export function asJsonSchema(schema: object): object {
  const standard = (schema as { '~standard'?: { jsonSchema?: { input: (options: object) => object } } })['~standard']
  // Zod also marks the result of its `toJSONSchema`, by a hidden property of a plain object.
  const isConverted = Object.hasOwn(schema, '$schema')
  if (standard === undefined || isConverted) return schema
  if (standard.jsonSchema === undefined) {
    throw new TypeError("schema: this validator provides no JSON Schema; convert it with its library's function")
  }
  return standard.jsonSchema.input({ target: 'draft-2020-12' })
}
