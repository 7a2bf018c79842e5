/** The SDK's log. */

/** The fields of a log line. `err` is what a handler threw. */
export type LogFields = Readonly<Record<string, unknown>>

/** Receives the SDK's log. A logger of pino or Bunyan fits, and so does `console`. */
export interface Logger {
  warn(fields: LogFields, message: string): void
  error(fields: LogFields, message: string): void
}

/** The most causes in an error's stack trace, because causes may form a cycle. */
const CAUSES_MAX = 8

const DEFAULT_LOGGER: Logger = {
  warn: ({ type = 'crdtmesh', ...fields }, message) => process.emitWarning(lineOf(message, fields), String(type)),
  // Only the stack is printed, because the other properties of an error often hold a request and its credentials.
  error: ({ err, ...fields }, message) =>
    console.error(`crdtmesh: ${lineOf(message, fields)}\n${stackOf(err) || describe(err)}`),
}

let logger = DEFAULT_LOGGER

/**
 * Replaces the logger of this process: `setLogger(pino())`. Without an argument it restores the default, which prints
 * errors to standard error, and emits warnings with `process.emitWarning`.
 */
export function setLogger(replacement: Logger = DEFAULT_LOGGER): void {
  logger = replacement
}

export function warn(message: string, fields: LogFields = {}): void {
  log('warn', message, fields)
}

export function log(level: keyof Logger, message: string, fields: LogFields): void {
  try {
    logger[level](fields, message)
  } catch {
    DEFAULT_LOGGER[level](fields, message) // a broken logger must not stop the host
  }
}

function lineOf(message: string, fields: LogFields): string {
  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${JSON.stringify(value)}`)
  return [message, ...pairs].join(' ')
}

/** Returns the error message for anything that a handler threw. Never throws. */
export function describe(reason: unknown): string {
  try {
    if (reason instanceof Error) return reason.name === 'Error' && reason.message ? `${reason.message}` : String(reason)
    return `the handler threw ${typeof reason === 'object' ? JSON.stringify(reason) : String(reason)}`
  } catch {
    return 'the handler threw something that has no text'
  }
}

/** Returns the stack of an error and those of its causes: the error of `fetch`, for example, says little by itself. */
export function stackOf(reason: unknown, causes = CAUSES_MAX): string {
  try {
    if (!(reason instanceof Error) || typeof reason.stack !== 'string') return ''
    const cause = causes ? stackOf(reason.cause, causes - 1) : ''
    return cause ? `${reason.stack}\nCaused by: ${cause}` : reason.stack
  } catch {
    return ''
  }
}
