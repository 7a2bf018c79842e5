// The canteen's menu. The Go till reads its prices from this actor's state.
import { actor, connect, LWWMap, StatusError } from 'crdtmesh'

interface Dish {
  name: string
  priceCents: number
}

/** If two nodes change a dish during a partition, the later change wins. */
const menu = actor('Menu', LWWMap<Dish>, {
  Put(state, dish: Dish) {
    if (dish.priceCents <= 0) throw new StatusError('invalid_argument', 'a dish needs a price')
    state.put(dish.name, dish)
    return dish
  },
})

const mesh = connect({ fromEnvironment: true })
const host = await mesh.serve('canteen', menu)
await host.leaveOnSignal()
mesh.close()
