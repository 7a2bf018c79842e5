// What the three pages share.

const euros = new Intl.NumberFormat(undefined, { style: 'currency', currency: 'EUR' })

export const money = (cents) => euros.format(cents / 100)
export const sum = (amounts) => amounts.reduce((total, cents) => total + cents, 0)

/** Returns an element. Strings stay text, whatever users have typed, and false children are left out. */
export function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties)
  made.append(...children.flat().filter(Boolean))
  return made
}

export const button = (text, onclick, properties) => element('button', { onclick, ...properties }, text)
export const card = (title, ...children) => element('section', { className: 'card' }, element('h2', {}, title), ...children)
export const muted = (text) => element('small', {}, text)
export const amount = (cents) => element('span', { className: 'amount' }, money(cents))
export const row = (label, ...others) => element('div', { className: 'row' }, element('span', {}, label), ...others)

/** Returns the queued calls of an action. Results do not include them yet. */
export const unsent = (status, action) => status.unsent.filter((call) => call.action === action)
