/**
 * Ends a blocked host of `--host-command`, which its node then restarts.
 *
 * It must not fail a call that would still succeed, so it also waits for the deadlines of all started turns.
 */
import { createRequire } from 'node:module'
import { Worker } from 'node:worker_threads'
import { commandId } from './environment.js'
import { warn } from './logging.js'

const LIMIT_MS = 60_000
/** The thread counts its own checks and not the time, so a process that was suspended as a whole is not blocked. */
const CHECKS = 60
const NEVER = 2 ** 31 - 1

// This is source text, because a bundler would leave out a file. Only a signal ends a process from one of its threads.
const THREAD = `
const { missed, lastPeriod, periodMs, originMs, message } = require('node:worker_threads').workerData
setInterval(() => {
  const period = (Number(process.hrtime.bigint()) / 1e6 - originMs) / periodMs
  if (Atomics.add(missed, 0, 1) <= ${CHECKS} || period <= Atomics.load(lastPeriod, 0)) return
  try {
    require('node:fs').writeSync(2, message)
  } finally {
    process.kill(process.pid, 'SIGKILL')
  }
}, periodMs)`

export class Watchdog {
  readonly #periodMs: number
  /** The checks that the event loop has missed in a row. */
  readonly #missed = new Int32Array(new SharedArrayBuffer(4))
  /** The largest key of `#turns`. */
  readonly #lastPeriod = new Int32Array(new SharedArrayBuffer(4))
  /** The number of started turns, by the period in which their deadline passes. */
  readonly #turns = new Map<number, number>()

  constructor(private readonly limitMs: number) {
    this.#periodMs = limitMs / CHECKS
  }

  /** Watches the event loop until the result is called. */
  start(): () => void {
    const workerData = {
      missed: this.#missed,
      lastPeriod: this.#lastPeriod,
      periodMs: this.#periodMs,
      originMs: Number(process.hrtime.bigint()) / 1e6 - performance.now(),
      message: `crdtmesh: the event loop has been blocked for ${this.limitMs / 1_000} s, so the host ends\n`,
    }
    const respond = () => Atomics.store(this.#missed, 0, isInspected() ? -NEVER : 0)
    respond()
    const thread = new Worker(THREAD, { eval: true, execArgv: [], workerData })
    thread.on('error', warnOfNoThread).unref()
    const timer = setInterval(respond, this.#periodMs).unref()
    return () => {
      clearInterval(timer)
      void thread.terminate()
    }
  }

  /** Keeps the process until a deadline by `performance.now()`, or until the result is called. */
  allow(deadline: number): () => void {
    const period = Math.min(Math.ceil(deadline / this.#periodMs), NEVER)
    this.#count(period, 1)
    return () => this.#count(period, -1)
  }

  #count(period: number, change: number): void {
    const count = (this.#turns.get(period) ?? 0) + change
    if (count) this.#turns.set(period, count)
    else this.#turns.delete(period)
    if (period < Atomics.load(this.#lastPeriod, 0)) return
    Atomics.store(this.#lastPeriod, 0, count ? period : Math.max(0, ...this.#turns.keys()))
  }
}

/** Whether a debugger can attach. Importing the module fails in a build of Node.js without the inspector. */
function isInspected(): boolean {
  return process.features.inspector && createRequire(process.execPath)('node:inspector').url() !== undefined
}

function warnOfNoThread(reason: unknown): void {
  warn(`no worker thread, so a blocked host is not restarted: ${(reason as Error).message}`)
}

/** The hosts of a process share one watchdog, because each may block the others. */
export const watchdog = commandId() ? new Watchdog(LIMIT_MS) : undefined

let hostCount = 0
let stop: (() => void) | undefined

/** Watches the event loop until a host has ended. The program may take any time for its own start and end. */
export async function watchUntil(ended: Promise<void>): Promise<void> {
  try {
    if (hostCount++ === 0) stop = watchdog?.start()
  } catch (reason) {
    warnOfNoThread(reason)
  }
  await ended
  if (--hostCount === 0) stop?.()
}
