// Connects a web page to crdtmesh: signs in, finds a node, queues calls while offline, and shows live results.
// mesh.d.ts describes the API. `crdtmesh pages script DIR` writes the current version of both files.
//
// It is one long file, so that a page can use it without a build step. It needs no secure context.
//
// Before a queued call leaves, one transaction gives it a number and the node's session. A node runs each number of a
// session once, so any tab may repeat the head of the queue there. Tabs therefore need no lock and no clock.

/**
 * @import { FailedCall, Failure, QueuedCall, SendOptions, Status } from './mesh.d.ts'
 * @typedef {{ holder: string, template: string, expires_s: number }} Holder
 * @typedef {Holder & { session: string, last: number, node: string, is_ready: boolean, has_majority: boolean,
 *   missing: string[], urls: string[], release: string }} Hello
 * @typedef {{ id?: number, hello?: Hello, value?: any, error?: Failure, part?: string, more?: boolean }} Reply
 * @typedef {{ position: number, session: string, number: number }} Attempt
 * @typedef {QueuedCall & { position: number, idempotent: boolean, attempt?: Attempt, error?: Failure,
 *   wasUnknown?: boolean, isForeign?: boolean }} StoredCall
 * @typedef {{ action: string, argument: unknown, key: string, show: (value: unknown) => void, isLive?: boolean,
 *   error?: Failure, cancel?: () => void }} Watch
 */

const PROTOCOL = 'crdtmesh.1'
const SIGNED_OUT = 4401
const REPLACED = 4409

const DIAL_MS = 3_000
// After many failed sockets, as during an outage of the Wi-Fi, Chromium delays each new one by up to 5 s.
const THROTTLED_DIAL_MS = DIAL_MS + 5_000
const SILENCE_MS = 6_000 // a node sends `hello` every 2 s
const LOOK_AGAIN_MS = 10_000
const BACKOFF_MS_MAX = 5_000
const DAY_MS = 86_400_000

const CALLS_MAX = 1_000
const RESULTS_MAX = 64
const REQUEST_BYTES_MAX = 2 ** 20 - 256 // the node's limit, less the ids and the number

const LINK = /#link=([\w-]{22})(?![\w-])/

/** @type {(code: string, message: string, outcome?: Failure['outcome']) => Failure} */
const failure = (code, message, outcome = 'not_applied') => ({ code, message, outcome, transient: false })
const IN_DOUBT = failure('connection_lost', 'its node is gone, and may have run it', 'unknown')
const NOT_CONNECTED = { ...failure('not_connected', 'no node is connected'), transient: true }
const FOREIGN = failure('forbidden', 'it was made before another holder signed in')

export class MeshError extends Error {
  /** @param {Failure} fields */
  constructor(fields) {
    super(fields.message)
    Object.assign(this, fields)
    this.name = 'MeshError'
  }
}

/** @type {(ms: number) => Promise<void>} */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
/** @type {(failures: number) => number} */
const backoffMs = (failures) => Math.min(200 * 2 ** failures, BACKOFF_MS_MAX) * (0.75 + Math.random() / 2)
const randomId = () =>
  Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, '0')).join('')

/** Parses JSON. An integer beyond 2^53 becomes a BigInt. @param {string} text */
function parse(text) {
  /** @type {(key: string, value: unknown, context?: { source?: string }) => unknown} */
  const exact = (_, value, { source = '' } = {}) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value
  return /\d{16}/.test(text) ? JSON.parse(text, exact) : JSON.parse(text)
}

/** Returns JSON with BigInts as integers. Refuses NaN, which would otherwise arrive as null. @param {unknown} data */
function stringify(data) {
  return JSON.stringify(data, (_, value) => {
    if (typeof value === 'number' && !Number.isFinite(value)) {
      throw new MeshError(failure('invalid_request', `JSON has no ${value}`))
    }
    return typeof value === 'bigint' ? /** @type {any} */ (JSON).rawJSON(String(value)) : value
  })
}

/** Returns a copy of an argument as the node will get it. @param {string} action @param {unknown} argument */
function checked(action, argument) {
  if (typeof action !== 'string') throw new TypeError(`expected the name of an action, got ${typeof action}`)
  const text = stringify([action, argument])
  if (new Blob([text]).size > REQUEST_BYTES_MAX) {
    throw new MeshError(failure('limit_reached', `the argument of ${action} exceeds 1 MiB`))
  }
  return parse(text)[1]
}

