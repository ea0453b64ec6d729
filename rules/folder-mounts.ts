/** Relates the source of a bind mount to a folder that has become a volume (docs/folders.md). */

/** Returns the way from the folder to the path, which may be empty, or undefined if it is outside. */
export function findSubpath(path: string, folder: string): string | undefined {
  const [inner, outer] = [namesOf(path), namesOf(folder)]
  const isInside = outer.every((name, at) => inner[at] === name) && !inner.includes('..')
  return isInside ? inner.slice(outer.length).join('/') : undefined
}

function namesOf(path: string): readonly string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.')
}
