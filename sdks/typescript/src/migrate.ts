/** Declares the format of an opaque state, and deletes removed fields from it, for `crdtmesh actors migrate`. */
import { type Fields, isObject, own } from './releases.js'
import { partsOf, type Shape } from './shapes.js'

/** The argument of the action `crdtmesh.migrate`. */
export interface Migration {
  drop: string[]
  dry_run: boolean
}

/** A part of a state, with what the releases declare about it. `ours` is undefined if the initial state lacks it. */
export interface DeclaredPart {
  value: unknown
  shape: Shape
  ours: Fields | undefined
  all: Fields | undefined
  path: string[]
}

/** Returns the format that tells the node and SQL which states are outdated. */
export function formatOf(url: string, initial: Fields, schema: object = {}): string {
  const { allOf = [] } = schema as { allOf?: unknown[] }
  return JSON.stringify({ url, schema: { ...schema, allOf: [...allOf, requiring(initial)] } }).toWellFormed()
}

function requiring(fields: Fields): object {
  const properties = Object.entries(fields).map(([name, inner]) => [name, requiring(inner)])
  return { properties: Object.fromEntries(properties), required: Object.keys(fields) }
}

/**
 * Deletes the selected fields that this release does not declare, also from `all`. Returns their paths.
 *
 * @param isProperty Whether the handlers use a key as a property, which counts where nothing else is declared.
 */
export function dropFields(part: DeclaredPart, drop: string[], isProperty: (key: string) => boolean): string[] {
  const { value, shape, ours, all, path } = part
  return partsOf(value).flatMap(([step, inner]) => {
    const name = `${step}`
    const isMap = !shape.names.length && (ours ? !Object.keys(ours).length && path.length > 0 : !shape.isEmpty)
    const isField = isObject(value) && !isMap
    const innerPath = isField ? [...path, name] : path
    if (isField && drop.some((text) => selects(fieldSteps(text), innerPath))) {
      const isDeclared = shape.names.includes(name) || (ours && Object.hasOwn(ours, name))
      const wasDeclared = shape.names.length > 0 || (all && Object.hasOwn(all, name))
      if (!isDeclared && (wasDeclared || !isProperty(name))) {
        delete value[name]
        delete all?.[name]
        return [innerPath.join('.')]
      }
    }
    const declared = { shape: shape.at(step, inner), ours: ours && own(ours, name), all: all && own(all, name) }
    return dropFields({ value: inner, path: innerPath, ...declared }, drop, isProperty)
  })
}

/** Splits a path such as `lines[0].note` into its names. */
function fieldSteps(text: string): string[] {
  const steps = text.replaceAll(/\[[^[\]]*\]/g, '').split('.')
  return steps.map((step) => step.trim()).filter(Boolean)
}

/** Whether `path` ends with the last step, and passes through the other steps in their order. */
function selects(steps: string[], path: string[]): boolean {
  const left = steps.slice(0, -1)
  for (const name of path.slice(0, -1)) {
    if (left[0] === name) left.shift()
  }
  return steps.at(-1) === path.at(-1) && !left.length
}