/**
 * Calls the page's code, whose exception must not stop the script.
 * @type {<T>(call: (value: T) => void, value: T) => void}
 */
function notify(call, value) {
  try {
    call(value)
  } catch (error) {
    reportError(error)
  }
}

/** @type {(request: IDBRequest) => Promise<any>} */
const result = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result)
    request.onerror = () => reject(request.error)
  })

/** @type {(calls: IDBObjectStore) => Promise<StoredCall[]>} */
const allOf = (calls) => result(calls.getAll())

/** Returns the first call that has not failed. @type {(calls: IDBObjectStore) => Promise<StoredCall | undefined>} */
async function headOf(calls) {
  const request = calls.openCursor()
  for (let cursor = await result(request); cursor; cursor = await result(request)) {
    if (!cursor.value.error) return cursor.value
    cursor.continue()
  }
}

/** What the tabs of an origin share: the sign-in, the queue and the last results. Each method is one transaction. */
class Store {
  /** @type {Promise<IDBDatabase> | undefined} */
  #database

  /** Safari closes the database of a suspended page, so it is opened again when needed. */
  #open() {
    const request = indexedDB.open('crdtmesh')
    request.onupgradeneeded = () => {
      request.result.createObjectStore('values')
      request.result.createObjectStore('calls', { keyPath: 'position', autoIncrement: true })
    }
    return result(request)
  }

  /**
   * @template T
   * @param {(calls: IDBObjectStore, values: IDBObjectStore) => T | Promise<T>} use
   * @param {IDBTransactionDurability} durability
   * @returns {Promise<T>} once the transaction is committed
   */
  async #transact(use, durability = 'strict') {
    try {
      this.#database ??= this.#open()
      const transaction = (await this.#database).transaction(['calls', 'values'], 'readwrite', { durability })
      const committed = new Promise((resolve, reject) => {
        transaction.oncomplete = resolve
        transaction.onabort = () => reject(transaction.error)
      })
      const used = use(transaction.objectStore('calls'), transaction.objectStore('values'))
      return (await Promise.all([used, committed]))[0]
    } catch (error) {
      if (!(error instanceof MeshError)) this.#database = undefined
      throw error
    }
  }

  /** @param {string[]} keys */
  load(...keys) {
    return this.#transact((_, values) => Promise.all(keys.map((key) => result(values.get(key)))), 'relaxed')
  }

  /** @param {string} key @param {unknown} value */
  save(key, value) {
    return this.#transact((_, values) => values.put(value, key), 'relaxed')
  }

  calls() {
    return this.#transact(allOf, 'relaxed')
  }

  head() {
    return this.#transact(headOf, 'relaxed')
  }

  /** Stores a link's code with a new secret, until a node accepts them. @param {string} code */
  propose(code) {
    return this.#transact(async (_, values) => {
      const known = [await result(values.get('credentials')), (await result(values.get('proposed')))?.credentials]
      if (known.some((each) => each?.startsWith(`${code}.`))) return
      const withdrawn = await result(values.get('withdrawn'))
      const credentials = withdrawn?.startsWith(`${code}.`) ? withdrawn : `${code}.${randomId()}`
      values.put({ credentials, atMs: Date.now() }, 'proposed')
    })
  }

  /**
   * Stops offering a link, and returns whether it has signed in. Its secret is kept for another attempt, because a node
   * whose reply was lost may have bound the link to it.
   * @param {string} code
   */
  withdraw(code) {
    return this.#transact(async (_, values) => {
      const proposed = (await result(values.get('proposed')))?.credentials
      if (proposed?.startsWith(`${code}.`)) {
        values.delete('proposed')
        values.put(proposed, 'withdrawn')
      }
      return Boolean((await result(values.get('credentials')))?.startsWith(`${code}.`))
    })
  }

  /** Records what a node has accepted. Returns false if another tab has signed in meanwhile. @param {Link} link */
  adopt({ credentials, hello: { holder, template, expires_s, urls } }) {
    return this.#transact(async (calls, values) => {
      if (credentials === (await result(values.get('proposed')))?.credentials) values.delete('proposed')
      else if (credentials !== (await result(values.get('credentials')))) return false
      /** @type {Holder | undefined} */
      const earlier = await result(values.get('holder'))
      if (earlier && (earlier.holder !== holder || earlier.template !== template)) {
        for (const key of (await result(values.get('results'))) ?? []) values.delete(key)
        values.delete('results')
        for (const call of await allOf(calls)) {
          const outcome = call.attempt || call.wasUnknown ? 'unknown' : 'not_applied'
          calls.put({ ...call, attempt: undefined, isForeign: true, error: call.error ?? { ...FOREIGN, outcome } })
        }
      }
      // A page whose storage is full can still connect, if nothing has changed.
      for (const [key, value] of Object.entries({ credentials, holder: { holder, template, expires_s }, urls })) {
        const sorted = Array.isArray(value) ? value.toSorted() : value
        if (stringify(sorted) !== stringify(await result(values.get(key)))) values.put(sorted, key)
      }
      return true
    })
  }

  /** @param {Omit<StoredCall, 'position'>} call */
  add(call) {
    return this.#transact(async (calls) => {
      if ((await result(calls.count())) >= CALLS_MAX) {
        throw new MeshError(failure('limit_reached', `${CALLS_MAX} calls are unsent or have failed`))
      }
      calls.add(call)
    })
  }

  /**
   * Returns the head of the queue, with an attempt in the link's session unless it has one already.
   * @param {Link} link
   * @returns {Promise<StoredCall | 'outdated' | undefined>} `outdated` if the link is of an earlier sign-in
   */
  next({ credentials, hello: { session, last } }) {
    return this.#transact(async (calls, values) => {
      if (credentials !== (await result(values.get('credentials')))) return 'outdated'
      const call = await headOf(calls)
      if (!call || call.attempt) return call
      const number = Math.max((await result(values.get('number'))) ?? 0, last) + 1
      call.attempt = { position: call.position, session, number }
      values.put(number, 'number')
      calls.put(call)
      return call
    })
  }

  /**
   * A success removes the call whenever it arrives. An error counts only while its attempt is the call's latest.
   * @param {Attempt} attempt @param {Failure | undefined} error
   */
  settle({ position, session, number }, error) {
    return this.#transact(async (calls) => {
      if (!error) return void calls.delete(position)
      /** @type {StoredCall | undefined} */
      const call = await result(calls.get(position))
      if (call?.attempt?.session !== session || call.attempt.number !== number) return
      const isUnknown = error.outcome === 'unknown'
      const wasUnknown = call.wasUnknown || isUnknown
      const isRetried = isUnknown ? call.idempotent && (error.transient || error === IN_DOUBT) : error.transient
      const failed = { ...error, outcome: wasUnknown ? 'unknown' : error.outcome }
      calls.put({ ...call, attempt: undefined, wasUnknown, error: isRetried ? undefined : failed })
    })
  }

  /** Deletes a failed call, and with `isRetried` queues it again. @param {string} id @param {boolean} isRetried */
  resolve(id, isRetried) {
    return this.#transact(async (calls) => {
      const found = (await allOf(calls)).find((each) => each.id === id && each.error)
      if (!found) return
      if (isRetried && found.isForeign) throw new MeshError(FOREIGN)
      const { position, error: _, ...call } = found
      calls.delete(position)
      if (isRetried) calls.add(call)
    })
  }

  /**
   * Stores a watch's value, and drops the oldest ones.
   * @param {Link} link @param {string} key @param {unknown} value
   */
  saveResult({ credentials }, key, value) {
    return this.#transact(async (_, values) => {
      if (credentials !== (await result(values.get('credentials')))) return
      const keys = [...new Set([key, ...((await result(values.get('results'))) ?? [])])]
      for (const old of keys.splice(RESULTS_MAX)) values.delete(old)
      values.put(keys, 'results')
      values.put(value, key)
    }, 'relaxed')
  }
}

