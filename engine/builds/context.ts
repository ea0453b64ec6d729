/**
 * The build context, which is the set of files that a client sends for a `docker build`. They are
 * unpacked into a folder on this node and kept until the build ends.
 */
import { createReadStream, createWriteStream } from 'node:fs'
import { copyFile, mkdir, mkdtemp, open, readdir, rm, rmdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { pipeline } from 'node:stream/promises'
import { isIgnored } from '../../lib/dockerfile/ignore.ts'
import { joinPath } from '../../lib/dockerfile/settings.ts'
import { SwarmError } from '../../lib/errors.ts'
import { readTar, writeTar } from '../../lib/io/tar.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import { decompress } from '../files/compression.ts'
import { measureFiles } from '../files/measure.ts'
import { downloadFile } from '../images/registry/download.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { findText } from './find-text.ts'

export type HostPrograms = {
  run(
    argv: readonly string[],
    options?: { readonly timeoutMs?: number },
  ): Promise<{ readonly exitCode: number; readonly stdout: string; readonly stderr: string }>
}

export type ContextSource = AsyncIterable<Uint8Array> | URL | undefined

/** The timeout for copying or unpacking files, which can take a long time on a slow disk. */
export const FILES_MS: number = 6 * 3_600_000
/** File capabilities are the only extended attribute that the layers of a build store. */
export const CAPABILITY_ATTRIBUTE = 'security.capability'
/** These flags make `tar` pack and unpack file capabilities. */
export const CAPABILITY_FLAGS: readonly string[] = [
  '--xattrs',
  `--xattrs-include=${CAPABILITY_ATTRIBUTE}`,
]
const HEAD_BYTES = 512
/** The magic bytes of gzip, bzip2, xz and zstd files. */
const COMPRESSION_MAGICS = ['1f8b', '425a68', 'fd377a585a00', '28b52ffd']

export class Context {
  /** The folder for all temporary files of the build. */
  readonly #folder: string
  readonly #host: HostPrograms
  /** Whether the context is only a Dockerfile. As in Docker, `--file` then has no meaning. */
  #isOneFile = false
  #hasCapabilities = false

  private constructor(folder: string, host: HostPrograms) {
    this.#folder = folder
    this.#host = host
  }

  /** Receives the files of the build context from the client, or downloads them. */
  static async open(
    source: ContextSource,
    options: {
      readonly host: HostPrograms
      readonly directory: string
      readonly signal: AbortSignal
      /** Whether the client can send a Dockerfile instead of an archive. */
      readonly mayBeDockerfile?: boolean
      /** Gets a function that measures the build's temporary files, before any has arrived. */
      readonly addMeter?: (meter: () => Promise<number>) => void
    },
  ): Promise<Context> {
    const { directory, host, signal } = options
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const context = new Context(await mkdtemp(join(directory, 'build-')), host)
    options.addMeter?.(() => measureFiles(host, context.#folder))
    try {
      await mkdir(context.root)
      const path = join(context.#folder, 'context.tar')
      const chunks = source instanceof URL ? downloadFile(source, signal) : (source ?? [])
      await pipeline(chunks, createWriteStream(path, { mode: 0o600 }), { signal })
      if (await isArchive(path)) await context.#unpack(path, signal)
      else if (source instanceof URL || (options.mayBeDockerfile && (await isText(path)))) {
        await copyFile(path, join(context.root, 'Dockerfile'))
        context.#isOneFile = true
      } else if ((await stat(path)).size > 0)
        throw new SwarmError('invalid-argument', 'the build context is not a tar archive')
      await rm(path)
      return context
    } catch (error) {
      await context.close()
      throw error
    }
  }

  get root(): string {
    return join(this.#folder, 'context')
  }

  /** Whether a file in the context has capabilities. */
  get hasCapabilities(): boolean {
    return this.#hasCapabilities
  }

  /** Returns the path of a new folder that is removed at the end of the build. */
  newFolder(): Promise<string> {
    return mkdtemp(join(this.#folder, 'part-'))
  }

  async readDockerfile(given: string): Promise<string> {
    const name = this.#isOneFile ? 'Dockerfile' : given
    let text: string | undefined
    for (const each of listSpellings(name)) text ??= await findText(this.root, each)
    return checkDockerfile(name, text)
  }

  /**
   * Removes the Dockerfile and `.dockerignore` from the build context if the ignore rules match
   * them. Clients send these two files even when they are ignored, because the builder needs to
   * read them. With `hasOwnRules`, a file such as `Dockerfile.dockerignore` takes precedence.
   */
  async removeIgnored(
    dockerfile: string,
    { hasOwnRules = false }: { readonly hasOwnRules?: boolean } = {},
  ): Promise<void> {
    const own = `${dockerfile}.dockerignore`
    const ownText = hasOwnRules ? await findText(this.root, own) : undefined
    const text = ownText ?? (await findText(this.root, '.dockerignore')) ?? ''
    for (const name of [dockerfile, ownText === undefined ? '.dockerignore' : own]) {
      const path = joinPath('/', name)
      if (!isIgnored(text, path.slice(1)) || (await findText(this.root, path)) === undefined)
        continue
      // If the file is a link, its target must stay.
      const folder = await findInRoot(this.root, dirname(path))
      if (folder !== undefined) await rm(join(folder, basename(path)))
      await this.#removeIgnoredFolders(dirname(path), text)
    }
  }

  /** Removes the ignored folders that were sent only to hold a removed file. */
  async #removeIgnoredFolders(path: string, rules: string): Promise<void> {
    for (
      let place = path;
      place !== '/' && isIgnored(rules, place.slice(1));
      place = dirname(place)
    ) {
      const folder = await findInRoot(this.root, place)
      if (folder === undefined || folder === this.root || (await readdir(folder)).length > 0) return
      await rmdir(folder)
    }
  }

  async close(): Promise<void> {
    await rm(this.#folder, { recursive: true, force: true })
  }

  async #unpack(path: string, signal: AbortSignal): Promise<void> {
    const host = this.#host
    const index = `${path}.index`
    const options = [
      ...[`--directory=${this.root}`, '--same-permissions', '--no-same-owner'],
      ...[...CAPABILITY_FLAGS, '--verbose', '--verbose', `--index-file=${index}`],
    ]
    const extract = (file: string) =>
      host.run(
        sandboxed(['tar', '--extract', `--file=${file}`, ...options], { writes: [this.#folder] }),
        { timeoutMs: FILES_MS },
      )
    let result = await extract(path)
    // `tar` refuses a name that contains `..`, but Docker cleans it.
    if (result.exitCode !== 0 && result.stderr.includes('..')) {
      const [plain, clean] = [`${path}.plain`, `${path}.clean`]
      const given = (await decompress(path, plain, { host, signal })) ? plain : path
      await pipeline(createReadStream(given), cleanNames, createWriteStream(clean), { signal })
      // Start with an empty folder, because `tar` would follow the links of the first attempt.
      await rm(this.root, { recursive: true })
      await mkdir(this.root)
      result = await extract(clean)
    }
    if (result.exitCode === 0) {
      // The list has a star after the mode of each file with extended attributes.
      for await (const line of createInterface(createReadStream(index)))
        this.#hasCapabilities ||= /^.{10}\*/.test(line)
      return
    }
    const [reason = ''] = result.stderr.trim().split('\n')
    throw new SwarmError('invalid-argument', `the build context cannot be unpacked: ${reason}`)
  }
}

/** Whether the file starts with a character. An empty archive has only zero bytes. */
async function isText(path: string): Promise<boolean> {
  await using file = await open(path, 'r')
  return (await file.read(Buffer.alloc(1))).buffer[0] !== 0
}

/** Returns the archive with names that cannot lead out of its folder: `../a` becomes `a`. */
function cleanNames(archive: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const clean = (name: string): string => joinPath('/', name).slice(1)
  return writeTar(async (writer) => {
    for await (const { entry, data } of readTar(archive)) {
      const name = clean(entry.name)
      const target = entry.kind === 'same' ? clean(entry.target) : entry.target
      if (name !== '' && entry.kind !== 'other') await writer.add({ ...entry, name, target }, data)
    }
  })
}

/** Returns the file names to try for a Dockerfile. The default name can also be in lower case. */
export function listSpellings(name: string): readonly string[] {
  return name === 'Dockerfile' ? [name, 'dockerfile'] : [name]
}

/** Returns the text of a Dockerfile. Throws if the file is missing or empty. */
export function checkDockerfile(name: string, text: string | undefined): string {
  if (text === undefined)
    throw new SwarmError('invalid-argument', `Cannot locate specified Dockerfile: ${name}`)
  if (text === '')
    throw new SwarmError('invalid-argument', `the Dockerfile (${name}) cannot be empty`)
  return text
}

/** Whether the file is a tar archive, or a compressed file that may contain one. */
export async function isArchive(path: string): Promise<boolean> {
  await using file = await open(path, 'r')
  const { buffer, bytesRead } = await file.read(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0)
  const head = buffer.toString('hex', 0, 6)
  if (COMPRESSION_MAGICS.some((start) => head.startsWith(start))) return true
  if (bytesRead < HEAD_BYTES) return false
  const isField = (_: number, at: number): boolean => at >= 148 && at < 156
  const sum = buffer.reduce((total, byte, at) => total + (isField(byte, at) ? 0x20 : byte), 0)
  return sum > 0x100 && sum === Number.parseInt(buffer.toString('latin1', 148, 156), 8)
}
