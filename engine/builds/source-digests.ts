/**
 * Computes what the build cache compares of the files that an instruction uses: their names, modes
 * and contents, but not their times. `sources.ts` selects the files.
 */
import { createHash, type Hash, hash } from 'node:crypto'
import { createReadStream, lstatSync, readFileSync, readlinkSync } from 'node:fs'
import { relative } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { refusal } from '../../lib/errors.ts'
import type { BuildImage, ImageBuild } from '../runtime/image-building.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { FILES_MS, type HostPrograms } from './context.ts'
import { encodeName, newPackCommand, pathOf, type Source } from './sources.ts'

export type ImageFiles = {
  readonly images: ImageBuild
  readonly image: BuildImage | undefined
  readonly find: (root: string) => Promise<readonly Source[]>
  /** Everything that the result of `find` depends on, apart from the image. */
  readonly key: string
  /** A folder for temporary files. */
  readonly folder: string
}

/** Files up to this size are read in one call, which costs far less than a stream. */
const SMALL_FILE_BYTES = 65_536
const KNOWN_MAX = 10_000
/** Prints the digest of a command's output. If the command fails, `failed` comes first. */
const HASH_SCRIPT = '{ { "$@" || echo failed >&3; } | sha256sum; } 3>&1'
const WITHOUT_TIMES = [
  '--mtime=@0',
  '--pax-option=exthdr.name=x,exthdr.mtime=0,delete=atime,delete=ctime,delete=mtime',
]

/**
 * Returns the string that identifies files from the client in the image history, such as
 * `file:DIGEST` or `dir:DIGEST`. A folder's own name is left out, because only its contents are
 * copied.
 */
export async function digestSources(sources: readonly Source[]): Promise<string> {
  const digests: string[] = []
  for (const { path, name, kind, entries } of sources) {
    const sum = createHash('sha256')
    await addToHash(sum, path, kind === 'folder' ? '' : name)
    for (const entry of entries) await addToHash(sum, pathOf(path, entry.name), entry.name)
    digests.push(`${kind === 'folder' ? 'dir' : 'file'}:${sum.digest('hex')}`)
  }
  return digests.length > 1 ? `multi:${hash('sha256', digests.join())}` : digests.join()
}

async function addToHash(sum: Hash, path: string | Buffer, name: string): Promise<void> {
  // The calls for a small file block, so other work gets a turn before each file.
  await setImmediate()
  const info = lstatSync(path)
  sum.update(`${name}\0${info.mode}\0${info.isDirectory() ? 0 : info.size}\0`)
  if (info.isSymbolicLink()) sum.update(readlinkSync(path, 'buffer'))
  else if (info.isFile() && info.size <= SMALL_FILE_BYTES) sum.update(readFileSync(path))
  else if (info.isFile()) for await (const chunk of createReadStream(path)) sum.update(chunk)
}

/**
 * Computes the digests of files in images, which also cover owners and file capabilities. Node.js
 * cannot read capabilities, so the output of `tar` is hashed. Images never change, so the results
 * are remembered, and a build that is fully cached reads no image.
 */
export class ImageDigests {
  readonly #host: HostPrograms
  readonly #known = new Map<string, string>()

  constructor(host: HostPrograms) {
    this.#host = host
  }

  async get({ images, image, find, key, folder }: ImageFiles): Promise<string> {
    const id = hash('sha256', `${image?.id} ${key}`)
    const digest =
      this.#known.get(id) ??
      (await images.withImageRoot(image, async (root) =>
        this.compute(root, await find(root), folder),
      ))
    if (this.#known.size >= KNOWN_MAX) this.#known.clear()
    this.#known.set(id, digest)
    return digest
  }

  /** Computes the digest of files in any folder. The result is not remembered. */
  async compute(root: string, sources: readonly Source[], folder: string): Promise<string> {
    const names = sources.flatMap(({ path, entries }) => {
      const base = encodeName(relative(root, path))
      return [base, ...entries.map(({ name }) => (base === '' ? name : `${base}/${name}`))]
    })
    const pack = [...(await newPackCommand(root, names, folder)), '--file=-', ...WITHOUT_TIMES]
    const sandbox = { program: 'tar', reads: [root, folder] }
    const command = sandboxed(['sh', '-c', HASH_SCRIPT, 'sh', ...pack], sandbox)
    const { stdout, stderr } = await this.#host.run(command, {
      timeoutMs: FILES_MS,
    })
    if (!/^[0-9a-f]{64}/.test(stdout)) throw refusal(`files could not be read: ${stderr.trim()}`)
    const shapes = sources.map(({ name, entries }) => [name, entries.length])
    return `file:${hash('sha256', JSON.stringify([stdout, shapes]))}`
  }
}
