/** Lists and schedules durable calls. */

import { create } from '@bufbuild/protobuf'
import { fullName } from './handles.js'
import { invocation } from './invocations.js'
import { warn } from './logging.js'
import type { Transport } from './transport.js'
import { Actors } from './wire/crdtmesh/v1/actors_pb.js'
import { type ListKeptCallsResponse, ScheduleRequestSchema } from './wire/crdtmesh/v1/kept_calls_pb.js'

export interface KeptCall {
  /** For `retryCalls` and `dropCalls`, and the same on every node. For a job, this is the job's id. */
  readonly id: string
  readonly kind: 'call' | 'timer' | 'schedule' | 'job' | 'message' | 'event'
  /** `waiting` is for its due time or a host. `given up` is a dead letter, which is listed for a week. */
  readonly phase: 'waiting' | 'running' | 'given up'
  /** Such as `shop/report`. */
  readonly actor: string
  readonly action: string
  /** When it is due next, or when it became a dead letter. */
  readonly at: Date
  /** A cron expression with its zone, or the period of a timer; empty if the call does not repeat. */
  readonly times: string
  /** The error of its last attempt. */
  readonly reason: string
  /** Who requested it: an actor, or a client's role and name. */
  readonly by: string
  /** The progress of a running job, from 0 to 1, and its current step. */
  readonly fraction: number
  readonly text: string
}

export interface ScheduleOptions {
  /** Minute, hour, day, month and weekday, or a name such as `@daily`. */
  cron: string
  /** The time zone of `cron`; UTC if not set. */
  zone?: string
  /** No attempt starts more than this many seconds after an occurrence. */
  expires?: number
  /** The actor's template, if it is an instance. */
  template?: string
}

export async function keptCalls(mesh: Transport): Promise<KeptCall[]> {
  return callsIn(await mesh.ask(Actors.method.keptCalls, {}))
}

export async function allKeptCalls(mesh: Transport): Promise<KeptCall[]> {
  const calls: KeptCall[] = []
  for (let pageToken = ''; ;) {
    const page = await mesh.ask(Actors.method.keptCalls, { pageToken })
    calls.push(...callsIn(page))
    pageToken = page.nextPageToken
    if (!pageToken) return calls
  }
}

function callsIn({ calls, incompleteNodes }: ListKeptCallsResponse): KeptCall[] {
  if (incompleteNodes.length) warn('the list may lack timers of silent nodes', { nodes: incompleteNodes })
  return calls.map(({ actor, atMs, id, kind, phase, action, times, reason, by, fraction, text }) => ({
    ...({ id, kind, phase, action, times, reason, by, fraction, text } as KeptCall),
    actor: actor ? fullName(actor) : '',
    at: new Date(Number(atMs)),
  }))
}

export async function schedule(
  mesh: Transport,
  [system, name]: readonly [string, string],
  action: string,
  argument: unknown,
  { cron, zone = '', expires, template = '' }: ScheduleOptions,
): Promise<Date> {
  const call = invocation(
    { system, name, parent: template },
    action,
    argument,
    expires === undefined ? {} : { expires },
  )
  const request = create(ScheduleRequestSchema, { call, cron, zone })
  const { nextMs, warnings } = await mesh.ask(Actors.method.schedule, request)
  for (const warning of warnings) warn(warning, { type: 'CrdtmeshWarning' })
  return new Date(Number(nextMs))
}
