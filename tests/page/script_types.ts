// What TypeScript must accept and refuse of mesh.d.ts. `Inn` has the format of `crdtmesh types`.

import { connect } from '../../crdtmesh/edge/pages/script/mesh.js'

interface Inn {
  [instance: `waiter/${string}`]: {
    order(named: { seat: string; dish: string }): Promise<null>
    total(): Promise<number>
    unpaid(): AsyncIterable<Array<{ id: string }>>
  }
}

const mesh = await connect<Inn['waiter/me']>()
export const id: string = await mesh.send('order', { seat: '1', dish: 'soup' }, { idempotent: true })
export const total: number = await mesh.call('total')
export const cancel: () => void = mesh.watch('unpaid', null, (lines) => lines.map((line) => line.id))

// @ts-expect-error: there is no such action
mesh.send('odrer', { seat: '1', dish: 'soup' })
// @ts-expect-error: the dish is missing
mesh.send('order', { seat: '1' })
// @ts-expect-error: the argument is missing
mesh.send('order')
// @ts-expect-error: the action does not yield
mesh.watch('total', null, () => {})
// @ts-expect-error: the action yields
mesh.call('unpaid')

const untyped = await connect()
untyped.send('anything', { at: 'all' })
untyped.watch('anything', null, () => {})
