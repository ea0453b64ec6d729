/**
 * Parses `RUN --mount=…` flags into mounts for the container that runs the command. Cache mounts
 * are backed by volumes on this node, so they outlive the build.
 */
import { hash, randomUUID } from 'node:crypto'
import { chmod, chown, mkdir, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { refusal } from '../../lib/errors.ts'
import type { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import type { ImageBuild } from '../runtime/image-building.ts'
import type { LocalVolumes } from '../runtime/node-stores.ts'
import { type Context, FILES_MS, type HostPrograms } from './context.ts'
import { digestSources, findSources, type Owner, type Source } from './copy.ts'
import type { Origin } from './copy-step.ts'
import type { BuildxInputs } from './local-builds.ts'

export type RunMount = {
  /**
   * The mount's contribution to the cache key of the RUN step. Empty if the mount does not affect
   * the result.
   */
  readonly key: string
  /** For a cache mount with exclusive access, the name of its lock. Empty for other mounts. */
  readonly lock: string
  /** Environment variables for the command, as `NAME=value`. */
  readonly env?: readonly string[]
  /**
   * Prepares the mount, and passes it to the callback in Docker's `HostConfig.Mounts` format. The
   * files exist until the callback resolves. The callback gets undefined if a secret is missing or
   * only sets a variable.
   */
  readonly use: <T>(run: (mount: JsonObject | undefined) => Promise<T>) => Promise<T>
}

export type MountParts = {
  /** The directory in the image that relative paths are resolved against. */
  readonly directory: string
  readonly context: Context
  readonly images: ImageBuild
  readonly host: HostPrograms
  readonly volumes: LocalVolumes
  readonly secretDirectory: string
  readonly findOrigin: (from: string | undefined) => Promise<Origin>
  /** Fetches a secret from the client. This field is unset if the client cannot send any. */
  readonly findSecret: BuildxInputs['findSecret'] | undefined
}

type Options = ReadonlyMap<string, string>

const OPTIONS: Readonly<Record<string, readonly string[]>> = {
  bind: ['from', 'source', 'target', 'ro', 'rw'],
  cache: ['id', 'sharing', 'target', 'ro', 'rw', 'uid', 'gid', 'mode'],
  secret: ['id', 'target', 'env', 'required', 'uid', 'gid', 'mode'],
  tmpfs: ['target'],
}
const SYNONYMS: Options = new Map([
  ['dst', 'target'],
  ['destination', 'target'],
  ['src', 'source'],
  ['readonly', 'ro'],
  ['readwrite', 'rw'],
])

export async function planMount(text: string, parts: MountParts): Promise<RunMount> {
  const options = new Map(
    text.split(',').map((option): [string, string] => {
      const [name = '', ...value] = option.split('=')
      return [SYNONYMS.get(name) ?? name, value.join('=')]
    }),
  )
  const type = options.get('type') ?? 'bind'
  const known = Object.hasOwn(OPTIONS, type) ? (OPTIONS[type] ?? []) : undefined
  if (known === undefined)
    throw refusal(`RUN --mount=type=${type} needs BuildKit, which is not a part of tsswarm`)
  const other = [...options.keys()].find((name) => name !== 'type' && !known.includes(name))
  if (other !== undefined)
    throw refusal(`RUN --mount=type=${type}: the option ${other} is not supported`)
  if (type === 'secret') return planSecret(options, parts)
  const given = options.get('target') ?? ''
  if (given === '') throw refusal(`RUN --mount=${text}: the option target is missing`)
  const target = joinPath(parts.directory, given)
  if (type === 'tmpfs')
    return { key: '', lock: '', use: (run) => run({ Type: 'tmpfs', Target: target }) }
  return type === 'cache' ? planCache(target, options, parts) : planBind(target, options, parts)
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

function planCache(target: string, options: Options, { volumes }: MountParts): RunMount {
  const { uid, gid, mode } = readAccess(options, 0o755)
  const isPlain = uid === 0 && gid === 0 && mode === 0o755
  // As in BuildKit, cache mounts are shared only if their owner and file mode match.
  const id = `${options.get('id') || target}${isPlain ? '' : ` ${uid} ${gid} ${mode}`}`
  const name = `build-cache-${hash('sha256', id).slice(0, 16)}`
  const mount = { Type: 'volume', Source: name, Target: target, VolumeOptions: { NoCopy: true } }
  return {
    key: '',
    lock: (options.get('sharing') ?? 'shared') === 'shared' ? '' : name,
    use: async (run) => {
      if (!isPlain) {
        const wanted = { name, driver: '', options: new Map(), labels: new Map() }
        const { mountpoint } = await volumes.create(wanted)
        await setAccess(mountpoint, { uid, gid, mode })
      }
      return run({ ...mount, ReadOnly: !isWritable(options, true) })
    },
  }
}

async function planBind(target: string, options: Options, parts: MountParts): Promise<RunMount> {
  const source = options.get('source') ?? '/'
  const find = (root: string): Promise<readonly Source[]> =>
    findSources(root, source, { isAdded: false, name: 'RUN --mount' })
  const mountOf = async ([found]: readonly Source[]): Promise<JsonObject> => {
    if (found === undefined) throw refusal(`RUN --mount failed: no file matches ${source}`)
    const ReadOnly = !isWritable(options, false)
    const path = ReadOnly ? found.path : await copyForWriting(found.path, parts)
    return { Type: 'bind', Source: path, Target: target, ReadOnly }
  }
  const origin = await parts.findOrigin(options.get('from'))
  if (origin.kind === 'files') {
    const sources = await find(await origin.files.fetch([source]))
    const key = await digestSources(sources)
    return { key, lock: '', use: async (run) => run(await mountOf(sources)) }
  }
  const { image } = origin
  return {
    key: image.id,
    lock: '',
    use: (run) =>
      parts.images.withImageRoot(image, async (root) => run(await mountOf(await find(root)))),
  }
}

/**
 * Copies the source of a writable `RUN --mount`. The copy is mounted, so the original stays
 * unchanged.
 */
async function copyForWriting(path: string, { context, host }: MountParts): Promise<string> {
  const copy = join(await context.newFolder(), 'copy')
  const command = ['cp', '--archive', '--reflink=auto', path, copy]
  const { exitCode, stderr } = await host.run(command, { timeoutMs: FILES_MS })
  if (exitCode !== 0) throw refusal(`RUN --mount failed: ${stderr.trim()}`)
  return copy
}

/**
 * Prepares a secret mount. The secret's value is neither part of the cache key nor stored in an
 * image.
 */
async function planSecret(options: Options, parts: MountParts): Promise<RunMount> {
  const { directory, findSecret, secretDirectory } = parts
  if (findSecret === undefined)
    throw refusal('RUN --mount=type=secret needs "docker build" with the plugin buildx')
  const variable = options.get('env')
  const given = options.get('target')
  const id = options.get('id') || basename(given ?? '')
  if (id === '') throw refusal('RUN --mount=type=secret: the option id is missing')
  const access = readAccess(options, 0o400)
  const data = await findSecret(id)
  if (data === undefined && isOn(options.get('required')))
    throw refusal(`secret ${id}: not found, add the flag --secret id=${id},src=FILE`)
  const none = { key: '', lock: '', use: (run) => run(undefined) } satisfies RunMount
  if (data === undefined) return none
  const env = variable === undefined ? [] : [`${variable || id}=${Buffer.from(data).toString()}`]
  if (variable !== undefined && given === undefined) return { ...none, env }
  const target = joinPath(directory, given ?? `/run/secrets/${id}`)
  return {
    key: '',
    lock: '',
    env,
    use: async (run) => {
      await mkdir(secretDirectory, { recursive: true, mode: 0o700 })
      const path = join(secretDirectory, randomUUID())
      try {
        await writeFile(path, data, { mode: 0o400 })
        await setAccess(path, access)
        return await run({ Type: 'bind', Source: path, Target: target, ReadOnly: true })
      } finally {
        await rm(path, { force: true })
      }
    },
  }
}

type Access = Owner & { readonly mode: number }

function readAccess(options: Options, mode: number): Access {
  const read = (name: string, pattern: RegExp, radix: number): number | undefined => {
    const text = options.get(name)
    if (text === undefined) return undefined
    if (!pattern.test(text)) throw refusal(`RUN --mount: invalid value "${text}" for ${name}`)
    return Number.parseInt(text, radix)
  }
  return {
    uid: read('uid', /^\d{1,9}$/, 10) ?? 0,
    gid: read('gid', /^\d{1,9}$/, 10) ?? 0,
    mode: read('mode', /^0?[0-7]{1,4}$/, 8) ?? mode,
  }
}

async function setAccess(path: string, { uid, gid, mode }: Access): Promise<void> {
  await chown(path, uid, gid)
  await chmod(path, mode)
}

function isWritable(options: Options, byDefault: boolean): boolean {
  if (options.has('rw')) return isOn(options.get('rw'))
  return options.has('ro') ? !isOn(options.get('ro')) : byDefault
}

/** Parses a boolean mount option. An option without a value counts as true. */
function isOn(value: string | undefined): boolean {
  return value !== undefined && /^(?:|1|t|true)$/i.test(value)
}
