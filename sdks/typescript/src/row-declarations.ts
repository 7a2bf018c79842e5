/** What a table declares about its fields. The cluster stores it, so that SQL compares them by value. */

/** How readers compare a field's text: as a number, as an ISO 8601 time, or as text. */
export type FieldFormat = 'decimal' | 'time' | 'text'

const KEYWORDS: Readonly<Record<FieldFormat, string>> = { decimal: 'decimal', time: 'date-time', text: 'text' }

const PATH = /^[^.[]+(?:\[\]|\.[^.[]+){1,32}$/
const CONTAINERS = new Map<string, 'items' | 'additionalProperties'>([
  ['[]', 'items'],
  ['.*', 'additionalProperties'],
])

/** The part of a JSON Schema that says where a value has decimals and times. */
export interface Formats {
  format?: string
  properties?: Record<string, Formats>
  items?: Formats
  additionalProperties?: Formats
}

/** Splits a path into its field and its steps: `.name` for a member, `[]` for items, and `.*` for a map's values. */
export function stepsOf(path: string): string[] {
  return PATH.test(path) ? path.split(/(?=[.[])/) : [path]
}

/** Adds a format at the end of some steps. Throws for an unknown format. */
export function addFormat(formats: Formats, steps: readonly string[], path: string, format: FieldFormat): void {
  if (!Object.hasOwn(KEYWORDS, format)) {
    throw new TypeError(`formats: expected decimal, time or text for ${path}, got ${String(format).slice(0, 64)}`)
  }
  let part = formats
  for (const step of steps) {
    const keyword = CONTAINERS.get(step)
    if (keyword) {
      part = part[keyword] ??= {}
    } else {
      part.properties ??= Object.create(null) as Record<string, Formats> // a member may be named `constructor`
      part = part.properties[step.slice(1)] ??= {}
    }
  }
  part.format = KEYWORDS[format]
}

/** Returns a field's JSON Schema as text; `undefined` if there is nothing to declare. */
export function schemaOf(formats: Formats | undefined, initial: unknown): string | undefined {
  const text = JSON.stringify({ ...formats, default: isJson(initial) ? initial : undefined })
  return text === '{}' ? undefined : text
}

function isJson(value: unknown): boolean {
  if (typeof value === 'number' || value instanceof Number) return Number.isFinite(Number(value))
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  return value === null || (!(value instanceof Uint8Array) && Object.values(value).every(isJson))
}
