/** Names the standard Linux paths that tsswarm uses and the limit on their length, and compares paths. */

export const RESOLV_CONF = '/etc/resolv.conf'
export const CGROUP_ROOT = '/sys/fs/cgroup'
/** Linux refuses longer paths. */
export const PATH_LENGTH_MAX = 4_096

/** Returns the way from the folder to the path, which may be empty, or undefined if it is outside. */
export function findSubpath(path: string, folder: string): string | undefined {
  const [inner, outer] = [namesOf(path), namesOf(folder)]
  const isInside = outer.every((name, at) => inner[at] === name) && !inner.includes('..')
  return isInside ? inner.slice(outer.length).join('/') : undefined
}

export function namesOf(path: string): readonly string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.')
}

/** Matches a relative path without the names `.` and `..`. */
export const INNER_PATH: RegExp = /^(?!\.\.?(?:\/|$))(?!.*\/\.{0,2}(?:\/|$))[^/]/s