/** A socket to one node. */
class Link {
  /** @type {Hello} */
  hello = /** @type {any} */ (undefined) // set before `opened` resolves to true
  /** @type {number | undefined} */
  closeCode
  hasEnded = false
  /** Whether its last queued call has failed for a transient cause. */
  isFailing = false
  onchange = () => {}
  /** @type {Map<number, (reply: Reply | undefined) => unknown>} */
  #handlers = new Map()
  /** @type {Map<number, string>} the text so far of each reply that arrives in parts */
  #parts = new Map()
  #lastId = 0
  /** @type {WebSocket | undefined} */
  #socket
  #timer

  /** @param {string} url @param {string} credentials */
  constructor(url, credentials, timeoutMs = DIAL_MS) {
    this.#timer = setTimeout(() => this.end(), timeoutMs)
    this.url = url
    this.credentials = credentials
    /** @type {Promise<boolean>} whether the node has accepted it */
    this.opened = new Promise((resolve) => {
      this.onchange = () => resolve(!this.hasEnded)
    })
    try {
      this.#socket = new WebSocket(`${url.replace(/^http/, 'ws')}/mesh/socket`, [PROTOCOL, credentials])
      this.#socket.onclose = ({ code }) => this.end(code)
      this.#socket.onmessage = ({ data }) => this.#receive(parse(data))
    } catch {
      this.end() // a page with TLS may not dial a node without
    }
  }

