/**
 * Tells which fields a release knows where neither a schema nor the initial state declares them.
 *
 * Types are erased, but a handler that sets a field has the field's name in its source. A host therefore stores which
 * of a state's keys its code names. A key that another release names, and this one does not, is an unknown field. A
 * program never finds such a key in a state that only it has written, so it can drop its own keys in any way.
 *
 * A word in a comment or the name of a variable does not show that a release knows a field. So the keys that the code
 * uses as properties are recorded too, and another release knows those only if it uses them as properties itself.
 */

/** The names in the source of an actor's handlers. The functions that they call are not visible. */
export interface CodeNames {
  words: ReadonlySet<string>
  /** The words that are used as properties, as in `line.note`, `line['note']`, `{ note }` and `{ note: 1 }`. */
  properties: ReadonlySet<string>
}

const WORD = /[\p{ID_Start}$_][\p{ID_Continue}$]*/gu
const COMMENT = /\/\/.*|\/\*[\s\S]*?\*\//
const STRING = /'(?:\\.|[^'\\\n])*'|"(?:\\.|[^"\\\n])*"|`(?:\\[\s\S]|[^`\\])*`/
const TOKEN = new RegExp(`${COMMENT.source}|${STRING.source}|${WORD.source}|\\.{3}|\\S`, 'gu')
const cache = new WeakMap<object, CodeNames>()

export const NO_NAMES: ReadonlySet<string> = new Set()
export const NO_CODE: CodeNames = { words: NO_NAMES, properties: NO_NAMES }

export function codeNamesOf(actor: { handlers: object } | undefined): CodeNames {
  if (!actor) return NO_CODE
  let names = cache.get(actor)
  if (!names) {
    const sources = Object.values(actor.handlers).map(String)
    names = { words: new Set(sources.join('\n').match(WORD)), properties: new Set(sources.flatMap(propertiesIn)) }
    cache.set(actor, names)
  }
  return names
}

/** Returns the properties in a handler's source, except for methods and the members of its state parameter. */
function propertiesIn(source: string): string[] {
  const tokens = (source.match(TOKEN) ?? []).filter((token) => !/^\/[/*]/.test(token))
  const parameters = tokens.findIndex((token) => token === '(' || token === '=')
  const state = tokens[tokens[parameters] === '(' ? parameters + 1 : parameters - 1]
  const brackets: string[] = []
  return tokens.flatMap((token, at) => {
    if ('([{'.includes(token)) brackets.push(token)
    if (')]}'.includes(token)) brackets.pop()
    const [before = '', after = ''] = [tokens[at - 1], tokens[at + 1]]
    const isKey = brackets.at(-1) === '{' && ['{', ','].includes(before) && [':', ',', '}'].includes(after)
    if (/^['"]/.test(token)) {
      const isIndex = before === '[' && after === ']'
      return isKey || isIndex || after === 'in' ? [token.slice(1, -1)] : []
    }
    const isOfState = tokens[at - 2] === state && tokens[at - 3] !== '.'
    return isKey || (before === '.' && after !== '(' && !isOfState) ? [token] : []
  })
}

/** Returns the keys of the objects in a value, at any depth, that pass a test. */
export function keysIn(value: unknown, isWanted: (key: string) => boolean, found = new Set<string>()): Set<string> {
  if (Array.isArray(value)) {
    for (const item of value) keysIn(item, isWanted, found)
  } else if (typeof value === 'object' && value !== null) {
    for (const key of Object.keys(value)) {
      if (isWanted(key)) found.add(key)
      keysIn((value as Record<string, unknown>)[key], isWanted, found)
    }
  }
  return found
}
