/**
 * Collects the Compose files that a deployment stores with its revision (docs/stacks.md). They are
 * stored as they were written, so the values from the environment and from env files stay out.
 */
import { nameOf, showPath } from '../../lib/compose/host-path.ts'
import type { Project } from '../../lib/compose/project.ts'
import type { FileReader } from '../../lib/compose/read-file.ts'
import { decodeText } from '../../lib/text-file.ts'

export type OriginalFile = { readonly Name: string; readonly Text: string }

/** The maximum size of the names and texts of a revision's files together. */
const BYTES_MAX = 256 * 1024
const FILES_MAX = 100
export const ORIGINAL_LIMIT: string = `${FILES_MAX} files with ${BYTES_MAX / 1024} KiB together`

/** Returns the project's Compose files. Their names say nothing about folders outside the project. */
export function listOriginalFiles(
  { paths, folder }: Pick<Project, 'paths' | 'folder'>,
  read: FileReader,
): readonly OriginalFile[] {
  return paths.map((path) => {
    const shown = showPath(path, folder)
    const Name = path === '-' ? 'compose.yaml' : shown === path ? nameOf(path) : shown
    return { Name, Text: decodeText(read(path) ?? new Uint8Array(), Name) }
  })
}

export function areStorable(files: readonly OriginalFile[]): boolean {
  const all = files.map(({ Name, Text }) => Name + Text).join('')
  return files.length <= FILES_MAX && new TextEncoder().encode(all).length <= BYTES_MAX
}