  get isGood() {
    return this.hello.is_ready && this.hello.has_majority && !this.isFailing
  }

  /**
   * Sends a request, and returns its cancellation.
   * @param {object} message
   * @param {(reply: Reply | undefined) => unknown} handler gets undefined if the link ends; returns true for more
   */
  request(message, handler) {
    const id = ++this.#lastId
    if (this.hasEnded) {
      handler(undefined)
    } else {
      this.#handlers.set(id, handler)
      this.#socket?.send(stringify({ id, ...message }))
    }
    return () => {
      this.#parts.delete(id)
      if (this.#handlers.delete(id)) this.#socket?.send(stringify({ cancel: id }))
    }
  }

  /** @type {(message: object) => Promise<Reply | undefined>} */
  ask(message) {
    return new Promise((resolve) => this.request(message, resolve))
  }

  /** @param {number} [code] */
  end(code) {
    if (this.hasEnded) return
    this.hasEnded = true
    this.closeCode = code
    clearTimeout(this.#timer)
    this.#socket?.close()
    for (const handler of this.#handlers.values()) handler(undefined)
    this.#handlers.clear()
    this.onchange()
  }

  /** @param {Reply} reply */
  #receive(reply) {
    if (this.hasEnded) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.end(), SILENCE_MS)
    if (reply.hello) {
      this.hello = reply.hello
      this.onchange()
    } else if (reply.id && reply.part !== undefined) {
      const text = (this.#parts.get(reply.id) ?? '') + reply.part
      this.#parts.delete(reply.id)
      if (!this.#handlers.has(reply.id)) return
      if (reply.more) this.#parts.set(reply.id, text)
      else this.#receive(parse(text))
    } else if (reply.id && !this.#handlers.get(reply.id)?.(reply)) {
      this.#handlers.delete(reply.id)
    }
  }
}

/**
 * Puts the origin's files into the browser's cache, from which the page opens while the origin is dead.
 * @param {Link} origin proves that the address is still the node's, and not another server's on another network
 * @returns {Promise<string | undefined>} the release, unless the update was interrupted
 */
async function cacheFiles(origin) {
  const listing = (await origin.ask({ files: true }))?.value
  if (!listing) return
  /** @type {string[]} */
  const paths = listing.paths
  const folders = paths.filter((path) => path.endsWith('/index.html')).map((path) => path.replace(/[^/]+$/, ''))
  for (const path of [...paths, ...folders]) {
    try {
      const escaped = path.replace(/[%?#\\]/g, encodeURIComponent)
      const response = await fetch(escaped, { cache: 'reload', signal: AbortSignal.timeout(120_000) })
      if (!response.ok) return
      await response.arrayBuffer()
    } catch {
      return
    }
  }
  return (await origin.ask({ files: true }))?.value?.release === listing.release ? listing.release : undefined
}

/** One tab's connection. */
class Connection {
  store = new Store()
  /** @type {Link | undefined} */
  link
  /** @type {Set<Watch>} */
  watches = new Set()
  /** @type {Map<(status: Status) => void, string>} each listener, with the status that it has got */
  listeners = new Map()
  /** The first dial, for which `call` waits. */
  firstDial = Promise.resolve()
  #tabs = new BroadcastChannel('crdtmesh')
  /** @type {Status['state']} the state while there is no link */
  #state = 'connecting'
  /** @type {'accepted' | 'refused' | 'unanswered'} what the last dial has learned about the newest credentials */
  #newest = 'unanswered'
  #dialling = Promise.resolve()
  #reporting = Promise.resolve()
  #isReportDue = false
  #lookedMs = -Infinity
  #failures = 0
  #woken = Promise.withResolvers()
  /** @type {string | undefined} the release with which this tab was opened */
  #release

  async start() {
    await this.#takeLink()
    this.#release = (await this.store.load('release'))[0]?.hash
    addEventListener('hashchange', async () => {
      if (await this.#takeLink()) await this.dial()
    })
    addEventListener('online', () => this.#wake())
    this.#tabs.onmessage = () => this.#wake()
    this.firstDial = this.dial().catch(reportError)
    this.#repeat(() => this.#step())
    this.#repeat(() => this.#refresh())
  }

  /** Announces a change of the store to this tab and the others. */
  changed() {
    this.#tabs.postMessage(null)
    return this.#wake()
  }

  /** Calls the listeners for which the status has changed. A burst of changes shares one reading of the queue. */
  report() {
    const report = () => {
      this.#isReportDue = false
      return this.#report()
    }
    if (!this.#isReportDue) this.#reporting = this.#reporting.then(report, report)
    this.#isReportDue = true
    return this.#reporting
  }

  async #report() {
    const [calls, [known, release]] = await Promise.all([this.store.calls(), this.store.load('holder', 'release')])
    const hello = this.link?.hello
    /** @type {(call: StoredCall) => QueuedCall} */
    const shown = ({ id, action, argument }) => ({ id, action, argument })
    this.#release ??= release?.hash
    /** @type {Status} */
    const status = {
      state: hello ? 'live' : this.#state,
      holder: known?.holder,
      template: known?.template,
      expires: known && new Date(known.expires_s * 1_000),
      node: hello?.node,
      hasMajority: hello?.has_majority ?? false,
      missing: hello?.missing ?? [],
      unsent: calls.filter((call) => !call.error).map(shown),
      failed: calls.flatMap((call) => (call.error ? { ...shown(call), error: call.error } : [])),
      broken: [...this.watches].flatMap(({ action, argument, error }) => (error ? { action, argument, error } : [])),
      update: release?.hash !== this.#release,
    }
    const text = stringify(status)
    for (const [listener, earlier] of this.listeners) {
      if (text === earlier) continue
      this.listeners.set(listener, text)
      notify(listener, status)
    }
  }

  /** Dials until a proposed link has signed in, or no node accepts it. @param {string} code */
  async signIn(code) {
    await this.store.propose(code)
    await this.dial()
    // An accepted link waits while the earlier sign-in has a call in flight.
    while (this.#newest === 'accepted' && (await this.store.load('proposed'))[0]?.credentials.startsWith(code)) {
      await sleep(500)
      await this.dial()
    }
    if ((await this.store.withdraw(code)) && this.#newest !== 'refused') return
    throw new MeshError(
      this.#newest === 'refused'
        ? failure('forbidden', 'no node has accepted the link; it signs in once, within an hour')
        : NOT_CONNECTED,
    )
  }

  /** Dials all nodes, and keeps the best link, which may be the present one. */
  dial() {
    const dial = () => this.#dial().finally(() => this.report())
    this.#dialling = this.#dialling.then(dial, dial)
    return this.#dialling
  }

  /** Opens a watch on the present link. @param {Watch} watch */
  open(watch, failures = 0) {
    const link = this.link
    watch.error = undefined
    watch.cancel = link?.request({ watch: watch.action, argument: watch.argument }, (reply) => {
      if (reply && 'value' in reply) {
        failures = 0
        watch.isLive = true
        // The page gets a copy, because it may change the value before it is stored.
        this.store.saveResult(link, watch.key, reply.value).catch(reportError)
        notify(watch.show, structuredClone(reply.value))
        return true
      }
      if (reply?.error?.transient) {
        const isWanted = () => this.link === link && this.watches.has(watch)
        sleep(backoffMs(failures)).then(() => isWanted() && this.open(watch, failures + 1))
      } else if (reply?.error) {
        watch.error = reply.error
        this.report()
      }
      return false
    })
  }

  /** Takes a link's code from the page's address, and out of the history. Returns whether there was one. */
  async #takeLink() {
    const code = LINK.exec(location.hash)?.[1]
    if (!code) return false
    await this.store.propose(code)
    history.replaceState(history.state, '', location.pathname + location.search)
    return true
  }

  #wake() {
    this.#woken.resolve(undefined)
    return this.report()
  }

  /** @param {() => Promise<void>} step */
  async #repeat(step) {
    await this.firstDial
    for (;;) {
      await step().catch((error) => {
        reportError(error) // the storage has failed
        return sleep(BACKOFF_MS_MAX)
      })
    }
  }

  /** Finds a node, or sends the head of the queue, or waits for a change. */
  async #step() {
    this.#woken = Promise.withResolvers()
    const link = this.link
    if (!link) {
      await this.dial()
      if (!this.link) await sleep(Math.min(backoffMs(this.#failures++), 2_000))
      return
    }
    const [proposed] = await this.store.load('proposed')
    if ((!link.isGood || proposed) && performance.now() - this.#lookedMs > LOOK_AGAIN_MS) {
      this.#lookedMs = performance.now()
      return this.dial()
    }
    const call = link.hasEnded ? undefined : await this.store.next(link)
    if (call === 'outdated') return link.end()
    if (!call?.attempt) return void (await this.#woken.promise)
    if (call.attempt.session !== link.hello.session) return this.dial()
    const { action, argument, id, attempt } = call
    const reply = await link.ask({ send: action, argument, operation: id, number: attempt.number })
    if (!reply) return
    await this.store.settle(attempt, reply.error)
    await this.changed()
    link.isFailing = reply.error?.transient ?? false
    this.#failures = link.isFailing ? this.#failures + 1 : 0
    if (link.isFailing) await sleep(backoffMs(this.#failures))
  }

  async #dial() {
    const [urls = [], proposed, credentials] = await this.store.load('urls', 'proposed', 'credentials')
    const { attempt, idempotent } = (await this.store.head()) ?? {}
    const present = this.link
    // A call that cannot be retried fails if its node seems gone. Only a patient dial beside a working link shows that,
    // because the network may have returned between the sockets of a single dial.
    const isAtStake = attempt && !idempotent
    const timeoutMs = isAtStake && present ? THROTTLED_DIAL_MS : DIAL_MS
    const offers = [proposed?.credentials, credentials].filter(Boolean)
    const links = [...new Set([location.origin, ...urls])].flatMap((url) =>
      offers.map((each) =>
        present && present.url === url && present.credentials === each ? present : new Link(url, each, timeoutMs),
      ),
    )
    // Only the session of the call in flight knows whether that call has run.
    /** @type {(link: Link) => number} */
    const rank = (link) =>
      4 * +(!attempt || link.hello.session === attempt.session) + 2 * +(link.credentials === offers[0]) + +link.isGood
    await new Promise((resolve) => {
      const tried = links.map(async (link) => (await link.opened) && rank(link) === 7 && resolve(undefined))
      Promise.all(tried).then(resolve)
    })
    const open = (present ? [present, ...links] : links).filter((link) => link.hello && !link.hasEnded)
    const best = open.sort((a, b) => rank(b) - rank(a))[0]
    for (const link of links) if (link !== best && link !== present) link.end()
    const isRefused = links.some((link) => link.credentials === offers[0] && link.closeCode === SIGNED_OUT)
    const isAccepted = open.some((link) => link.credentials === offers[0])
    this.#newest = isAccepted ? 'accepted' : isRefused ? 'refused' : 'unanswered'
    if (proposed && credentials && isRefused && Date.now() - proposed.atMs > DAY_MS) {
      await this.store.save('proposed', undefined)
    }
    if (!best) {
      this.#state = !offers.length || links.some((link) => link.closeCode === SIGNED_OUT) ? 'signed out' : 'offline'
      return
    }
    if (!(await this.store.adopt(best))) return best.end()
    const isSettled = attempt && attempt.session !== best.hello.session && (!isAtStake || present?.hasEnded === false)
    if (isSettled) await this.store.settle(attempt, IN_DOUBT)
    if (best !== present && !best.hasEnded) this.#use(best)
    this.changed()
  }

  /** @param {Link} link */
  #use(link) {
    const earlier = this.link
    let urls = String(link.hello.urls)
    link.onchange = () => {
      if (this.link !== link) return
      if (link.hasEnded) {
        this.link = undefined
        this.#state = link.closeCode === SIGNED_OUT ? 'connecting' : 'offline'
        // With too many tabs, each would otherwise displace another at once.
        if (link.closeCode === REPLACED) this.#dialling = this.#dialling.finally(() => sleep(LOOK_AGAIN_MS))
      } else if (urls !== String(link.hello.urls)) {
        urls = String(link.hello.urls)
        this.store.save('urls', link.hello.urls.toSorted()).catch(reportError)
      }
      this.#wake()
    }
    this.link = link
    earlier?.end()
    for (const watch of this.watches) this.open(watch)
  }

  /** Renews the cached files once a day, and when the origin has another release. */
  async #refresh() {
    const [cached] = await this.store.load('release')
    const link = this.link
    if (!link || (link.hello.release === cached?.hash && Math.abs(Date.now() - cached.atMs) < DAY_MS)) {
      return sleep(2_000)
    }
    const origin = link.url === location.origin ? link : new Link(location.origin, link.credentials)
    if (await origin.opened) {
      const isCurrent = origin.hello.release === cached?.hash && Math.abs(Date.now() - cached.atMs) < DAY_MS
      const hash = isCurrent ? undefined : await cacheFiles(origin)
      if (hash) await this.store.save('release', { hash, atMs: Date.now() }).then(() => this.changed())
    }
    if (origin !== link) origin.end()
    await sleep(LOOK_AGAIN_MS)
  }
}

export async function connect() {
  const connection = new Connection()
  const { store, listeners, watches } = connection
  await connection.start()
  return {
    /** @param {(status: Status) => void} listener */
    onstatus(listener) {
      listeners.set(listener, '')
      connection.report()
      return () => void listeners.delete(listener)
    },

    /** @param {string} action @param {unknown} [argument] @param {SendOptions} [options] */
    async send(action, argument, { idempotent = false } = {}) {
      if (!listeners.size) throw new Error('call onstatus before send, and show status.failed to the user')
      const id = randomId()
      await store.add({ id, action, argument: checked(action, argument), idempotent })
      await connection.changed().catch(reportError) // the call is stored, so `send` must not reject
      return id
    },

    /** @param {string} action @param {unknown} [argument] */
    async call(action, argument) {
      const request = { call: action, argument: checked(action, argument) }
      await connection.firstDial
      if (!connection.link) throw new MeshError(NOT_CONNECTED)
      const reply = await connection.link.ask(request)
      if (!reply || reply.error) throw new MeshError(reply?.error ?? IN_DOUBT)
      return reply.value
    },

    /** @param {string} action @param {unknown} argument @param {(value: unknown) => void} show */
    watch(action, argument, show) {
      /** @type {Watch} */
      const watch = { action, argument: checked(action, argument), show, key: stringify([action, argument]) }
      watches.add(watch)
      store.load(watch.key).then(([last]) => {
        if (last !== undefined && !watch.isLive && watches.has(watch)) notify(show, last)
      })
      connection.open(watch)
      return () => {
        watches.delete(watch)
        watch.cancel?.()
        if (watch.error) connection.report()
      }
    },

    /** @param {FailedCall} call */
    retry: ({ id }) => store.resolve(id, true).then(() => connection.changed()),

    /** @param {FailedCall} call */
    dismiss: ({ id }) => store.resolve(id, false).then(() => connection.changed()),

    /** @param {string} link */
    async signIn(link) {
      const code = LINK.exec(link.replace(/\s/g, ''))?.[1]
      if (!code) throw new MeshError(failure('invalid_request', 'expected the link of crdtmesh pages invite'))
      await connection.signIn(code)
    },
  }
}
