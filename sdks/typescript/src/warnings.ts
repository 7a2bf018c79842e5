/** Warnings that would repeat with every call. */
import { type LogFields, warn } from './logging.js'

// There are a few warnings for each declared action.
const warned = new Set<string>()

/** Logs a warning, unless it is empty or was logged before. With the fields of a call, it is logged once per action. */
export function warnOnce(warning: string | null | undefined, fields: LogFields = {}): void {
  if (!warning) return
  const key = [fields.system, fields.actor, fields.action, warning].join('\n')
  if (warned.has(key)) return
  warned.add(key)
  warn(warning, fields)
}
