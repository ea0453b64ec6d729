/** Compares kernel versions, because some features depend on them. */

/** Whether a kernel release, such as `6.1.0-18-amd64`, is at least the given version. */
export function isAtLeast(release: string, [major, minor]: readonly [number, number]): boolean {
  const match = /^(\d+)\.(\d+)/.exec(release)
  if (match === null) return false
  const found = Number(match[1])
  return found > major || (found === major && Number(match[2]) >= minor)
}
