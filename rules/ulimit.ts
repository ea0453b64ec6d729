/**
 * Defines Docker's names for process resource limits (ulimits), which are the ulimit(3) names in
 * lower case. Managers refuse unknown names, and agents apply the limits.
 */

export const NO_LIMIT: number = -1

const NAMES: ReadonlySet<string> = new Set([
  ...['core', 'cpu', 'data', 'fsize', 'locks', 'memlock', 'msgqueue', 'nice', 'nofile', 'nproc'],
  ...['rss', 'rtprio', 'rttime', 'sigpending', 'stack'],
])

export function hasUlimit(name: string): boolean {
  return NAMES.has(name)
}
