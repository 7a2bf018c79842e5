// Shows the connection and the failed calls, and below them the page of the holder's template.

import { button, card, element, row } from './elements.js'
import { kitchen } from './kitchen.js'
import { connect } from './mesh.js'
import { office } from './office.js'
import { waiter } from './waiter.js'

const PAGES = { 'restaurant/waiter': waiter, 'restaurant/kitchen': kitchen, 'restaurant/office': office }
const CALLS = { order: 'An order', void: 'A cancellation', pay: 'A payment', serve: 'Serving', close: 'The closing' }

const mesh = await connect()
const byId = (id) => document.getElementById(id)
let shown = { key: '', stop() {} }

mesh.onstatus((status) => {
  const key = `${status.template} ${status.holder}`
  if (shown.key !== key) {
    shown.stop()
    shown = { key, stop: PAGES[status.template]?.(mesh, document.querySelector('main')) ?? (() => {}) }
  }
  const waiting = status.unsent.length ? `, ${status.unsent.length} to send` : ''
  byId('holder').textContent = status.holder ?? 'Restaurant'
  byId('state').textContent = (status.state === 'live' ? `connected to ${status.node}` : status.state) + waiting
  byId('state').className = status.state === 'live' ? '' : 'warning'
  byId('sign-in').hidden = status.state !== 'signed out'
  byId('notices').replaceChildren(...notices(status))
})

function* notices({ failed, broken, missing, update }) {
  for (const call of failed) {
    const table = call.argument?.seat ? ` for table ${call.argument.seat}` : ''
    const outcome = call.error.outcome === 'unknown' ? 'may have failed' : 'has failed'
    const retry = button('Retry', () => mesh.retry(call).catch(alert))
    const reason = element('span', { className: 'warning' }, call.error.message)
    yield card(`${CALLS[call.action] ?? call.action}${table} ${outcome}`, row(reason, retry, button('Dismiss', () => mesh.dismiss(call))))
  }
  for (const watch of broken) yield card('This page is out of date', `${watch.action}: ${watch.error.message}`)
  if (missing.length) yield element('p', { className: 'warning' }, `Orders taken at ${missing.join(' or ')} may be missing.`)
  if (update) yield button('Load the new version', () => location.reload(), { className: 'primary' })
}

byId('sign-in').onsubmit = (event) => {
  event.preventDefault()
  mesh.signIn(event.target.link.value).catch((error) => alert(error.message))
}
