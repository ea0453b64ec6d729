/**
 * Holds the files of a commit, and knows what is missing among them: submodules, files in Git LFS,
 * and the links that `scan-files.ts` has removed. It fetches only what the stack asks for
 * (`cli/git/missing-files.ts`). So nothing else in the repository can stop or delay a deployment.
 */
import { chmod, mkdtemp, realpath, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../lib/amount.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { isCode, messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { parseJson } from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import type { CommitNeeds, MissingPath } from '../../rules/commit-order.ts'
import { parseRepository } from '../../rules/git-settings.ts'
import {
  listSubmoduleAddresses,
  sharesCredentials,
  splitSshAddress,
  toLfsAddress,
} from './addresses.ts'
import {
  addSize,
  type Branch,
  type Checkout,
  checkOut,
  checkOutPinned,
  type Size,
  type Submodule,
} from './checkout.ts'
import { parseHttpsCredentials, splitAuthorities, withoutLogin } from './credentials.ts'
import { FILE_BYTES_MAX, type GitHost, TOKEN_HINT, type UseGit, withGit } from './git.ts'
import { BATCH_MAX, type LfsAction, LfsClient } from './lfs.ts'
import { locate, type Pointer, scanFiles } from './scan-files.ts'

const DOWNLOAD_MINUTES = 10
const SUBMODULES_MAX = 100
const DOWNLOADS_AT_ONCE = 8
/** After a failure with one of these codes, another attempt would end in the same way. */
const LASTING = [
  'invalid-argument',
  'not-found',
  'permission-denied',
  'resource-exhausted',
] as const

export type CommitSource = Branch & {
  readonly commit: string
  readonly credentials: Uint8Array | undefined
  /** Throws SwarmError if the following's owner may not have the leader connect to this host. */
  readonly checkHost: (host: string) => void
}

export type FetchFailure = { readonly error: string; readonly isRefused: boolean }

/** A repository whose files are in `folder`. */
type Origin = { readonly address: string; readonly lfsUrl: string; readonly folder: string }

type Gap = { readonly path: string; readonly origin: Origin } & (
  | { readonly kind: 'link' }
  | { readonly kind: 'submodule'; readonly submodule: Submodule }
  | { readonly kind: 'pointer'; readonly pointer: Pointer }
)
type PointerGap = Extract<Gap, { readonly kind: 'pointer' }>

export class CommitFiles {
  readonly #host: GitHost
  readonly #source: CommitSource
  readonly #folder: string
  readonly #late = AbortSignal.timeout(DOWNLOAD_MINUTES * MINUTE_MS)
  readonly #signal: AbortSignal
  readonly #gaps = new Set<Gap>()
  readonly #tried = new Set<Gap>()
  readonly #notes: string[] = []
  #size: Size = { files: 0, bytes: 0 }
  #submodules = 0

  /** `folder` is empty, and the caller removes it. */
  constructor(host: GitHost, source: CommitSource, folder: string, signal: AbortSignal) {
    this.#host = host
    this.#source = source
    this.#folder = folder
    this.#signal = AbortSignal.any([signal, this.#late])
  }

  get root(): string {
    return join(this.#folder, 'files')
  }

  /** Downloads the commit itself. Returns its subject, or undefined if the branch has moved on. */
  async open(): Promise<string | undefined> {
    const { repository } = this.#source
    const checkout = await this.#withGit(repository, (git) =>
      checkOut(git, this.#source, this.#folder),
    ).catch((error: unknown) => Promise.reject(this.#orLate(error)))
    if (checkout !== undefined) await this.#add(checkout, repository, '')
    return checkout?.subject
  }

  listMissing(): readonly MissingPath[] {
    return [...this.#gaps].map((gap) => ({
      path: gap.path,
      isFolder: gap.kind === 'submodule',
      isTried: gap.kind === 'link' || this.#tried.has(gap),
    }))
  }

  /** Returns a line for each optional file that could not be fetched. */
  formatNotes(): string {
    return this.#notes.join('')
  }

  /** Fetches some of what `listMissing` has returned. Returns why a needed file cannot be had. */
  async fetch({ indexes, isOptional }: CommitNeeds): Promise<FetchFailure | undefined> {
    const all = [...this.#gaps]
    const gaps = indexes.flatMap((index) => all[index] ?? [])
    for (const gap of gaps) this.#tried.add(gap)
    // The pointers of one repository are fetched together.
    const groups = Map.groupBy(gaps, (gap) => (gap.kind === 'pointer' ? gap.origin : gap))
    for (const group of groups.values())
      try {
        await this.#fill(group)
      } catch (thrown) {
        const error = this.#orLate(thrown)
        const gap = group.find((each) => this.#gaps.has(each))
        const cause = `${gap ? describe(gap) : 'a file'}: ${messageOf(error)}`
        const isRefused = LASTING.some((code) => isCode(error, code))
        if (!isOptional) return { error: `the stack needs ${cause}`, isRefused }
        this.#notes.push(`note: no Dockerfile names it, so the build goes on without ${cause}\n`)
      }
    return undefined
  }

  async #fill(group: readonly Gap[]): Promise<void> {
    const [gap] = group
    this.#signal.throwIfAborted()
    switch (gap?.kind) {
      case 'link':
        throw refusal(
          'it may lead out of the repository: remove it, give it a plain relative target, or list it in .dockerignore',
        )
      case 'submodule':
        await this.#fetchSubmodule(gap.submodule, gap)
        return void this.#gaps.delete(gap)
      case 'pointer':
        return this.#fetchPointers(
          group.filter((each) => each.kind === 'pointer'),
          gap.origin,
        )
      case undefined:
        return
      default:
        return gap satisfies never
    }
  }

  /** Moves a checkout to `path`. No link that leads out of the repository ever gets there. */
  async #add(checkout: Checkout, address: string, path: string): Promise<void> {
    const { root, total, submodules, lfsUrl } = checkout
    const { removedLinks, pointers } = await scanFiles(root, path ? path.split('/').length : 0)
    const origin = { address, lfsUrl, folder: join(this.root, path) }
    if (path !== '') await rename(root, origin.folder)
    this.#size = total
    for (const link of removedLinks)
      this.#gaps.add({ kind: 'link', path: join(path, link), origin })
    for (const submodule of submodules)
      this.#gaps.add({ kind: 'submodule', path: join(path, submodule.path), origin, submodule })
    for (const pointer of pointers)
      this.#gaps.add({ kind: 'pointer', path: join(path, `${pointer.name}`), origin, pointer })
  }

  async #fetchSubmodule({ url, commit }: Submodule, { path, origin }: Gap): Promise<void> {
    if (++this.#submodules > SUBMODULES_MAX)
      throw refusal(`a stack can use ${SUBMODULES_MAX} submodules: list some in .dockerignore`)
    // Git's output was decoded, so such a name could now be that of a link.
    const real = await realpath(join(this.root, path)).catch(() => '')
    if (real !== join(await realpath(this.root), path))
      throw refusal('its name is not UTF-8: rename it')
    const followed = this.#source.repository
    const errors: unknown[] = []
    for (const repository of listSubmoduleAddresses(url, { parent: origin.address, followed })) {
      const folder = await mkdtemp(`${this.#folder}/`)
      try {
        const checkout = await this.#withGit(repository, (git) =>
          checkOutPinned(git, { repository, commit }, folder, this.#size),
        )
        return await this.#add(checkout, repository, path)
      } catch (error) {
        errors.push(error)
      } finally {
        await rm(folder, { recursive: true, force: true })
      }
    }
    throw errors[0]
  }

  async #fetchPointers(gaps: readonly PointerGap[], origin: Origin): Promise<void> {
    const sizes = gaps.map(({ pointer }) => pointer.sizeBytes)
    const large = gaps.find(({ pointer }) => pointer.sizeBytes > FILE_BYTES_MAX)
    if (large !== undefined)
      throw refusal(`${large.path} is too large: a file may have ${FILE_BYTES_MAX / MIB} MiB`)
    this.#size = addSize(this.#size, { files: 0, bytes: sizes.reduce((sum, each) => sum + each) })
    const server = await this.#findLfsServer(origin)
    const { repository: followed, credentials, checkHost } = this.#source
    const access =
      credentials !== undefined && parseRepository(followed).transport === 'https'
        ? parseHttpsCredentials(credentials, followed)
        : { login: undefined, authorities: splitAuthorities(credentials).authorities }
    const client = new LfsClient({ ...access, followed, checkHost, signal: this.#signal })
    try {
      for (const batch of inGroupsOf(BATCH_MAX, gaps)) await this.#download(client, server, batch)
    } finally {
      client.close()
    }
  }

  async #download(client: LfsClient, server: LfsAction, gaps: readonly PointerGap[]) {
    const answers = await client.locate(
      server,
      gaps.map(({ pointer }) => pointer),
    )
    for (const group of inGroupsOf(DOWNLOADS_AT_ONCE, gaps)) {
      const downloads = group.map(async (gap, index) => {
        const { pointer, origin } = gap
        const file = join(this.#folder, `download-${index}`)
        await client.download(pointer, answers.get(pointer.oid), file)
        await chmod(file, pointer.mode)
        await rename(file, locate(origin.folder, pointer.name))
        this.#gaps.delete(gap)
      })
      for (const result of await Promise.allSettled(downloads))
        if (result.status === 'rejected') throw result.reason
    }
  }

  async #findLfsServer({ address, lfsUrl }: Origin): Promise<LfsAction> {
    if (lfsUrl !== '') return { href: lfsUrl }
    if (parseRepository(address).transport === 'https') return { href: toLfsAddress(address) }
    const { target, path } = splitSshAddress(address)
    // Some servers have no shell, and expect the path without quotes. Only a space needs them.
    const command = `git-lfs-authenticate ${path.includes(' ') ? quote(path) : path} download`
    return parseJson(await this.#withGit(address, (_, ssh) => ssh([...target, command])))
  }

  async #withGit<T>(repository: string, use: UseGit<T>): Promise<T> {
    const { repository: followed, credentials: own, checkHost } = this.#source
    checkHost(parseRepository(repository).host)
    const isOwn = sharesCredentials(repository, followed)
    const remote = { repository, credentials: isOwn ? own : withoutLogin(own) }
    try {
      return await withGit(this.#host, remote, DOWNLOAD_MINUTES * MINUTE_MS, this.#signal, use)
    } catch (error) {
      if (isOwn || !(error instanceof SwarmError)) throw error
      const hint = "only the followed repository's server gets the credentials, so move it there"
      throw new SwarmError(error.code, error.message.replace(TOKEN_HINT, hint))
    }
  }

  #orLate(error: unknown): unknown {
    const message = `the downloads did not finish within ${DOWNLOAD_MINUTES} minutes`
    return this.#late.aborted ? new SwarmError('unavailable', message) : error
  }
}

function describe({ kind, path }: Gap): string {
  return `the ${kind === 'pointer' ? 'LFS file' : kind} ${path}`
}

function inGroupsOf<T>(size: number, items: readonly T[]): Iterable<readonly T[]> {
  return Map.groupBy(items, (_, index) => Math.floor(index / size)).values()
}
