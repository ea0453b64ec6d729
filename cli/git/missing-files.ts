/**
 * Finds out whether a stack uses what is missing among the files of its commit: a submodule, a file
 * in Git LFS, or a link that the leader has removed. The leader then fetches that, or refuses the
 * commit (`node/git/commit-files.ts`).
 */
import { readdirSync, readlinkSync, statSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import type { FileReader } from '../../lib/compose/read-file.ts'
import { listContextSources } from '../../lib/dockerfile/context-sources.ts'
import { type IgnoreRules, parseIgnoreRules } from '../../lib/dockerfile/ignore.ts'
import { listAt, objectAt, textAt } from '../../lib/json/json.ts'
import { decodeText } from '../../lib/text-file.ts'
import type { CommitNeeds, CommitOrder, MissingPath } from '../../rules/commit-order.ts'
import { type Build, listBuilds } from '../../rules/stack/map-build.ts'
import type { StackContext } from '../../rules/stack/mapping.ts'
import { findDockerfile } from '../build/pack-context.ts'
import { isWithin } from '../stack/folders/read-source.ts'

const LINKS_MAX = 40
/** Only a pattern for everything in a folder matches this name. */
const ANY_NAME = '\u0001'

type Gap = MissingPath & { readonly index: number }

/** Ends an attempt to deploy, so that the leader can fetch files. */
class Incomplete extends Error {
  readonly needs: CommitNeeds

  constructor(needs: CommitNeeds) {
    super('files of the commit are missing')
    this.needs = needs
  }
}

/** Returns the files that the leader must fetch, if that is the cause of an error. */
export function findNeeds(error: unknown): CommitNeeds | undefined {
  if (error instanceof Incomplete) return error.needs
  return error instanceof Error ? findNeeds(error.cause) : undefined
}

export class MissingFiles {
  readonly #root: string
  /** The key is the absolute path. */
  readonly #gaps: ReadonlyMap<string, Gap>
  readonly #needed = new Set<Gap>()
  readonly #optional = new Set<Gap>()
  readonly #mounted = new Set<string>()

  constructor({ root, missing }: Pick<CommitOrder, 'root' | 'missing'>) {
    this.#root = root
    this.#gaps = new Map(missing.map((gap, index) => [join(root, gap.path), { ...gap, index }]))
  }

  /** Throws `Incomplete` if this file, or something on the way to it, is missing. */
  checkFile(path: string): void {
    if (this.#gaps.size === 0) return
    this.#follow(path)
    ask(this.#needed, false)
  }

  /** Throws `Incomplete` if something is missing in a mount, a secret, a config or a build context. */
  checkProject(source: Omit<StackContext, 'notes'>): void {
    if (this.#gaps.size === 0) return
    for (const build of listBuilds({ ...source, notes: new Map() }))
      this.#addBuild(build, source.read)
    for (const service of Object.values(objectAt(source.project.model, 'services')))
      for (const mount of listAt(service, 'volumes'))
        if (textAt(mount, 'type') === 'bind') this.#addMount(textAt(mount, 'source'))
    for (const section of ['secrets', 'configs'])
      for (const object of Object.values(objectAt(source.project.model, section)))
        this.#addMount(textAt(object, 'file'))
    // The needed files come first, because all downloads share the limits.
    ask(this.#needed, false)
    ask(this.#optional, true)
  }

  /** Returns where a path leads, or undefined outside the root. What is on the way is needed. */
  #follow(path: string): string | undefined {
    if (!isWithin(path, this.#root)) return undefined
    const waiting = relative(this.#root, path).split('/')
    let [real, links] = [this.#root, 0]
    for (let name = waiting.shift(); name !== undefined; name = waiting.shift()) {
      const next = join(real, name)
      const gap = this.#gaps.get(next)
      if (gap !== undefined) this.#needed.add(gap)
      const target = findTarget(next)
      if (target === undefined) real = next
      else if (++links > LINKS_MAX) return undefined
      else waiting.unshift(...target.split('/'))
    }
    return real
  }

  /** A mounted folder is sent with everything that its links lead to. */
  #addMount(path: string): void {
    const real = path.startsWith('/') ? this.#follow(path) : undefined
    if (real === undefined || this.#mounted.has(real)) return
    this.#mounted.add(real)
    if (!isFolder(real)) return
    for (const [, gap] of this.#listBelow(real)) this.#needed.add(gap)
    for (const entry of readdirSync(real, { recursive: true, withFileTypes: true }))
      if (entry.isSymbolicLink()) this.#addMount(join(entry.parentPath, entry.name))
  }

  #addBuild(build: Build, read: FileReader): void {
    const folder = this.#follow(resolve(build.folder))
    const given = resolve(build.folder, build.dockerfile)
    // The build refuses such paths, and names their line.
    if (folder === undefined || !isWithin(given, this.#root) || !isFolder(folder)) return
    const findText = (path: string): string | undefined => {
      const bytes = read(path)
      return bytes && decodeText(bytes, path)
    }
    const dockerfile = findDockerfile(given) ?? given
    const ownRules = build.inline === undefined ? findText(`${dockerfile}.dockerignore`) : undefined
    const ignored = parseIgnoreRules(ownRules ?? findText(join(folder, '.dockerignore')) ?? '')
    const sources = listContextSources(build.inline ?? findText(dockerfile) ?? '')
    const isNamed = newMatcher(sources.map((names) => this.#followSource(folder, names)))
    for (const [name, gap] of this.#listBelow(folder)) {
      if (isIgnored(ignored, name, gap)) continue
      if (isNamed(name, gap)) this.#needed.add(gap)
      // The triggers of a base image could copy it.
      else if (!gap.isTried) this.#optional.add(gap)
    }
  }

  /** Resolves the links in a source of a Dockerfile, up to its first wildcard. */
  #followSource(folder: string, names: readonly string[]): readonly string[] {
    const wildcard = names.findIndex((name) => /[*?[]/.test(name))
    const plain = wildcard === -1 ? names : names.slice(0, wildcard)
    const real = this.#follow(join(folder, ...plain))
    if (real === undefined || !isWithin(real, folder)) return names
    return [...relative(folder, real).split('/').filter(Boolean), ...names.slice(plain.length)]
  }

  /** Returns the gaps in a folder, each with its path from there. */
  #listBelow(folder: string): readonly (readonly [string, Gap])[] {
    return [...this.#gaps]
      .filter(([path]) => path.startsWith(`${folder}/`))
      .map(([path, gap]) => [path.slice(folder.length + 1), gap])
  }
}

function ask(gaps: ReadonlySet<Gap>, isOptional: boolean): void {
  if (gaps.size > 0)
    throw new Incomplete({ indexes: [...gaps].map(({ index }) => index), isOptional })
}

function isIgnored(rules: IgnoreRules, name: string, gap: Gap): boolean {
  if (!gap.isFolder) return rules.excludes(name)
  return rules.excludes(`${name}/${ANY_NAME}`) && !rules.mayInclude(name)
}

/** Returns a function that tells whether one of the sources has a gap in it, or is in the gap. */
function newMatcher(sources: readonly (readonly string[])[]): (name: string, gap: Gap) => boolean {
  const byDepth = new Map<number, IgnoreRules>()
  return (name, gap) => {
    const depth = gap.isFolder ? name.split('/').length : Infinity
    const toPattern = (names: readonly string[]): string =>
      names.slice(0, depth).join('/').replace(/^[!#]/, '?') || '*'
    const rules = byDepth.getOrInsertComputed(depth, () =>
      parseIgnoreRules(sources.map(toPattern).join('\n')),
    )
    return rules.excludes(name)
  }
}

function findTarget(path: string): string | undefined {
  try {
    return readlinkSync(path)
  } catch {
    return undefined
  }
}

function isFolder(path: string): boolean {
  try {
    return statSync(path).isDirectory()
  } catch {
    return false
  }
}
