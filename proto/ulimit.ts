/**
 * Docker's names for the resource limits of processes (ulimits), which are those of ulimit(3) in
 * lower case. Managers refuse unknown names, and agents apply the limits.
 */

/** This value of a soft or hard limit means that there is no limit. */
export const NO_LIMIT: number = -1

const NAMES: ReadonlySet<string> = new Set([
  ...['core', 'cpu', 'data', 'fsize', 'locks', 'memlock', 'msgqueue', 'nice', 'nofile', 'nproc'],
  ...['rss', 'rtprio', 'rttime', 'sigpending', 'stack'],
])

export function hasUlimit(name: string): boolean {
  return NAMES.has(name)
}
