/**
 * ClientFiles represents a folder on the buildx client's machine. The node fetches only the files
 * that the Dockerfile uses, and fetches each one once.
 */
import { chmod } from 'node:fs/promises'
import { join } from 'node:path'
import { listIgnorePatterns } from '../../lib/dockerfile/ignore.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import type { HostPrograms } from './context.ts'
import { findText } from './find-text.ts'
import type { ClientFolder } from './local-builds.ts'
import { setCapabilities } from './set-capabilities.ts'

/** The source files for COPY, ADD and bind mounts. */
export type Files = {
  /** Fetches the source files that match `paths`, and returns the local folder that holds them. */
  fetch(paths: readonly string[]): Promise<string>
  /** Whether one of the files that were fetched so far has capabilities. */
  readonly hasCapabilities: boolean
}

export class ClientFiles implements Files {
  hasCapabilities = false
  readonly #folder: ClientFolder
  readonly #host: HostPrograms
  readonly #newFolder: () => Promise<string>
  /** Optional ignore rules that override the folder's own `.dockerignore`. */
  readonly #ignored: string | undefined
  #place: { readonly root: string; readonly excludes: readonly string[] } | undefined

  constructor(
    folder: ClientFolder,
    host: HostPrograms,
    newFolder: () => Promise<string>,
    ignored?: string,
  ) {
    this.#host = host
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
    const { root } = this.#place
    if (paths.length === 0) return root
    const capabilities = await this.#folder({ ...this.#place, paths: paths.map(toRelative) })
    for (const [path, value] of capabilities) {
      const folder = await this.#newFolder()
      await setCapabilities(join(root, path), value, { host: this.#host, folder })
      this.hasCapabilities = true
    }
    return root
  }

  /** Returns the contents of the named files, even if `.dockerignore` excludes them. */
  async findTexts(names: readonly string[]): Promise<readonly (string | undefined)[]> {
    const root = await this.#newFolder()
    await this.#folder({ root, paths: names.map(toRelative), excludes: [] })
    return Promise.all(names.map((name) => findText(root, name)))
  }
}

function toRelative(path: string): string {
  return joinPath('/', path).slice(1)
}
