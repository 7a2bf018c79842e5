import { amount, button, card, element, money, muted, row, sum, unsent } from './elements.js'

const SEATS = Array.from({ length: 12 }, (_, index) => String(index + 1))

/** Shows the tables, the menu and one table's bill. Returns a function that stops it. */
export function waiter(mesh, main) {
  const view = { seat: SEATS[0], menu: [], counts: [], lines: [], status: { unsent: [] } }
  const note = element('input', { placeholder: 'Note for the next dish', ariaLabel: 'Note for the next dish', maxLength: 200 })
  const [seats, menu, bill] = [element('nav', { className: 'seats', ariaLabel: 'Tables' }), element('div', {}), element('div', {})]
  main.replaceChildren(seats, note, menu, bill)
  const send = (action, argument) => mesh.send(action, argument, { idempotent: true }).catch(alert)

  /** Returns the open lines as they will be once the queue is sent. An order's id is its line's id. */
  function openLines() {
    const queued = unsent(view.status, 'order')
      .filter(({ id }) => !view.lines.some((line) => line.id === id))
      .map(({ id, argument }) => ({ ...view.menu.find((dish) => dish.id === argument.dish), ...argument, id, isQueued: true }))
    const ended = [...unsent(view.status, 'pay'), ...unsent(view.status, 'void')].flatMap((call) => call.argument)
    return [...view.lines, ...queued].filter((line) => !ended.includes(line.id))
  }

  function order(dish) {
    send('order', { seat: view.seat, dish: dish.id, note: note.value })
    note.value = ''
  }

  function lineRow(line) {
    const state = line.isQueued ? 'not sent yet' : line.served ? 'served' : 'in the kitchen'
    const cancel = () => confirm(`Cancel ${line.name}?`) && send('void', line.id)
    const label = [line.name ?? line.dish, muted([line.note, state].filter(Boolean).join(' · '))]
    return row(label, amount(line.cents ?? 0), button('✕', cancel, { ariaLabel: `Cancel ${line.name}` }))
  }

  function showTables(changes) {
    Object.assign(view, changes)
    const bySeat = Object.groupBy(openLines(), (line) => line.seat)
    seats.replaceChildren(
      ...SEATS.map((seat) => button(seat, () => showTables({ seat }), { className: bySeat[seat] ? 'taken' : '', ariaPressed: seat === view.seat })),
    )
    const due = bySeat[view.seat] ?? []
    // The bill may be out of sight, so each dish shows how often the table has it.
    for (const { dish, count } of view.counts) count.textContent = due.filter((line) => line.name === dish.name).length || ''
    const total = money(sum(due.map((line) => line.cents ?? 0)))
    const pay = () => confirm(`Has table ${view.seat} paid ${total}?`) && send('pay', due.map((line) => line.id))
    const footer = due.length ? button(`Pay ${total}`, pay, { className: 'primary' }) : muted('Nothing is open.')
    bill.replaceChildren(card(`Table ${view.seat}`, due.map(lineRow), footer))
  }

  function showMenu(dishes) {
    const counts = dishes.map((dish) => ({ dish, count: element('span', { className: 'count' }) }))
    const dishButton = ({ dish, count }) => button([dish.name, muted([money(dish.cents), count])], () => order(dish))
    const courses = [...Map.groupBy(counts, ({ dish }) => dish.course)].flatMap(([course, own]) => [
      element('h2', {}, course),
      element('div', { className: 'dishes' }, own.map(dishButton)),
    ])
    menu.replaceChildren(...(dishes.length ? courses : [card('The menu is empty', 'Import it with crdtmesh table import.')]))
    showTables({ menu: dishes, counts })
  }

  const stops = [
    mesh.onstatus((status) => showTables({ status })),
    mesh.watch('menu', null, showMenu),
    mesh.watch('unpaid', null, (lines) => showTables({ lines })),
  ]
  return () => stops.forEach((stop) => stop())
}
