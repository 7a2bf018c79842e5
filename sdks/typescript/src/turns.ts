/** Runs the turns of one host stream, sequentially per actor and concurrently across actors. */

import { setMaxListeners } from 'node:events'
import { type Hosted, Stateless } from './actors.js'
import { Answers } from './answers.js'
import { Cell, type Task } from './cell.js'
import { overlaps } from './concurrent.js'
import { type ActorName, actorKey } from './handles.js'
import { type Arrival, Inbox } from './inbox.js'
import { JOB_METADATA } from './jobs.js'
import { ActionSlots } from './limits.js'
import { warn } from './logging.js'
import { NestedCalls, type NodeLink } from './nested.js'
import { Progress } from './progress.js'
import type { Stream } from './stream.js'
import { StreamingCalls } from './streaming-calls.js'
import { Turn } from './turn.js'
import { watchdog } from './watchdog.js'
import type { HostBatchSchema, TurnBatch } from './wire/crdtmesh/v1/actors_pb.js'

/** The time in which a host gives unfinished jobs back to its node, and answers its last calls. */
const RETURN_MS = 1_000

export class Turns {
  readonly answers: Answers
  readonly #inbox: Inbox
  readonly #link: NodeLink
  readonly #actors: Map<string, Hosted>
  readonly #open = new Map<bigint, Task>()
  /** The turns of jobs that are running and not cancelled. */
  readonly #jobs = new Set<bigint>()
  readonly #slots = new ActionSlots()
  readonly #streams = new StreamingCalls()
  readonly #shutdown = new AbortController()
  #stage: 'serving' | 'finishing' | 'leaving' = 'serving'
  /** Whether the drain timeout is over. */
  #isOverdue = false
  #drainEndsAt = 0
  #drainTimer: NodeJS.Timeout | undefined
  #returnTimer: NodeJS.Timeout | undefined
  // The names that the node has bound, by handle.
  readonly #cells = new Map<number, Cell>()
  readonly #actions = new Map<number, string>()
  readonly #types = new Map([[0, '']])
  /**
   * The actors that were used and not released since. The node reuses handles, and an actor must keep its state and its
   * queue when it gets a new handle.
   */
  readonly #active = new Map<string, Cell>()

