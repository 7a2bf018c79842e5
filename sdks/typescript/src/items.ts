/** Decides which object of the state before a turn each object of the new state is, so that unknown fields follow it. */
import { toText } from './json.js'
import { type JsonObject, Unreadable } from './releases.js'
import type { Step } from './shapes.js'

/** An object with named fields, as opposed to a map. */
export interface Item {
  /** The object that handlers see. */
  value: JsonObject
  /** A copy of it, as it is stored. */
  json: JsonObject
  /** Stands for its type in the schema; empty if it has none. */
  kind: string
  /** The fields that this release knows. */
  names: string[]
  /** Its other fields. */
  unknown: string[]
  /** The unknown fields that were recognised only by the names in the code. */
  inferred: string[]
  /** The inferred fields that the current turn has used. */
  read: Set<string>
  /** The way to it from the item that contains it; empty for the state itself. */
  path: Step[]
  children: Item[]
  /** The same item on the other side of the turn. */
  match?: Item
  /** The match rests only on a resemblance. Set on the earlier item. */
  isGuessed?: boolean
}

/** Returns a fact by which an item can be recognised, or `undefined` if it has none. */
type Evidence = (item: Item) => unknown

/**
 * Matches items by identity, then within their parents, and then wherever they have moved. Throws `Unreadable` if an
 * unknown field might be lost, or be given to the wrong item.
 */
export function matchItems(olds: Item[], news: Item[]): void {
  const objects = new Map(flattened(olds).map((old) => [old.value, old]))
  const items = flattened(news)
  for (const item of items) {
    const old = objects.get(item.value)
    if (old) [old.match, item.match] = [item, old]
  }
  for (const item of items) if (item.match) matchSiblings(item.match.children, item.children)
  matchSiblings(olds, news)
  for (const evidence of [typedIdOf, contentOf]) {
    matchBy(evidence, leftovers(olds), items)
    matchBy(evidence, flattened(olds), leftovers(news))
  }
  checkRemovals(leftovers(olds), leftovers(news))
}

export function flattened(items: Item[]): Item[] {
  return items.flatMap((item) => [item, ...flattened(item.children)])
}

/** Returns the outermost items without a match. */
function leftovers(items: Item[]): Item[] {
  return items.flatMap((item) => (item.match ? leftovers(item.children) : [item]))
}

/** Returns the names and values of the unknown fields in and within an item that have no new place yet. */
function unplaced(item: Item): [string, unknown][] {
  const unmatched = flattened([item]).filter((each) => !each.match)
  return unmatched.flatMap(({ unknown, json }) => unknown.map((name): [string, unknown] => [name, json[name]]))
}

function scalarsOf({ json, names }: Item): [string, unknown][] {
  return names.filter((name) => typeof json[name] !== 'object').map((name) => [name, json[name]])
}

function isEmpty(value: unknown): boolean {
  return !value || (typeof value === 'object' && !Object.keys(value).length)
}

const firstString = (item: Item) => scalarsOf(item).find(([, value]) => typeof value === 'string')
const typeOf: Evidence = (item) => item.names.toSorted()
const slotOf: Evidence = (item) => item.path.filter((step) => typeof step === 'string')
const contentOf: Evidence = (item) => [typeOf(item), scalarsOf(item).sort()]
const idOf: Evidence = ({ json, names }) => (names.includes('id') && json.id) || undefined
const typedIdOf: Evidence = (item) => (idOf(item) === undefined ? undefined : [typeOf(item), idOf(item)])
const keyOf: Evidence = (item) => idOf(item) ?? firstString(item) ?? null
const placeOf: Evidence = (item) => (item.path.some(Number.isInteger) ? undefined : item.path)

/** Limits evidence to the items of one list. */
function inList(evidence: Evidence): Evidence {
  return (item) => [slotOf(item), evidence(item)]
}

function pair(old: Item, item: Item): void {
  old.match = item
  item.match = old
  matchSiblings(old.children, item.children)
}

