/**
 * Reads and writes a file through a small program. A request to a storage daemon can wait for a mirror
 * that has gone, and only the node's daemon can end that wait. So its own threads must not make one.
 */
import { refusal } from '../../../lib/errors.ts'
import type { Program, Programs } from '../../runtime/programs.ts'
import { type Extent, newReader } from '../blocks/bitmap-reader.ts'
import { CHUNK_BYTES, listRuns } from './chunks.ts'

/** Each processor has its own numbers for system calls. */
const CALLS: Readonly<Record<string, readonly [fsync: number, fallocate: number]>> = {
  x64: [74, 285],
  arm64: [82, 47],
}
export const KNOWS_SYSTEM_CALLS: boolean = process.arch in CALLS
export const FSYNC: number = CALLS[process.arch]?.[0] ?? -1
const FALLOCATE = CALLS[process.arch]?.[1] ?? -1
/**
 * A request is a letter, an offset and a length. `h` calls fallocate(PUNCH_HOLE | KEEP_SIZE), which
 * Node.js lacks. Each answer ends with a dot.
 */
const SERVER = `$| = 1; open F, $ARGV[1], $ARGV[0] or die "$!\\n";
while (read(STDIN, $head, 17) == 17) {
  ($op, $at, $n) = unpack "aQ>Q>", $head; sysseek F, $at, 0; $data = "";
  $op eq "r" ? sysread(F, $data, $n) == $n
    : $op eq "w" ? read(STDIN, $in, $n) == $n && syswrite(F, $in) == $n
    : $op eq "h" ? syscall(${FALLOCATE}, fileno F, 3, $at, $n) == 0
    : syscall(${FSYNC}, fileno F) == 0 or die "$!\\n";
  print $data, "."
}`

type Request = {
  readonly op: 'r' | 'w' | 'h' | 's'
  readonly at?: number
  readonly length?: number
}

export class RemoteFile implements AsyncDisposable {
  readonly #program: Program
  readonly #abort: AbortController
  readonly #take: (length: number) => Promise<Buffer>

  private constructor(program: Program, abort: AbortController) {
    this.#program = program
    this.#abort = abort
    this.#take = newReader(program.io[Symbol.asyncIterator]())
  }

  static async open(programs: Programs, path: string, mode: 'read' | 'write'): Promise<RemoteFile> {
    const abort = new AbortController()
    const argv = ['perl', '-e', SERVER, path, mode === 'read' ? '<' : '+<']
    return new RemoteFile(await programs.start(argv, abort), abort)
  }

  async read(chunks: readonly number[]): Promise<Buffer> {
    const parts: Buffer[] = []
    for (const { first, count } of listRuns(chunks)) {
      const length = count * CHUNK_BYTES
      this.#send({ op: 'r', at: first * CHUNK_BYTES, length })
      parts.push((await this.#await(length + 1)).subarray(0, length))
    }
    return Buffer.concat(parts)
  }

  async write(at: number, data: Uint8Array): Promise<void> {
    this.#send({ op: 'w', at, length: data.length })
    this.#program.io.write(data)
    await this.#await(1)
  }

  async punch(holes: readonly Extent[]): Promise<void> {
    for (const { start, end } of holes) this.#send({ op: 'h', at: start, length: end - start })
    await this.#await(holes.length)
  }

  async sync(): Promise<void> {
    this.#send({ op: 's' })
    await this.#await(1)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#abort.abort()
    await this.#program.ended
  }

  #send({ op, at = 0, length = 0 }: Request): void {
    const head = Buffer.alloc(17, op)
    head.writeBigUInt64BE(BigInt(at), 1)
    head.writeBigUInt64BE(BigInt(length), 9)
    this.#program.io.write(head)
  }

  #await(length: number): Promise<Buffer> {
    return this.#take(length).catch(async () => {
      const { stderr } = await this.#program.ended
      throw refusal(`a request to the volume's disk has failed: ${stderr.trim()}`, 'unavailable')
    })
  }
}

/** Gives these parts of a file back to the disk. */
export async function punchHoles(
  programs: Programs,
  path: string,
  holes: readonly Extent[],
): Promise<void> {
  await using file = await RemoteFile.open(programs, path, 'write')
  await file.punch(holes)
}
