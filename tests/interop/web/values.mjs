// Random histories of three editors that write unusual values, and the content that Yjs reads from updates.
//
//   node values.mjs write COUNT   prints COUNT histories; each has its updates, and the final content
//   node values.mjs read FILE     prints the content of each list of updates in the file
import { readFileSync } from 'node:fs'
import { inspect } from 'node:util'
import * as Y from 'yjs'

const STEPS = 80
const NUMBERS = [0, -1, 0.1, 1.5, 2 ** 31, 2 ** 53, 2 ** 63, 12345678901234567000, -(2 ** 63), 1e21, 1e308, 5e-324]
const WORDS = ['', 'tea', 'é😀', 'Party \ud83c', '\udf82!', '\0', '\\ud83c', '12345678901234567000']
const BEYOND_JSON = [undefined, -0, NaN, Infinity, 1234567890123456768n, -(2n ** 63n), new Uint8Array([0, 255])]

function history(seed) {
  let state = seed * 7919
  const below = (end) => {
    state = (state * 48271) % 2147483647
    return state % end
  }
  const pick = (items) => items[below(items.length)]
  const some = (make) => Array.from({ length: below(6) }, make)
  const value = (scalars, depth = 0) => {
    const kind = below(depth < 3 ? 4 : 2)
    if (kind === 2) return some(() => value(scalars, depth + 1))
    if (kind === 3) return Object.fromEntries(some(() => [pick(WORDS) + pick('zebra'), value(scalars, depth + 1)]))
    return pick(scalars)
  }
  const json = () => value([null, true, ...NUMBERS, ...WORDS])
  const any = () => value([null, false, ...NUMBERS, ...WORDS, ...BEYOND_JSON])
  const hook = () => {
    const made = new Y.XmlHook('chart')
    made.set('data', [any()])
    return made
  }
  const edits = [
    (text) => text.insert(below(text.length + 1), pick(WORDS) + 'ab'),
    (text) => text.insertEmbed(below(text.length + 1), { data: json() }),
    (text) => text.length && text.format(below(text.length), 1, { link: json() }),
    (text) => text.length && text.delete(below(text.length), 1),
    (_, doc) => doc.getMap('cells').set(pick('abcdef'), [any()]),
    (_, doc) => doc.getMap('cells').set(pick('gh'), new Y.Doc({ guid: 'page', meta: any(), autoLoad: !below(2) })),
    (_, doc) => doc.getMap('cells').set('nested', Y.Array.from([[any()]])),
    (_, doc) => doc.getMap('cells').get('nested')?.push([[any()]]),
    (_, doc) => doc.getArray('rows').push(some(() => [any()])),
    (_, doc) => doc.getArray('rows').length && doc.getArray('rows').delete(below(doc.getArray('rows').length)),
    (_, doc) => doc.getXmlFragment('page').push([hook()]),
  ]
  const editors = [1, 2, 3].map((clientID) => Object.assign(new Y.Doc(), { clientID }))
  const updates = []
  for (const editor of editors) editor.on('update', (update, origin) => origin === 'peer' || updates.push(update))
  while (updates.length < STEPS) {
    const editor = pick(editors)
    if (below(2)) for (const update of updates) Y.applyUpdate(editor, update, 'peer')
    pick(edits)(editor.getText('body'), editor)
  }
  const hex = updates.map((update) => Buffer.from(update).toString('hex'))
  return { updates: hex, content: contentOf(hex) }
}

/** Describes a document exactly: `inspect` shows BigInts, -0, halves of emoji and the order of keys. */
function contentOf(updates) {
  const doc = new Y.Doc()
  for (const update of updates) Y.applyUpdate(doc, Buffer.from(update, 'hex'))
  const cell = (each) => (each instanceof Y.Doc ? [each.guid, each.meta, each.autoLoad] : (each.toJSON?.() ?? each))
  const sorted = (entries) => [...entries].sort(([a], [b]) => (a < b ? -1 : 1))
  const content = [
    doc.getText('body').toDelta(),
    sorted(doc.getMap('cells').entries()).map(([key, each]) => [key, cell(each)]),
    doc.getArray('rows').toArray(),
    doc.getXmlFragment('page').toArray().map((each) => [each.hookName, each.toJSON()]),
  ]
  return inspect(content, { depth: null, maxArrayLength: null, breakLength: Infinity })
}

const [command, argument] = process.argv.slice(2)
const result =
  command === 'write'
    ? Array.from({ length: Number(argument) }, (_, index) => history(index + 1))
    : JSON.parse(readFileSync(argument, 'utf8')).map(contentOf)
console.log(JSON.stringify(result))
