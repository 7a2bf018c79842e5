import { button, card, element, muted, row, unsent } from './elements.js'

/** Shows a ticket for each table that waits. Returns a function that stops it. */
export function kitchen(mesh, main) {
  const view = { lines: [], status: { unsent: [] } }

  function lineRow(line) {
    const time = new Date(line.at).toLocaleTimeString(undefined, { timeStyle: 'short' })
    const label = [line.name, line.note && element('div', { className: 'warning' }, line.note), muted(`${time} · ${line.waiter}`)]
    const serve = () => mesh.send('serve', line.id, { idempotent: true }).catch(alert)
    return row(label, button('Served', serve, { ariaLabel: `Served: ${line.name}` }))
  }

  function show(changes) {
    Object.assign(view, changes)
    const served = unsent(view.status, 'serve').map((call) => call.argument)
    const bySeat = Map.groupBy(view.lines.filter((line) => !served.includes(line.id)), (line) => line.seat)
    const tickets = [...bySeat].map(([seat, lines]) => card(`Table ${seat}`, lines.map(lineRow)))
    main.replaceChildren(element('div', { className: 'tickets' }, tickets.length ? tickets : card('Nothing is waiting')))
  }

  const stops = [mesh.onstatus((status) => show({ status })), mesh.watch('waiting', null, (lines) => show({ lines }))]
  return () => stops.forEach((stop) => stop())
}
