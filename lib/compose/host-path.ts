/**
 * Functions for paths on the client's machine. They work on strings and never touch the file
 * system. Compose files may come from Windows, so absolute Windows paths are recognised and
 * preserved.
 */

const WINDOWS = /^(?:[A-Za-z]:[\\/]|[\\/]{2}[^\\/.?]+[\\/]+[^\\/]+)/

export function isAbsolute(path: string): boolean {
  return path.startsWith('/')
}

export function isWindowsAbsolute(path: string): boolean {
  return WINDOWS.test(path)
}

/**
 * Returns the shortest form of a path, without `.` and repeated slashes. `..` is only kept at the
 * start of a relative path.
 */
export function cleanPath(path: string): string {
  const parts: string[] = []
  for (const part of path.split('/')) {
    if (part === '' || part === '.') continue
    if (part !== '..') parts.push(part)
    else if (parts.length > 0 && parts.at(-1) !== '..') parts.pop()
    else if (!isAbsolute(path)) parts.push(part)
  }
  const joined = parts.join('/')
  if (isAbsolute(path)) return `/${joined}`
  return joined === '' ? '.' : joined
}

export function joinPath(folder: string, path: string): string {
  if (isWindowsAbsolute(`${folder}/`)) {
    const whole = isWindowsAbsolute(path) ? path : `${folder}/${path}`
    return cleanPath(whole.slice(0, 2) + whole.slice(2).replaceAll('\\', '/'))
  }
  return cleanPath(folder === '' ? path : `${folder}/${path}`)
}

export function folderOf(path: string): string {
  const slash = path.lastIndexOf('/')
  if (slash < 0) return '.'
  return cleanPath(path.slice(0, slash + 1))
}

export function nameOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1)
}

/** Replaces `~` at the start of a path with the home folder, if the home folder is known. */
export function expandHome(path: string, home: string | undefined): string {
  if (!path.startsWith('~') || home === undefined || home === '') return path
  return joinPath(home, path.slice(1))
}

/** Formats a path for use in messages. Paths inside `folder` are shown relative to it. */
export function showPath(path: string, folder: string): string {
  const prefix = folder.endsWith('/') ? folder : `${folder}/`
  return path.startsWith(prefix) ? path.slice(prefix.length) : path
}