function matchSiblings(olds: Item[], news: Item[]): void {
  for (const evidence of [placeOf, inList(contentOf), inList(keyOf)]) matchBy(evidence, olds, news)
}

/** Pairs the items that share a fact with exactly one item on the other side. */
function matchBy(evidence: Evidence, olds: Item[], news: Item[]): void {
  const candidates = uniqueBy(evidence, olds)
  for (const [fact, item] of uniqueBy(evidence, news)) {
    const old = candidates.get(fact)
    if (!old || !item || old.match || item.match || !mayInherit(old, item)) continue
    const isEqual = toText(contentOf(old)) === toText(contentOf(item))
    old.isGuessed = old.path.length > 0 && idOf(old) === undefined && !isEqual
    pair(old, item)
  }
}

/** Whether a new object may get the unknown fields of an earlier one. Empty fields say nothing about their object. */
function mayInherit(old: Item, item: Item): boolean {
  if (!old.path.length && !item.path.length) return true
  if (idOf(old) !== undefined) return toText(idOf(old)) === toText(idOf(item))
  return unplaced(old).every(([, value]) => isEmpty(value)) || isEditedCopy(old, item)
}

/**
 * An edited copy keeps its first string. It differs in one field, or keeps its place and some value. From the third
 * change on, that value must not be the first string, which may be a currency or a status.
 */
function isEditedCopy(old: Item, item: Item): boolean {
  const key = firstString(old)
  if (key?.[1] && item.json[key[0]] !== key[1]) return false
  const values = scalarsOf(old).filter(([, value]) => value)
  const kept = values.filter(([name, value]) => item.json[name] === value)
  const changed = values.length - kept.length
  const hasKept = kept.some(([name]) => changed === 2 || name !== key?.[0])
  return changed <= 1 || (hasKept && `${old.path}` === `${item.path}`)
}

/** Indexes the unmatched items by type and fact. A fact that several items share maps to `undefined`. */
function uniqueBy(evidence: Evidence, items: Item[]): Map<string, Item | undefined> {
  const found = new Map<string, Item | undefined>()
  for (const item of items.filter((each) => !each.match && evidence(each) !== undefined)) {
    const fact = toText([item.kind, evidence(item)])
    found.set(fact, found.has(fact) ? undefined : item)
  }
  return found
}

/** Throws if an item seems removed, while a new item that lacks its unknown fields may be an edited copy of it. */
function checkRemovals(removed: Item[], added: Item[]): void {
  const traits = new Set(added.filter((item) => !isWholeCopy(item)).flatMap(traitsOf))
  // A field that appears in a new item was taken along, as by `structuredClone`.
  const copies = new Map<string, number>()
  for (const field of added.flatMap(unplaced)) count(copies, field, 1)
  for (const old of removed) {
    const [field] = unplaced(old).filter((each) => count(copies, each, -1) < 0)
    if (!field || !traitsOf(old).some((trait) => traits.has(trait))) continue
    throw new Unreadable(
      `another release has stored the field ${field[0]} in ${old.path.join('.') || 'the state'}, and it is unclear ` +
        'where it belongs after this turn; change its object in place, or give that object an id field; if the ' +
        `field was removed permanently, run crdtmesh actors migrate --drop ${field[0]}`,
    )
  }
}

/** Changes the count of a field with its value, and returns the new count. */
function count(counts: Map<string, number>, field: [string, unknown], change: number): number {
  const text = toText(field)
  const total = (counts.get(text) ?? 0) + change
  counts.set(text, total)
  return total
}

function isWholeCopy(item: Item): boolean {
  return item.unknown.length > 0 && leftovers(item.children).every(isWholeCopy)
}

/** Returns the facts that a copy of an item may share with it, if it has the same fields or is in the same list. */
function traitsOf(item: Item): string[] {
  const values = scalarsOf(item).filter(([, value]) => value)
  const traits = idOf(item) === undefined ? [item.path, keyOf(item), ...values] : [idOf(item)]
  const scopes = [typeOf(item), slotOf(item)]
  return scopes.flatMap((scope) => traits.map((trait) => toText([item.kind, scope, trait])))
}
