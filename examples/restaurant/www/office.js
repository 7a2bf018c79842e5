import { amount, button, card, muted, money, row, sum } from './elements.js'

/** Shows today's takings and the last closings. Returns a function that stops it. */
export function office(mesh, main) {
  const view = { today: { by_waiter: {}, unpaid: 0 }, closings: [], status: { unsent: [] } }
  const close = () => confirm('Close the day? Check first that no phone has calls to send.') && mesh.send('close').catch(alert)

  const takings = (byWaiter) => [
    ...Object.entries(byWaiter).map(([name, cents]) => row(name, amount(cents))),
    Object.assign(row('Total', amount(sum(Object.values(byWaiter)))), { className: 'row total' }),
  ]

  function show(changes) {
    const { today, closings, status } = Object.assign(view, changes)
    // A closing that waited offline would close some later day.
    const disabled = status.state !== 'live' || status.unsent.length > 0
    const day = (closing) => new Date(closing.at).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' })
    main.replaceChildren(
      card('Today', takings(today.by_waiter), muted(`Still unpaid: ${money(today.unpaid)}`), button('Close the day', close, { className: 'primary', disabled })),
      ...closings.map((closing) => card(`Closing ${closing.id}`, muted(day(closing)), takings(closing.by_waiter))),
    )
  }

  const stops = [
    mesh.onstatus((status) => show({ status })),
    mesh.watch('today', null, (today) => show({ today })),
    mesh.watch('closings', null, (closings) => show({ closings })),
  ]
  return () => stops.forEach((stop) => stop())
}
