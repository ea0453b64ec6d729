/**
 * The build context, which is the set of files that a client sends for a `docker build`. They are
 * unpacked into a folder on this node and kept until the build ends.
 */
import { createWriteStream } from 'node:fs'
import { copyFile, mkdir, mkdtemp, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { isIgnored } from '../../lib/dockerfile/ignore.ts'
import { SwarmError } from '../../lib/errors.ts'
import { findInRoot } from '../containerd/rootfs.ts'
import { downloadFile } from '../images/registry/download.ts'
import { findText } from './client-files.ts'

export type HostPrograms = {
  run(
    argv: readonly string[],
    options?: { readonly timeoutMs?: number },
  ): Promise<{ readonly exitCode: number; readonly stdout: string; readonly stderr: string }>
}

export type ContextSource = AsyncIterable<Uint8Array> | URL | undefined

/** The timeout for copying or unpacking files, which can take a long time on a slow disk. */
export const FILES_MS: number = 6 * 3_600_000
const HEAD_BYTES = 512
/** The magic bytes of gzip, bzip2, xz and zstd files. */
const COMPRESSION_MAGICS = ['1f8b', '425a68', 'fd377a585a00', '28b52ffd']

export class Context {
  /** The folder for all temporary files of the build. */
  readonly #folder: string
  readonly #host: HostPrograms
  /** Whether the context is a downloaded Dockerfile. As in Docker, `--file` then has no meaning. */
  #isOneFile = false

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
    },
  ): Promise<Context> {
    const { directory, host, signal } = options
    await mkdir(directory, { recursive: true, mode: 0o700 })
    const context = new Context(await mkdtemp(join(directory, 'build-')), host)
    try {
      await mkdir(context.root)
      const path = join(context.#folder, 'context.tar')
      const chunks = source instanceof URL ? downloadFile(source, signal) : (source ?? [])
      await pipeline(chunks, createWriteStream(path, { mode: 0o600 }), { signal })
      if (await isArchive(path)) await context.#unpack(path)
      // If the download is not an archive, treat it as a single Dockerfile.
      else if (source instanceof URL) {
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

  /** Returns the path of a new folder that is removed at the end of the build. */
  newFolder(): Promise<string> {
    return mkdtemp(join(this.#folder, 'part-'))
  }

  async readDockerfile(given: string): Promise<string> {
    const name = this.#isOneFile ? 'Dockerfile' : given
    return checkDockerfile(name, await findText(this.root, name))
  }

  /**
   * Removes the Dockerfile and `.dockerignore` from the build context if the ignore rules match
   * them. Clients send these two files even when they are ignored, because the builder needs to
   * read them.
   */
  async removeIgnored(dockerfile: string): Promise<void> {
    const text = (await findText(this.root, '.dockerignore')) ?? ''
    for (const name of [dockerfile, '.dockerignore'])
      if (isIgnored(text, name.replace(/^(?:\.?\/)+/, ''))) {
        const file = await findInRoot(this.root, name)
        if (file !== undefined) await rm(file)
      }
  }

  async close(): Promise<void> {
    await rm(this.#folder, { recursive: true, force: true })
  }

  async #unpack(path: string): Promise<void> {
    const command = ['tar', '--extract', `--file=${path}`, `--directory=${this.root}`]
    const { exitCode, stderr } = await this.#host.run(
      [...command, '--same-permissions', '--no-same-owner'],
      { timeoutMs: FILES_MS },
    )
    if (exitCode === 0) return
    const [reason = ''] = stderr.trim().split('\n')
    throw new SwarmError('invalid-argument', `the build context cannot be unpacked: ${reason}`)
  }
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
