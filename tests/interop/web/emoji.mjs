// Random histories of three editors that edit inside emoji, and the text that Yjs reads from updates.
//
//   node emoji.mjs write COUNT   prints COUNT histories; each step has an update, and the text after it
//   node emoji.mjs read FILE     prints the text of each list of updates in the file
import { readFileSync } from 'node:fs'
import * as Y from 'yjs'

const STEPS = 30
const CHARACTERS = [...'😀😎🎉𝄞aé7€']

function history(seed) {
  let state = seed * 7919
  const below = (end) => {
    state = (state * 48271) % 2147483647
    return state % end
  }
  const editors = [1, 2, 3].map((clientID) => Object.assign(new Y.Doc(), { clientID }))
  const all = new Y.Doc()
  const steps = []
  while (steps.length < STEPS) {
    const editor = editors[below(editors.length)]
    if (below(2)) Y.applyUpdate(editor, Y.encodeStateAsUpdate(all))
    editor.once('update', (update) => {
      Y.applyUpdate(all, update)
      steps.push({ update: Buffer.from(update).toString('hex'), text: all.getText('body').toString() })
    })
    const text = editor.getText('body')
    const at = below(text.length + 1)
    const length = Math.min(1 + below(3), text.length - at)
    const kind = length ? below(5) : 0
    if (kind < 2) text.insert(at, Array.from({ length: 1 + below(8) }, () => CHARACTERS[below(8)]).join(''))
    else if (kind < 4) text.delete(at, length)
    else text.format(at, length, { size: steps.length })
  }
  return steps
}

function textOf(updates) {
  const doc = new Y.Doc()
  for (const update of updates) Y.applyUpdate(doc, Buffer.from(update, 'hex'))
  return doc.getText('body').toString()
}

const [command, argument] = process.argv.slice(2)
const result =
  command === 'write'
    ? Array.from({ length: Number(argument) }, (_, index) => history(index + 1))
    : JSON.parse(readFileSync(argument, 'utf8')).map(textOf)
console.log(JSON.stringify(result))
