// The actors of test_second_release.py.
import { actor, connect, PNCounter, Stateless, StatusError } from 'crdtmesh'

const books = {
  find() {
    throw new StatusError('not_found', 'p1')
  },
  book: (total, payment) => total.increment(Number(payment.amountCents)),
}

const desk = {
  ask: (_, peer, turn) => turn.call(peer, 'find').catch((error) => error.grpcStatus),
  fields: (_, payment) => Object.keys(payment),
  async pay(_, payment, turn) {
    await turn.call('python', 'book', payment, { operationId: 'book' })
    if (!('discountCents' in payment)) throw new Error('the printer is jammed until the next release')
  },
}

await connect().serve(
  'shop',
  actor('typescript', PNCounter, books),
  actor('typescript-desk', Stateless, desk, { retries: { pay: { attempts: 1 } } }),
)
