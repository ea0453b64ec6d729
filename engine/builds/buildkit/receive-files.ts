/**
 * Receives files from a folder on a BuildKit client. The client first sends the metadata of all
 * files, listing each folder before its contents. The node then requests the data for the files it
 * does not have yet. All received files are owned by root. Devices, pipes and sockets are skipped.
 */
import { chmod, type FileHandle, lstat, lutimes, mkdir, open, symlink } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { emptyPacket, type FileStat, type Packet } from '../../../proto/gen/buildkit/filesync.ts'
import { CAPABILITY_ATTRIBUTE } from '../context.ts'
import type { FileCapabilities } from '../local-builds.ts'
import type { ReverseCall } from './reverse-channel.ts'

/**
 * The file type bits of Go's `FileMode`, the format that the BuildKit client uses for file modes.
 */
const FOLDER = 1 << 31
const LINK = 1 << 27
const SPECIAL = (1 << 26) | (1 << 25) | (1 << 24) | (1 << 21) | (1 << 19)
/**
 * The setuid, setgid and sticky bits, each as a pair of its Go `FileMode` value and its Unix value.
 */
const FLAGS = [
  [1 << 23, 0o4000],
  [1 << 22, 0o2000],
  [1 << 20, 0o1000],
] as const
/** The protobuf tag of the field that holds a file's modification time. */
const TIME_TAG = 0x30

type PendingFile = { readonly stat: FileStat; file?: FileHandle }

/**
 * Stores the files from a gRPC file transfer in the folder `root`. `count` is called with the size
 * of each received chunk.
 */
export async function receiveFiles(
  call: ReverseCall<Packet, Packet>,
  root: string,
  count: (bytes: number) => void,
): Promise<FileCapabilities> {
  const capabilities = new Map<string, Uint8Array>()
  const folders = new Map<string, FileStat>()
  const wanted = new Map<number, PendingFile>()
  let described = 0
  let isListed = false
  let isFinished = false
  try {
    for await (const { type, stat, id, data } of call) {
      if (type === 'error') throw refusal(Buffer.from(data).toString())
      if (type === 'stat' && stat === undefined) isListed = true
      else if (type === 'stat' && stat !== undefined) {
        if (await addEntry(root, stat, folders)) {
          wanted.set(described, { stat })
          const value = stat.xattrs.get(CAPABILITY_ATTRIBUTE)
          if (value !== undefined) capabilities.set(stat.path, value)
          call.send({ ...emptyPacket, type: 'request', id: described })
        }
        described += 1
      } else if (type === 'data') {
        const each = wanted.get(id)
        if (each === undefined) throw refusal(`file number ${id} was not requested`)
        await addData(root, each, data)
        count(data.length)
        if (data.length === 0) wanted.delete(id)
      }
      if (isListed && wanted.size === 0 && !isFinished) {
        isFinished = true
        call.send({ ...emptyPacket, type: 'finish' })
        call.end()
      }
    }
  } finally {
    for (const { file } of wanted.values()) await file?.close()
  }
  if (!isFinished) throw refusal('the transfer ended unexpectedly')
  // Set folder modification times last, because creating a file updates its folder's time.
  for (const [path, stat] of folders) await setTime(join(root, path), stat)
  return capabilities
}

/**
 * Creates the folder or symlink that `stat` describes. Returns whether `stat` is instead a file
 * that the caller must fetch.
 */
async function addEntry(
  root: string,
  stat: FileStat,
  folders: Map<string, FileStat>,
): Promise<boolean> {
  const { path, mode, linkname } = stat
  const parent = posix.dirname(path)
  // Prevent path traversal: the parent must be a real folder that this transfer has created, so
  // that no path or symlink can escape from `root`.
  const isInside = (parent === '.' || folders.has(parent)) && posix.normalize(path) === path
  if (!isInside || /(?:^|\/)\.{0,2}$|\0/.test(path)) throw refusal(`invalid path "${path}"`)
  const target = join(root, path)
  const known = await lstat(target).catch(() => undefined)
  if ((mode & FOLDER) !== 0) {
    if (known === undefined) await mkdir(target)
    else if (!known.isDirectory()) throw refusal(`"${path}" changed during the build`)
    await chmod(target, toUnixMode(mode))
    folders.set(path, stat)
    return false
  }
  if (known !== undefined || (mode & SPECIAL) !== 0) return false
  if ((mode & LINK) === 0) return true
  await symlink(linkname, target)
  await setTime(target, stat)
  return false
}

/** Appends data to a file. An empty chunk marks the end of the file. */
async function addData(root: string, wanted: PendingFile, data: Uint8Array): Promise<void> {
  const { stat } = wanted
  wanted.file ??= await open(join(root, stat.path), 'wx', 0o600)
  const { file } = wanted
  if (data.length > 0) return file.writeFile(data)
  const seconds = readSeconds(stat)
  await Promise.all([file.chmod(toUnixMode(stat.mode)), file.utimes(seconds, seconds)])
  await file.close()
}

function setTime(path: string, stat: FileStat): Promise<void> {
  const seconds = readSeconds(stat)
  return lutimes(path, seconds, seconds)
}

function toUnixMode(mode: number): number {
  return FLAGS.reduce((sum, [go, unix]) => ((mode & go) === 0 ? sum : sum | unix), mode & 0o777)
}

/** Returns a file's modification time in seconds. A time before 1970 is clamped to 1970. */
function readSeconds({ $unknown: bytes }: FileStat): number {
  if (bytes?.[0] !== TIME_TAG) return 0
  let nanoseconds = 0n
  for (const [at, byte] of bytes.subarray(1, 11).entries()) {
    nanoseconds |= BigInt(byte & 0x7f) << BigInt(7 * at)
    if (byte < 0x80) break
  }
  return Math.max(0, Number(BigInt.asIntN(64, nanoseconds) / 1_000n) / 1e6)
}

function refusal(reason: string): SwarmError {
  return new SwarmError('invalid-argument', `the files of the build cannot be received: ${reason}`)
}
