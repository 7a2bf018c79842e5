/**
 * Derives the operation ids of nested calls, as "Nested calls" in sdks/wire.md specifies. The derivation must never
 * change, because another release may make the retry.
 */
import { createHash, randomUUID } from 'node:crypto'
import { inAscii, MeshError } from './errors.js'
import type { ActorName } from './handles.js'
import { toText } from './json.js'
import { masked, reduced, untimed } from './likeness.js'
import { decodePayload } from './payloads.js'
import { isObject } from './releases.js'

/** Changes whenever a task's handler has thrown, but not after a crash. */
export const RAISED_METADATA = 'crdtmesh.raised'

const SEPARATOR = '\x1f'
/** The length of the prefix that the ids of one task's calls of one action share. */
const FAMILY_CHARS = 12
const DROPPED_CHARS = 8
/** The lengths of the hashes by which a target compares a call with earlier attempts. */
const LIKENESS_CHARS = 16
const SLOT_CHARS = 8
/** The length of the part of an outline that hashes the argument. Only the SDKs with classes create one. */
const OUTLINE_CHARS = 12

const EVENT_ID_PREFIX = '\x1fevent'

type Strings = Readonly<Record<string, string>>
type Payload = [typeUrl: string, payload: Uint8Array]

/** The values of `crdtmesh.nested` from the seventh on. `strictness` is 2 if the call that its turn serves is strict. */
interface Hashes {
  strictness: number
  dropped: string
  likeness: string
  slot: string
  basis: string
  untimed: string
  isNamed: boolean
  outline: string
}

/** How an attempt began. */
export interface AttemptStart {
  /** The JSON of the turn's opaque state, which is empty if none is stored; `undefined` for any other kind of state. */
  state?: (() => Uint8Array) | undefined
  /** When the handler started, by `Date.now()`. */
  beganMs?: number
}

/** The ids of the nested calls of one attempt. */
export class CallIds {
  readonly #turn: string[]
  /** Set for a task of a stateless actor. It may resume from a checkpoint, so a position does not identify a call. */
  readonly #scope: string | undefined
  readonly #isOfJob: boolean
  readonly #isRetry: boolean
  /** This attempt or an earlier one may lack a field, so their calls may have other arguments. */
  readonly #isStrict: boolean
  readonly #dropped: string
  /** The nested call that this turn serves. */
  readonly #origin: Hashes | undefined
  /** The first half of a basis; empty if this turn's calls have none of their own. */
  readonly #state: string
  readonly #beganMs: number
  readonly #counts = new Map<string, number>()
  /**
   * The metadata of the calls that are in doubt, for each named request. There are several only if equal calls have
   * overlapped. The calls whose retry is in flight are last.
   */
  readonly #inDoubt = new Map<string, Strings[]>()

  /**
   * @param aliases The stored names of renamed actors and actions; see `TurnBatch.aliases`.
   * @param dropped The sorted paths of the fields that the turn's argument was read without.
   */
  constructor(
    self: ActorName,
    { operationId, attempt, metadata }: { operationId: string; attempt: number; metadata: Strings },
    repeatsCalls: boolean,
    private readonly aliases: Strings,
    dropped: string[] = [],
    start: AttemptStart = {},
  ) {
    const { system, name, parent } = this.#stored(self)
    // Without an operation id no later attempt can be recognized, so the ids are random.
    this.#turn = [operationId || randomUUID(), system, name, parent]
    const raised = metadata[RAISED_METADATA]
    if (repeatsCalls && raised !== undefined) this.#turn.push(raised)
    this.#scope = metadata['crdtmesh.scope']
    const [ownId, , , isCommand, isOfJob, , ...hashes] = metadata['crdtmesh.nested']?.split(',') ?? []
    this.#origin = ownId === operationId ? parseHashes(hashes) : undefined
    this.#isOfJob = Boolean(this.#scope) || (ownId === operationId && isOfJob === '1')
    // The retry of a read may rightly find a later state, and a refusal would stop a projection.
    const mayRead =
      'crdtmesh.nested-route' in metadata || 'crdtmesh.query' in metadata || (this.#origin && isCommand !== '1')
    const isExempt = mayRead || operationId.startsWith(EVENT_ID_PREFIX)
    this.#state = start.state && !isExempt ? sha256(start.state()).slice(0, SLOT_CHARS) : ''
    this.#beganMs = start.beganMs ?? Date.now()
    this.#isStrict = dropped.length > 0 || 'crdtmesh.strict' in metadata
    this.#dropped = dropped.length ? digest(dropped.join(SEPARATOR)).slice(0, DROPPED_CHARS) : ''
    this.#isRetry = attempt > 1 || this.#isStrict // a restart may have reset the attempts
  }

  /** Makes one call. After the outcome `unknown`, equal named calls get the same id until one of them succeeds. */
  async calling<T>(
    [target, action, argument, callName]: Parameters<CallIds['next']>,
    send: (metadata: Strings) => Promise<T>,
  ): Promise<T> {
    if (!callName) return send(this.next(target, action, argument))
    const request = digest(target.system, target.name, target.parent, action, callName, fingerprint(argument))
    const [retried, ...others] = this.#inDoubt.get(request) ?? []
    if (retried) this.#inDoubt.set(request, [...others, retried])
    const metadata = retried ?? this.next(target, action, argument, callName)
    try {
      const reply = await send(metadata)
      this.#remove(request, metadata)
      return reply
    } catch (error) {
      const isUnknown = !(error instanceof MeshError && error.outcome === 'not_applied')
      // A failed retry says nothing about the first call, which stays in doubt unless another retry has succeeded.
      const isInDoubt = retried ? this.#remove(request, metadata) : isUnknown
      if (isInDoubt) this.#inDoubt.set(request, [metadata, ...(this.#inDoubt.get(request) ?? [])])
      throw error
    }
  }

  /** Removes a call from those in doubt. Returns false if it is not among them. */
  #remove(request: string, metadata: Strings): boolean {
    const calls = this.#inDoubt.get(request) ?? []
    const others = calls.filter((each) => each !== metadata)
    if (others.length) this.#inDoubt.set(request, others)
    else this.#inDoubt.delete(request)
    return others.length < calls.length
  }

