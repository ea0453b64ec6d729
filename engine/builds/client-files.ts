/**
 * ClientFiles represents a folder on the buildx client's machine. The node fetches only the files
 * that the Dockerfile uses, and fetches each one once.
 */
import { chmod, readFile, stat } from 'node:fs/promises'
import { listIgnorePatterns } from '../../lib/dockerfile/ignore.ts'
import { checkFileSize } from '../../lib/dockerfile/limits.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { decodeText } from '../../lib/text-file.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import type { ClientFolder } from './local-builds.ts'

/** The source files for COPY, ADD and bind mounts. */
export type Files = {
  /** Fetches the source files that match `paths`, and returns the local folder that holds them. */
  fetch(paths: readonly string[]): Promise<string>
}

export class ClientFiles implements Files {
  readonly #folder: ClientFolder
  readonly #newFolder: () => Promise<string>
  /** Optional ignore rules that override the folder's own `.dockerignore`. */
  readonly #ignored: string | undefined
  #place: { readonly root: string; readonly excludes: readonly string[] } | undefined

  constructor(folder: ClientFolder, newFolder: () => Promise<string>, ignored?: string) {
    this.#folder = folder
    this.#newFolder = newFolder
    this.#ignored = ignored
  }

  async fetch(paths: readonly string[]): Promise<string> {
    if (this.#place === undefined) {
      const [text = ''] =
        this.#ignored === undefined ? await this.findTexts(['.dockerignore']) : [this.#ignored]
      this.#place = { root: await this.#newFolder(), excludes: listIgnorePatterns(text) }
      // A command that mounts the whole context may run as any user.
      await chmod(this.#place.root, 0o755)
    }
    if (paths.length > 0) await this.#folder({ ...this.#place, paths: paths.map(toRelative) })
    return this.#place.root
  }

  /** Returns the contents of the named files, even if `.dockerignore` excludes them. */
  async findTexts(names: readonly string[]): Promise<readonly (string | undefined)[]> {
    const root = await this.#newFolder()
    await this.#folder({ root, paths: names.map(toRelative), excludes: [] })
    return Promise.all(names.map((name) => findText(root, name)))
  }
}

/** Reads a text file in the folder `root`. The file may use any common encoding. */
export async function findText(root: string, name: string): Promise<string | undefined> {
  const path = await findInRoot(root, name)
  if (path === undefined) return undefined
  const info = await stat(path)
  // Accept only regular files, because reading a device or a pipe might block forever.
  if (!info.isFile()) return undefined
  checkFileSize(name, info.size)
  return decodeText(await readFile(path), name)
}

function toRelative(path: string): string {
  return joinPath('/', path).slice(1)
}
