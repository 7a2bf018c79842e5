/** The version of this SDK. It works with nodes of this version and of every later one. */
export const VERSION = '0.3.0'

/** Compares versions such as `0.10.2`. */
export function isOlder(version: string, than: string): boolean {
  const ours = version.split('.')
  const theirs = than.split('.')
  for (const [index, part] of ours.entries()) {
    const difference = Number.parseInt(part, 10) - Number.parseInt(theirs[index] ?? '0', 10)
    if (difference) return difference < 0
  }
  return ours.length < theirs.length
}
