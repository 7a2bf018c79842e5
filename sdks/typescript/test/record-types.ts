// Compiled by record-types.test.js, and never run.
import { actor, connect, type Float, LWWMap, LWWRegister, ORSet, PNCounterMap, type Value } from 'crdtmesh'

interface Line {
  dish: string
  note?: string | undefined
  kilos: number | Float
  image: Uint8Array
  sides: readonly Line[]
  byGuest: Record<string, Line | null>
}

actor('order', LWWMap<Line>, { add: (state, line: Line) => state.put(line.kilos.toFixed(1), line) })
actor('last', LWWRegister<Line[] | null>, { dish: (state) => state.value?.[0]?.dish })
actor('menu', ORSet<Line>, { has: (state, line: Line) => state.has(line) })
actor('tickets', PNCounterMap, { last: (state): number => state.get('north') })
actor('untyped', LWWMap, { get: (state): Value | undefined => state.get('tea'), put: (state) => state.put('tea', 1) })

export const generic = <T extends Value>(state: LWWMap<T>): T | undefined => state.get('tea')
export const update = (line: Line) =>
  connect()
    .state('shop/order')
    .update('LWWMap', [['put', 'tea', line]])

// @ts-expect-error: a CRDT cannot hold a Date
export type Dated = LWWMap<{ at: Date }>
// @ts-expect-error: nor a function
export type Callable = LWWRegister<{ total(): number }>
// @ts-expect-error: only a field may be undefined
export type Absent = LWWMap<undefined>
