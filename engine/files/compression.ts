/**
 * Decompresses image archives, detecting the format from the magic bytes. Node.js handles gzip and
 * zstd itself. The other formats need the host's `xz` or `bzip2` program, which sends its output
 * through a named pipe (FIFO). The daemon writes this output to disk itself, so the import's disk
 * limits still apply. Aborting an import stops the program.
 */
import { randomUUID } from 'node:crypto'
import { constants, createReadStream, createWriteStream, openSync } from 'node:fs'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { Socket } from 'node:net'
import type { Transform } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGunzip, createZstdDecompress } from 'node:zlib'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { Host, RunResult } from '../runtime/host.ts'
import { NOT_INSTALLED, sandboxed } from '../runtime/sandbox.ts'

export type DecompressOptions = {
  readonly host: Pick<Host, 'run'>
  readonly signal: AbortSignal
  /** The maximum output of `xz` or `bzip2`. By default, there is no limit. */
  readonly bytesMax?: number
}

type Program = {
  readonly argv: readonly string[]
  /** The Debian package that contains this decompression program. */
  readonly packageName: string
}

const HEAD_BYTES = 6
const GZIP = '1f8b'
const ZSTD = '28b52ffd'
/**
 * Caps xz's memory use. Even the highest compression level needs only 65 MiB, but an archive can
 * request any amount.
 */
const XZ_MEMORY = '--memlimit-decompress=256MiB'
const PROGRAMS: readonly (readonly [head: string, program: Program])[] = [
  ['fd377a585a00', { argv: ['xz', '-dcq', XZ_MEMORY], packageName: 'xz-utils' }],
  ['425a68', { argv: ['bzip2', '-dcq'], packageName: 'bzip2' }],
]
/**
 * The time limit for the decompression program. It is enough for the largest images on slow
 * machines.
 */
const PROGRAM_TIMEOUT_MS = 6 * 3_600_000
/**
 * A shell script that runs a command with its output redirected to a named pipe (FIFO). The first
 * argument is the pipe's path, and the rest is the command. The pipe is opened first, so that the
 * reader sees EOF even if the program does not exist. Opening a FIFO for writing blocks until it has
 * a reader, and an aborted import may have closed it already. So the script first opens it for
 * reading too, which never blocks on Linux.
 */
const SCRIPT = 'exec 4<>"$1" 3>"$1" 4>&-; shift; exec "$@" >&3 3>&-'

/**
 * Writes the unpacked archive to `target`. Returns false, and writes nothing, if the archive is not
 * compressed.
 */
export async function decompress(
  path: string,
  target: string,
  unpacking: DecompressOptions,
): Promise<boolean> {
  const head = await readHead(path)
  const program = PROGRAMS.find(([start]) => head.startsWith(start))?.[1]
  if (program !== undefined) {
    await runProgram(program, { path, target, ...unpacking })
    return true
  }
  const decompressor = findDecompressor(head)
  if (decompressor === undefined) return false
  const { signal } = unpacking
  await pipeline(createReadStream(path), decompressor, createWriteStream(target), { signal }).catch(
    (error: unknown) => {
      throw findDamageError(error) ?? error
    },
  )
  return true
}

/** Returns a refusal if `cause` is the error of a decompressor that was given damaged data. */
export function findDamageError(cause: unknown): SwarmError | undefined {
  if (!/^Z(?:STD)?_/.test(systemCodeOf(cause))) return undefined
  const message = `the archive cannot be unpacked: ${messageOf(cause)}`
  return new SwarmError('invalid-argument', message, { cause })
}

/** Returns a stream that decompresses gzip or zstd. `head` is the archive's first bytes, in hex. */
export function findDecompressor(head: string): Transform | undefined {
  if (head.startsWith(GZIP)) return createGunzip()
  return head.startsWith(ZSTD) ? createZstdDecompress() : undefined
}

/** Passes the data on. Throws SwarmError `resource-exhausted` after more than `bytesMax` bytes. */
export async function* limitBytes(
  pieces: AsyncIterable<Uint8Array>,
  bytesMax: number,
): AsyncGenerator<Uint8Array> {
  let sizeBytes = 0
  for await (const piece of pieces) {
    sizeBytes += piece.length
    if (sizeBytes > bytesMax)
      throw new SwarmError(
        'resource-exhausted',
        `the archive is larger than ${bytesMax} bytes: send it uncompressed, or use gzip or zstd`,
      )
    yield piece
  }
}

/** Returns whether an archive that begins with these bytes is compressed in a known format. */
export function isCompressed(head: Buffer): boolean {
  const hex = head.toString('hex', 0, HEAD_BYTES)
  return [GZIP, ZSTD, ...PROGRAMS.map(([start]) => start)].some((start) => hex.startsWith(start))
}

async function runProgram(
  { argv, packageName }: Program,
  {
    path,
    target,
    host,
    signal,
    bytesMax = Infinity,
  }: DecompressOptions & { readonly path: string; readonly target: string },
): Promise<void> {
  const fifo = `${target}.${randomUUID().slice(0, 8)}`
  requireSuccess(await host.run(['mkfifo', '-m', '600', fifo]))
  try {
    // Keep the FIFO open for writing until the decompression program has exited. Without a writer,
    // the reader could see EOF too early.
    const holder = await open(fifo, constants.O_RDWR | constants.O_NONBLOCK)
    const fd = openSync(fifo, constants.O_RDONLY | constants.O_NONBLOCK)
    const output = new Socket({ fd, readable: true, writable: false })
    const command = [
      'sh',
      '-c',
      SCRIPT,
      'sh',
      fifo,
      ...sandboxed([...argv, path], { reads: [path] }),
    ]
    const ending = host
      .run(command, { timeoutMs: PROGRAM_TIMEOUT_MS })
      .finally(() => holder.close())
    const limit = (pieces: AsyncIterable<Uint8Array>) => limitBytes(pieces, bytesMax)
    const [copied, ended] = await Promise.allSettled([
      pipeline(output, limit, createWriteStream(target), { signal }).catch(
        async (error: unknown) => {
          // Storing the output failed. Close the decompression program's output pipe to make the
          // program exit.
          await holder.close()
          throw error
        },
      ),
      ending,
    ])
    if (copied.status === 'rejected') throw copied.reason
    if (ended.status === 'rejected') throw ended.reason
    const [name = ''] = argv
    if (ended.value.exitCode === NOT_INSTALLED)
      throw new SwarmError(
        'failed-precondition',
        `the archive is compressed with ${name}, which this node does not have: install the package ${packageName}`,
      )
    requireSuccess(ended.value)
  } finally {
    await rm(fifo, { force: true })
  }
}

function requireSuccess({ exitCode, stderr }: RunResult): void {
  if (exitCode === 0) return
  const reason = stderr.trim().split('\n')[0] || `exit code ${exitCode}`
  throw new SwarmError('invalid-argument', `the archive cannot be unpacked: ${reason}`)
}

async function readHead(path: string): Promise<string> {
  await using file: FileHandle = await open(path, 'r')
  const { buffer, bytesRead } = await file.read(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0)
  return buffer.toString('hex', 0, bytesRead)
}
