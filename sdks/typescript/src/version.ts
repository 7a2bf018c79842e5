/** The version of this SDK. It works with nodes of version 0.2.0 and later. */
export const VERSION = '2.0.0'

export const NODE_VERSION_MIN = '0.2.0'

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
