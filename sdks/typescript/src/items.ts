/** Applies the JSON Schema of a state: adds defaults, and preserves the unknown fields of items of lists and maps. */
import { isObject, type JsonObject, own, Unreadable } from './releases.js'

/** An object within a list or map whose schema has `properties`. */
interface Item {
  /** The object that handlers see. */
  value: unknown
  /** A copy of it, as it is stored. */
  json: JsonObject
  /** The names of its declared fields, which stand for its type. */
  names: string[]
  /** The way to it from the item that contains it. Numbers are list indexes. */
  path: Step[]
  children: Item[]
  /** The same item on the other side of the turn. */
  match?: Item
}

type Step = string | number

/** Returns a fact by which an item can be recognised, or `undefined` if it has none. */
type Evidence = (item: Item) => unknown

function propertiesOf(schema: JsonObject): JsonObject {
  return isObject(schema.properties) ? schema.properties : {}
}

function partsOf(value: unknown, schema: JsonObject): { step: Step; part: unknown; schema: unknown }[] {
  if (Array.isArray(value)) return value.map((part, step) => ({ step, part, schema: schema.items }))
  return Object.entries(isObject(value) ? value : {}).map(([step, part]) => ({
    step,
    part,
    schema: own(propertiesOf(schema), step) ?? schema.additionalProperties,
  }))
}

/** Gives each missing field its `default`, at any depth. */
export function addSchemaDefaults(value: unknown, schema: unknown): void {
  if (!isObject(schema)) return
  for (const [name, field] of Object.entries(propertiesOf(schema))) {
    const isMissing = isObject(value) && !Object.hasOwn(value, name)
    if (isMissing && isObject(field) && 'default' in field) value[name] = structuredClone(field.default)
  }
  for (const each of partsOf(value, schema)) addSchemaDefaults(each.part, each.schema)
}

/**
 * Remembers the unknown fields of a state's items. Returns a function that copies the new state and puts them back into
 * rebuilt items, or `undefined` if there are none. That function throws `Unreadable` if their place is unclear.
 */
export function unknownItemFields(before: unknown, schema: object): ((after: unknown) => unknown) | undefined {
  const olds = itemsIn(before, jsonCopy(before), schema)
  if (!olds.some((old) => allUnknown(old).length)) return undefined
  return (after) => {
    const json = jsonCopy(after)
    const news = itemsIn(after, json, schema)
    matchAll(olds, news)
    checkRemovals(leftovers(olds), leftovers(news))
    for (const item of flattened(news)) {
      const old = item.match
      const isRebuilt = old && old.value !== item.value && !unknownOf(item).length
      if (isRebuilt) for (const name of unknownOf(old)) item.json[name] = old.json[name]
    }
    return json
  }
}

function jsonCopy(value: unknown): unknown {
  return value === undefined ? value : JSON.parse(JSON.stringify(value))
}

/** Returns the outermost items of a value. The initial state declares the objects outside of lists and maps. */
function itemsIn(value: unknown, json: unknown, schema: unknown, path: Step[] = [], isInCollection = false): Item[] {
  if (!isObject(schema)) return []
  const names = Object.keys(propertiesOf(schema))
  const isItem = isInCollection && isObject(json) && names.length > 0
  const children = partsOf(json, schema).flatMap(({ step, part, schema }) => {
    const isEntry = !names.includes(`${step}`)
    return itemsIn(
      (value as JsonObject)?.[step],
      part,
      schema,
      isItem ? [step] : [...path, step],
      isInCollection || isEntry,
    )
  })
  return isItem ? [{ value, json, names, path, children }] : children
}

function flattened(items: Item[]): Item[] {
  return items.flatMap((item) => [item, ...flattened(item.children)])
}

/** Returns the outermost items without a match. */
function leftovers(items: Item[]): Item[] {
  return items.flatMap((item) => (item.match ? leftovers(item.children) : [item]))
}

function unknownOf({ json, names }: Item): string[] {
  return Object.keys(json).filter((name) => !names.includes(name))
}

function allUnknown(item: Item): string[] {
  return flattened([item]).flatMap(unknownOf)
}

function scalarsOf({ json, names }: Item): [string, unknown][] {
  return names.filter((name) => typeof json[name] !== 'object').map((name) => [name, json[name]])
}

const idOf: Evidence = ({ json, names }) => (names.includes('id') ? (json.id ?? undefined) : undefined)
const keyOf: Evidence = (item) => idOf(item) ?? scalarsOf(item).find(([, value]) => typeof value === 'string') ?? null
const placeOf: Evidence = (item) => (item.path.some(Number.isInteger) ? undefined : [item.path, idOf(item)])

/** Limits evidence to the items of one list. */
function inList(evidence: Evidence): Evidence {
  return (item) => [item.path.filter((step) => typeof step === 'string'), evidence(item)]
}

/** Matches items by identity, then within their parents, and then wherever they have moved. */
function matchAll(olds: Item[], news: Item[]): void {
  const objects = new Map(flattened(olds).map((old) => [old.value, old]))
  const items = flattened(news)
  for (const item of items) {
    const old = objects.get(item.value)
    if (old) [old.match, item.match] = [item, old]
  }
  for (const item of items) if (item.match) matchSiblings(item.match.children, item.children)
  matchSiblings(olds, news)
  for (const evidence of [idOf, scalarsOf]) {
    matchBy(evidence, leftovers(olds), items)
    matchBy(evidence, flattened(olds), leftovers(news))
  }
}

function pair(old: Item, item: Item): void {
  old.match = item
  item.match = old
  matchSiblings(old.children, item.children)
}

function matchSiblings(olds: Item[], news: Item[]): void {
  for (const evidence of [placeOf, inList(scalarsOf), inList(keyOf)]) matchBy(evidence, olds, news)
}

/** Pairs the items that share a fact with exactly one item on the other side. */
function matchBy(evidence: Evidence, olds: Item[], news: Item[]): void {
  const candidates = uniqueBy(evidence, olds)
  for (const [fact, item] of uniqueBy(evidence, news)) {
    const old = candidates.get(fact)
    if (old && item && !old.match && !item.match) pair(old, item)
  }
}

/** Indexes the unmatched items by type and fact. A fact that several items share maps to `undefined`. */
function uniqueBy(evidence: Evidence, items: Item[]): Map<string, Item | undefined> {
  const found = new Map<string, Item | undefined>()
  for (const item of items.filter((each) => !each.match && evidence(each) !== undefined)) {
    const fact = JSON.stringify([item.names, evidence(item)])
    found.set(fact, found.has(fact) ? undefined : item)
  }
  return found
}

/** Throws if an item seems removed, while a new item that lacks its unknown fields may be an edited copy of it. */
function checkRemovals(removed: Item[], added: Item[]): void {
  const traits = new Set(added.filter((item) => !isWholeCopy(item)).flatMap(traitsOf))
  const unclear = removed.find((old) => allUnknown(old).length && traitsOf(old).some((trait) => traits.has(trait)))
  if (!unclear) return
  throw new Unreadable(
    `another release has stored the field ${allUnknown(unclear)[0]} in ${unclear.path.join('.')}, and it is unclear ` +
      'where it belongs after this turn; change the item in place, or give it an id field',
  )
}

function isWholeCopy(item: Item): boolean {
  return unknownOf(item).length > 0 && leftovers(item.children).every(isWholeCopy)
}

function traitsOf(item: Item): string[] {
  const values = scalarsOf(item).filter(([, value]) => value)
  const traits = idOf(item) === undefined ? [item.path, keyOf(item), ...values] : [idOf(item)]
  return traits.map((trait) => JSON.stringify([item.names, trait]))
}
