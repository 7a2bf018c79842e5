// Hosts the shopping list of the project's README.
import { actor, connect, ORSet } from 'crdtmesh'

interface Shopping {
  add(item: string): string[]
}

const mesh = connect({ addresses: process.argv[2] })
const host = await mesh.serve(
  'home',
  actor('shopping', ORSet<string>, {
    add(state, item: string) {
      state.add(item)
      return [...state].sort()
    },
  }),
)
console.log(await mesh.actor<Shopping>('home/shopping').add('milk'))

process.once('SIGINT', async () => {
  await host.leave()
  mesh.close()
})
