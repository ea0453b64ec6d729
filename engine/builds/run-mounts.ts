/**
 * Turns `RUN --mount=…` flags into mounts for the container that runs the command. Cache mounts
 * are backed by volumes on this node, so they outlive the build. `cache-mounts.ts` bounds them.
 */
import { hash, randomUUID } from 'node:crypto'
import { chmod, chown, mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { FOLDER_MODE } from '../../lib/dockerfile/file-mode.ts'
import type { MountOptions } from '../../lib/dockerfile/mount-options.ts'
import { BUILDKIT_HINT, needsBuildKit } from '../../lib/dockerfile/needs-buildkit.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { refusal } from '../../lib/errors.ts'
import type { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import { CONFINED_LABEL } from '../../rules/builds/confined-images.ts'
import type { LocalVolumes } from '../runtime/node-stores.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { markCacheUsed } from './cache-mounts.ts'
import { formatCachePrefix } from './confined-builds.ts'
import { FILES_MS } from './context.ts'
import type { Owner } from './copy.ts'
import type { StepParts } from './copy-step.ts'
import { digestSources } from './source-digests.ts'
import { findSources, newSource, type Source } from './sources.ts'

export type RunMount = {
  /**
   * The mount's contribution to the cache key of the RUN step. Empty if the mount does not affect
   * the result.
   */
  readonly key: string
  /** For a cache mount with exclusive access, the name of its lock. Empty for other mounts. */
  readonly lock: string
  /** The names and values of environment variables for the command. */
  readonly env?: readonly (readonly [string, string])[]
  /**
   * Prepares the mount, and passes it to the callback in Docker's `HostConfig.Mounts` format. The
   * files exist until the callback resolves. The callback gets undefined if a secret is missing or
   * only sets a variable.
   */
  readonly use: <T>(run: (mount: JsonObject | undefined) => Promise<T>) => Promise<T>
}

export type MountParts = StepParts & {
  readonly volumes: LocalVolumes
  readonly locks: KeyedLock
  readonly secretDirectory: string
}

/** The file or folder that the options `from` and `source` select. */
type MountSource = {
  readonly digest: string
  readonly use: <T>(run: (path: string) => Promise<T>) => Promise<T>
}

const NO_MOUNT: RunMount = { key: '', lock: '', use: (run) => run(undefined) }

/** Prepares the mount of a `--mount` flag. */
export async function planMount(options: MountOptions, parts: MountParts): Promise<RunMount> {
  const { type, isReadOnly, sizeBytes } = options
  if (type === 'secret') return planSecret(options, parts)
  if (type === 'ssh') {
    if (options.isRequired || parts.request.buildKit?.mayOfferSsh)
      throw needsBuildKit('RUN --mount=type=ssh')
    await parts.warn(`the command gets no SSH agent: if it needs one, ${BUILDKIT_HINT}`)
    return NO_MOUNT
  }
  if (options.target === '') throw refusal(`RUN --mount=type=${type}: the option target is missing`)
  const target = joinPath(parts.directory, options.target)
  if (target === '/')
    throw refusal(
      'RUN --mount: the target cannot be the root folder: set a WORKDIR, or use another target',
    )
  if (type === 'cache') return planCache(target, options, parts)
  if (type === 'bind') return planBind(target, options, parts)
  const TmpfsOptions = { SizeBytes: sizeBytes, Options: [['exec']] }
  return {
    ...NO_MOUNT,
    use: (run) => run({ Type: 'tmpfs', Target: target, ReadOnly: isReadOnly, TmpfsOptions }),
  }
}

/** Prepares a mount that provides a script as a program at `target`. */
export function planScript(target: string, script: string, { context }: MountParts): RunMount {
  return {
    key: script,
    lock: '',
    use: async (run) => {
      const { path } = await newSource(await context.newFolder(), '', script, 0o755)
      return run(newProgramMount(path, target))
    },
  }
}

/** Acquires the locks for all exclusive cache mounts, and then calls `run` with all mounts. */
export function withMounts<T>(
  mounts: readonly RunMount[],
  locks: KeyedLock,
  run: (mounts: readonly JsonObject[]) => Promise<T>,
): Promise<T> {
  // Take the cache locks in sorted order, so that concurrent builds cannot deadlock.
  const ordered = mounts.toSorted((a, b) => (a.lock < b.lock ? 1 : a.lock === b.lock ? 0 : -1))
  const all = ordered.reduce(
    (next, { lock, use }, at) =>
      (given) => {
        const work = (): Promise<T> =>
          use((mount) => next(mount === undefined ? given : [...given, mount]))
        // Take each lock only once, even if the command mounts the same cache in several places.
        const isHeld = ordered[at + 1]?.lock === lock
        return lock === '' || isHeld ? work() : locks.run(lock, work)
      },
    run,
  )
  return all([])
}

async function planCache(
  target: string,
  options: MountOptions,
  parts: MountParts,
): Promise<RunMount> {
  const { volumes, locks, request } = parts
  const { uid, gid, mode = FOLDER_MODE } = options
  const isPlain = uid === 0 && gid === 0 && mode === FOLDER_MODE
  const seed = options.from === '' ? undefined : await findMountSource(options, parts)
  // As in BuildKit, cache mounts are shared only if their owner, mode and first files match.
  const id = [
    request.args.get('BUILDKIT_CACHE_MOUNT_NS') ?? '',
    options.id || target,
    isPlain ? '' : `${uid} ${gid} ${mode}`,
    seed?.digest ?? options.source,
  ].filter((part) => part !== '')
  const stack = request.confinement?.stack
  const prefix = stack === undefined ? 'build-cache-' : formatCachePrefix(stack)
  const name = `${prefix}${hash('sha256', id.join(' ')).slice(0, 16)}`
  const mount = { Type: 'volume', Source: name, Target: target, VolumeOptions: { NoCopy: true } }
  const prepare = async (): Promise<void> => {
    const { mountpoint } = await volumes.create({
      name,
      options: new Map(),
      labels: new Map(stack === undefined ? [] : [[CONFINED_LABEL, stack]]),
    })
    if (seed !== undefined && (await readdir(mountpoint)).length === 0)
      await seed
        .use((path) => copyAll(path, mountpoint, parts))
        .catch(async (error: unknown) => {
          // The next build must not take a part of the files for a filled cache.
          await volumes.remove(name).catch(() => undefined)
          throw error
        })
    if (!isPlain) await setAccess(mountpoint, { uid, gid, mode })
  }
  return {
    key: seed?.digest ?? '',
    lock: options.isShared ? '' : name,
    use: async (run) => {
      await markCacheUsed(volumes, name)
      if (!isPlain || seed !== undefined || stack !== undefined)
        await locks.run(`prepare ${name}`, prepare)
      return run({ ...mount, ReadOnly: options.isReadOnly })
    },
  }
}

async function planBind(
  target: string,
  options: MountOptions,
  parts: MountParts,
): Promise<RunMount> {
  const { isReadOnly } = options
  const source = await findMountSource(options, parts)
  return {
    key: source.digest,
    lock: '',
    use: (run) =>
      source.use(async (original) => {
        // A writable mount gets a copy, so that the original stays unchanged.
        const path = isReadOnly ? original : join(await parts.context.newFolder(), 'copy')
        if (!isReadOnly) await copyAll(original, path, parts)
        return run(
          isReadOnly
            ? newProgramMount(path, target)
            : { Type: 'bind', Source: path, Target: target },
        )
      }),
  }
}

/**
 * Returns a read-only mount whose programs can run. The node mounts images with `noexec`, and runc
 * drops that flag only if the read-only option is not recursive.
 */
function newProgramMount(Source: string, Target: string): JsonObject {
  return {
    Type: 'bind',
    Source,
    Target,
    ReadOnly: true,
    BindOptions: { ReadOnlyNonRecursive: true },
  }
}

async function findMountSource(
  { from, source }: MountOptions,
  parts: MountParts,
): Promise<MountSource> {
  const { images, digests, context } = parts
  const find = async (root: string): Promise<readonly [Source]> => {
    const [found] = await findSources(root, source, { name: 'RUN --mount', from })
    if (found === undefined) throw refusal(`RUN --mount failed: no file matches ${source}`)
    return [found]
  }
  const origin = await parts.findOrigin(from)
  if (origin.kind === 'files') {
    const root = await origin.files.fetch([source])
    const sources = await find(root)
    const digest = origin.files.hasCapabilities
      ? await digests.compute(root, sources, await context.newFolder())
      : await digestSources(sources)
    return { digest, use: (run) => run(sources[0].path) }
  }
  const { image } = origin
  const folder = await context.newFolder()
  return {
    digest: await digests.get({ images, image, find, key: `mount ${source}`, folder }),
    use: (run) => images.withImageRoot(image, async (root) => run((await find(root))[0].path)),
  }
}

async function copyAll(from: string, to: string, { host }: MountParts): Promise<void> {
  const command = sandboxed(
    ['cp', '--archive', '--reflink=auto', '--no-target-directory', from, to],
    { reads: [from], writes: [dirname(to)] },
  )
  const { exitCode, stderr } = await host.run(command, { timeoutMs: FILES_MS })
  if (exitCode !== 0) throw refusal(`RUN --mount failed: ${stderr.trim()}`)
}

/**
 * Prepares a secret mount. The secret's value is neither part of the cache key nor stored in an
 * image.
 */
async function planSecret(options: MountOptions, parts: MountParts): Promise<RunMount> {
  const { directory, request, secretDirectory } = parts
  if (request.buildKit === undefined)
    throw refusal(
      'RUN --mount=type=secret needs "tsswarm build", or "docker build" with the plugin buildx',
    )
  const { env: variable, target: given, uid, gid, mode = 0o400 } = options
  if (options.id !== '' && options.source !== '')
    throw refusal('RUN --mount=type=secret: id and source both name the secret: remove one')
  const id = options.id || options.source || basename(given)
  if (id === '') throw refusal('RUN --mount=type=secret: the option id is missing')
  const data = await request.buildKit.findSecret(id)
  if (data === undefined && options.isRequired)
    throw refusal(
      `secret ${id}: not found, add the flag --secret id=${id},src=FILE, or build.secrets in a Compose file`,
    )
  if (data === undefined) return NO_MOUNT
  if (variable !== undefined && data.includes(0))
    throw refusal(`secret ${id} has a zero byte, so it cannot be a variable: mount it as a file`)
  const env =
    variable === undefined ? [] : [[variable || id, Buffer.from(data).toString()] as const]
  // The result of a command that had to do without the secret must not be reused.
  const present = { ...NO_MOUNT, key: 'present', env }
  if (variable !== undefined && given === '') return present
  const target = joinPath(directory, given || `/run/secrets/${basename(id)}`)
  return {
    ...present,
    use: async (run) => {
      await mkdir(secretDirectory, { recursive: true, mode: 0o700 })
      const path = join(secretDirectory, randomUUID())
      try {
        await writeFile(path, data, { mode: 0o400 })
        await setAccess(path, { uid, gid, mode })
        return await run({ Type: 'bind', Source: path, Target: target, ReadOnly: true })
      } finally {
        await rm(path, { force: true })
      }
    },
  }
}

type Access = Owner & { readonly mode: number }

async function setAccess(path: string, { uid, gid, mode }: Access): Promise<void> {
  await chown(path, uid, gid)
  await chmod(path, mode)
}