  /** Returns the metadata of the next call. A name that the handler has chosen takes the place of the argument. */
  next(target: ActorName, action: string, argument: Payload, callName = ''): Strings {
    const { system, name, parent } = this.#stored(target)
    const prefix = [...this.#turn, system, name, parent, this.#storedName(system, parent || name, action)]
    const family = digest(...prefix, this.#scope ?? '')
    const position = this.#count(family)
    const byPosition = digest(...prefix, position)
    const hashes = { ...parseHashes(['0']), dropped: this.#dropped }
    if (this.#scope === undefined) {
      const text = this.#state && !callName && masked(argument)
      if (text) hashes.basis = this.#state + digest(text).slice(0, SLOT_CHARS)
      if (this.#origin) inherit(hashes, this.#origin, [...prefix.slice(1), position], callName)
      if (!callName) return this.#metadata(byPosition, '', 0, hashes)
    } else {
      hashes.slot = digest(family, position).slice(0, SLOT_CHARS)
      hashes.strictness = Number(this.#isStrict && !callName)
      hashes.isNamed = Boolean(callName)
      const text = callName ? '' : reduced(argument)
      const withoutTimes = untimed(text, this.#beganMs, Date.now())
      if (withoutTimes) hashes.untimed = this.#likeness(family, `untimed ${withoutTimes}`)
      // Without a field, two different requests could look alike.
      if (text && !this.#dropped) hashes.likeness = this.#likeness(family, text)
    }
    const same = callName ? digest(family, 'name', callName) : digest(family, fingerprint(argument))
    const id = family.slice(0, FAMILY_CHARS) + digest(same, this.#count(same)).slice(FAMILY_CHARS)
    return this.#metadata(id, byPosition, this.#isRetry && !callName ? position : 0, hashes)
  }

  /** Returns the hash that a task's call shares with its other forms. Calls that are alike are counted. */
  #likeness(family: string, text: string): string {
    const alike = digest(family, 'like', text)
    return digest(alike, this.#count(alike)).slice(0, LIKENESS_CHARS)
  }

  #metadata(id: string, earlierId: string, position: number, hashes: Hashes): Strings {
    const { strictness, dropped, likeness, slot, basis, untimed, isNamed, outline } = hashes
    const hasMore = untimed || isNamed || outline
    const values = [id, earlierId, position, 0, Number(this.#isOfJob)]
    if (strictness || dropped || slot || basis || hasMore) values.push(0, strictness, dropped)
    if (slot || basis || hasMore) values.push(likeness, slot, basis)
    if (hasMore) values.push(untimed, Number(isNamed), outline)
    return { 'crdtmesh.operation': id, 'crdtmesh.nested': values.join() }
  }

  #stored({ system, name, parent }: ActorName): ActorName {
    if (parent) return { system, name, parent: this.#storedName(system, '', parent) }
    return { system, name: this.#storedName(system, '', name), parent }
  }

  #storedName(system: string, actor: string, name: string): string {
    return this.aliases[[system, actor, name].join(SEPARATOR)] ?? name
  }

  #count(key: string): number {
    const count = (this.#counts.get(key) ?? 0) + 1
    this.#counts.set(key, count)
    return count
  }
}

function parseHashes(values: string[]): Hashes {
  const [strictness, dropped = '', likeness = '', slot = '', basis = '', untimed = '', isNamed, outline = ''] = values
  return { strictness: Number(strictness), dropped, likeness, slot, basis, untimed, isNamed: isNamed === '1', outline }
}

/** Adds the hashes that a call derives from the nested call that its turn serves. */
function inherit(hashes: Hashes, origin: Hashes, step: (string | number)[], callName: string): void {
  hashes.dropped = origin.dropped
  hashes.strictness = origin.strictness ? 2 : 0
  if (!callName) hashes.basis ||= origin.basis
  hashes.slot = origin.slot && digest(origin.slot, ...step).slice(0, SLOT_CHARS)
  hashes.likeness = origin.likeness && digest(origin.likeness, ...step).slice(0, LIKENESS_CHARS)
  hashes.untimed = origin.untimed && digest(origin.untimed, ...step).slice(0, LIKENESS_CHARS)
  hashes.isNamed = origin.isNamed
  const [argument, defaults] = [origin.outline.slice(0, OUTLINE_CHARS), origin.outline.slice(OUTLINE_CHARS)]
  hashes.outline = argument && digest(argument, ...step).slice(0, OUTLINE_CHARS) + defaults
}

function sha256(data: string | Uint8Array): string {
  return createHash('sha256').update(data).digest('hex')
}

function digest(...parts: (string | number)[]): string {
  return sha256(parts.join(SEPARATOR)).slice(0, 32)
}

/** Hashes an argument, ignoring the order of its keys. */
function fingerprint([typeUrl, payload]: Payload): string {
  return sha256(typeUrl.endsWith('JSONType') ? canonicalJson(decodePayload(typeUrl, payload)) : payload)
}

/** Formats a value as Python's `json.dumps` does with sorted keys. */
function canonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(canonicalJson).join(', ')}]`
  if (!isObject(value)) return inAscii(toText(value))
  const keys = Object.keys(value).sort()
  return `{${keys.map((key) => `${canonicalJson(key)}: ${canonicalJson(value[key])}`).join(', ')}}`
}