  constructor(actors: readonly Hosted[], stream: Stream<typeof HostBatchSchema>, mesh: NodeLink['mesh']) {
    this.#link = { mesh, run: '', nodeName: '', aliases: {} }
    this.#actors = new Map(actors.map((actor) => [actor.name, actor]))
    this.answers = new Answers(stream)
    this.#inbox = new Inbox(this.answers, {
      begin: (batch) => this.#begin(batch),
      start: (...turn) => this.#start(...turn),
      end: (batch) => this.#end(batch),
    })
    setMaxListeners(0, this.#shutdown.signal) // every running handler may listen
  }

  /** Asks for no new jobs, and for no further turns once the running jobs have ended or their time is over. */
  leave(drainTimeoutMs: number): void {
    if (this.#stage === 'leaving') return
    this.#drainEndsAt = performance.now() + drainTimeoutMs
    if (this.#stage === 'serving' && this.#jobs.size) this.answers.finish(this.#drainLeftMs())
    this.#stage = 'finishing'
    clearTimeout(this.#drainTimer)
    this.#drainTimer = setTimeout(() => this.#endDrain(), Math.min(drainTimeoutMs, 2 ** 31 - 1))
    this.#shutdown.abort()
    this.#leaveAfterJobs()
  }

  #leaveAfterJobs(): void {
    if (this.#stage === 'finishing' && !this.#jobs.size) this.#leaveNow()
  }

  #leaveNow(): void {
    this.#stage = 'leaving'
    this.answers.leave(this.#drainLeftMs())
  }

  #drainLeftMs(): number {
    return Math.floor(Math.min(Math.max(0, this.#drainEndsAt - performance.now()), 2 ** 31 - 1))
  }

  #endDrain(): void {
    this.#isOverdue = true
    if (this.#stage === 'finishing') this.#leaveNow()
    // All jobs that still run were cancelled earlier, or the node cancels them now. A handler that ignores this does
    // not delay the host's shutdown.
    if ([...this.#open.values()].some((task) => task.progress)) {
      this.#returnTimer ??= setTimeout(() => this.answers.stream.cancel(), RETURN_MS)
    }
  }

  #jobEnded(turn: bigint): void {
    if (this.#jobs.delete(turn)) this.#leaveAfterJobs()
  }

  /** Aborts all open turns, because the stream has ended. */
  close(): void {
    this.#stage = 'leaving'
    clearTimeout(this.#drainTimer)
    clearTimeout(this.#returnTimer)
    this.#inbox.close()
    for (const task of this.#open.values()) cancel(task)
    this.#streams.close()
  }

  /** Takes a batch from the node. It is processed once everything that has arrived with it is read. */
  take(batch: TurnBatch): void {
    for (const turn of batch.cancelled) cancel(this.#open.get(turn))
    this.#inbox.add(batch)
  }

  /** Applies the parts of a batch that precede its turns: bindings, releases and states. */
  #begin(batch: TurnBatch): void {
    if (batch.registered) {
      this.#link.run = batch.node
      this.#link.nodeName = batch.nodeName
      this.#link.aliases = batch.aliases
    }
    if (batch.shuttingDown) this.#shutdown.abort()
    for (const notice of batch.notices) warn(notice)
    for (const { handle, target } of batch.bindings) {
      if (target.case === 'actor') this.#bind(handle, target.value)
      else if (target.case === 'action') this.#actions.set(handle, target.value)
      else if (target.case === 'typeUrl') this.#types.set(handle, target.value)
    }
    for (const handle of batch.released) {
      const { actor } = this.#cell(handle)
      this.#active.delete(actorKey(actor))
      this.#bind(handle, actor) // a busy cell finishes its abandoned turn separately
    }
    for (const update of batch.states) this.#cell(update.actor).add(update)
  }

  #start({ batch, at, extras }: Arrival, index: number, turn: bigint): void {
    this.answers.open++
    const extra = extras.get(turn)
    let cell = this.#cell(batch.actor[index] ?? 0)
    const isJob = JOB_METADATA in (extra?.metadata ?? {}) && cell.hosted?.State === Stateless
    // A job may run for days, so it gets its own queue and does not block the actor's other turns.
    if (isJob) cell = cell.sibling()
    if (isJob) this.#jobs.add(turn)
    const progress = isJob ? new Progress((...step) => this.answers.step(turn, ...step)) : undefined
    const action = this.#actions.get(batch.action[index] ?? 0) ?? ''
    if (overlaps(cell.hosted, action)) cell = cell.sibling()
    const timeoutMs = batch.timeoutMs[index]
    const deadline = timeoutMs && !extra?.isQueued ? at + timeoutMs : undefined
    const repeatCalls = cell.hosted?.options.retries?.[action]?.repeatCalls
    const terms = { number: turn, isJob, deadline, repeatCalls }
    const calls = new NestedCalls(this.#link, cell.actor, action, terms)
    const context = new Turn(cell.actor, extra, progress?.report, this.#shutdown.signal, calls)
    const limit = isJob ? cell.hosted?.options.limits?.[action] : undefined
    const slot = limit ? `${actorKey(cell.actor)}/${action}` : ''
    let endAllowance: (() => void) | undefined
    const task: Task = {
      turn,
      action,
      typeUrl: this.#types.get(batch.typeUrl[index] ?? 0) ?? '',
      payload: batch.payload[index] ?? new Uint8Array(),
      context,
      progress,
      isQueued: extra?.isQueued ?? false,
      ignoredFields: extra?.ignoredFields,
      afterTurn: extra?.afterTurn,
      isCancelled: this.#inbox.isCancelled(turn),
      deadline,
      onStart: () => {
        // Queued work has no waiting caller, so its timeout begins now.
        endAllowance = watchdog?.allow(isJob || !timeoutMs ? Infinity : (deadline ?? performance.now() + timeoutMs))
      },
      onEnd: () => {
        endAllowance?.()
        this.#open.delete(turn)
        if (isJob) this.#jobEnded(turn)
        if (limit) this.#slots.release(slot)
      },
    }
    this.#open.set(turn, task)
    cell = this.#streams.route(task, cell)
    if (limit) this.#slots.acquire(slot, limit, () => cell.add(task))
    else cell.add(task)
  }

  /** Applies the parts of a batch that follow its turns. */
  #end(batch: TurnBatch): void {
    for (const turn of batch.cancelled) this.#jobEnded(turn)
    for (const turn of batch.recalled) {
      const task = this.#open.get(turn)
      if (!task || task.isClaimed) continue
      task.isClaimed = true
      this.answers.giveBack(turn)
      task.onEnd()
    }
    if (!batch.left) return
    this.answers.end()
    if (this.#isOverdue) this.#endDrain() // a job may have been in flight when the time was over
  }

  #bind(handle: number, actor: ActorName): void {
    this.#cells.set(handle, this.#active.get(actorKey(actor)) ?? this.#inactiveCell(actor))
  }

  #inactiveCell(actor: ActorName): Cell {
    const hosted = this.#actors.get(actor.parent || actor.name)
    const cell = this.#streams.heldCell(actor) ?? new Cell(actor, hosted, this.answers)
    cell.isActive = false
    return cell
  }

  #cell(handle: number): Cell {
    const cell = this.#cells.get(handle)
    if (!cell) throw new RangeError(`the node violated the stream protocol: handle ${handle} is not bound`)
    if (!cell.isActive) this.#active.set(actorKey(cell.actor), cell)
    cell.isActive = true
    return cell
  }
}

/** Aborts a running turn, or keeps a queued turn from starting. */
function cancel(task: Task | undefined): void {
  if (!task) return
  task.isCancelled = true
  task.context.abort()
}
