/**
 * Finds the init program for services with the `Init` option: `docker-init` (tini), or another
 * program that takes the same arguments. The program is mounted from the host into the container.
 * It must be statically linked, because the container lacks the host's libraries. The search runs
 * for every container, so a newly installed init program is found without a restart.
 */
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'

const NAMES = ['docker-init', 'tini-static', 'tini', 'catatonit']
const FOLDERS = [
  ...['/usr/local/bin', '/usr/local/sbin', '/usr/bin', '/usr/sbin', '/bin', '/sbin'],
  ...['/usr/local/libexec/docker', '/usr/libexec/docker', '/usr/libexec/podman'],
]
/**
 * How many bytes to read from the start of an executable. This covers the ELF header and the
 * segment table.
 */
const HEAD_BYTES = 4_096
const ELF_MAGIC = 0x7f454c46
/**
 * The type of the ELF segment that names the dynamic linker. A statically linked program has no
 * such segment.
 */
const PT_INTERP = 3

/**
 * Returns the path of the first suitable init program in these folders. Throws SwarmError
 * `failed-precondition` if there is none.
 */
export async function findInit(folders: readonly string[] = FOLDERS): Promise<string> {
  for (const name of NAMES)
    for (const folder of folders) if (await isStatic(join(folder, name))) return join(folder, name)
  throw new SwarmError(
    'failed-precondition',
    `this node has no init program for containers (${NAMES.join(', ')}, linked statically): ` +
      'install the tini package on the node, or omit Init',
  )
}

async function isStatic(path: string): Promise<boolean> {
  try {
    await using file = await open(path, 'r')
    const { buffer, bytesRead } = await file.read(Buffer.alloc(HEAD_BYTES), 0, HEAD_BYTES, 0)
    return !listSegmentTypes(buffer.subarray(0, bytesRead)).includes(PT_INTERP)
  } catch {
    // The file is missing or is not an ELF executable, so it cannot serve as the init program.
    return false
  }
}

/**
 * Returns the types of the segments in an ELF file (little-endian). Throws a RangeError if the file
 * is incomplete.
 */
function listSegmentTypes(head: Buffer): readonly number[] {
  if (head.readUInt32BE(0) !== ELF_MAGIC) throw new RangeError('no ELF file')
  const is64 = head.readUInt8(4) === 2
  const start = is64 ? Number(head.readBigUInt64LE(32)) : head.readUInt32LE(28)
  const size = head.readUInt16LE(is64 ? 54 : 42)
  const count = head.readUInt16LE(is64 ? 56 : 44)
  return Array.from({ length: count }, (_, at) => head.readUInt32LE(start + at * size))
}
