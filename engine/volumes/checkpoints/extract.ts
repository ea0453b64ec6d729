/** Copies the files of a checkpoint into a folder. Its chunks become a sparse file, which is mounted for that. */
import { mkdir, open, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Contents } from '../../../rules/data/inodes.ts'
import type { Programs } from '../../runtime/programs.ts'
import { sandboxed } from '../../runtime/sandbox.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import { DATA } from '../blocks/block-file.ts'
import { unmountIfMounted } from '../blocks/loop-mount.ts'
import {
  type Commands,
  listEntries,
  newFailure,
  readInodes,
  readSpace,
  requireRoom,
  runCommand,
} from '../commands.ts'
import { CHUNK_BYTES, countBytes, listBatches, listRuns } from './chunks.ts'
import type { Image } from './history.ts'

export type Extraction = {
  readonly host: Commands
  readonly programs: Programs
  readonly image: Image
  /** The name of the volume that gets the files. */
  readonly name: string
  /** A folder that is made for this work, and removed afterwards. */
  readonly scratch: string
  readonly provideFolder: (contents: Contents) => Promise<string>
}

/** The file is synced this often, so that it cannot delay the flushes of a mirror on the same disk. */
const SYNC_BATCHES = 16

/** Returns the number of bytes that the files take. */
export async function extract(given: Extraction, options: JobOptions): Promise<number> {
  const { host, programs, scratch, provideFolder } = given
  const [path, root] = [join(scratch, 'image'), join(scratch, 'root')]
  await dropScratch(host, scratch)
  await mkdir(root, { recursive: true, mode: 0o700 })
  try {
    await writeFileOf(given, path, options)
    await runCommand(host, ['mount', '-t', 'ext4', '-o', 'loop,noatime,nodev,nosuid', path, root])
    const { totalBytes, freeBytes } = await readSpace(root)
    const bytes = totalBytes - freeBytes
    const folder = await provideFolder({ bytes, files: (await readInodes(root)).usedInodes })
    const from = join(root, DATA)
    const argv = [
      'rsync',
      '-aHAXS',
      '--numeric-ids',
      '--filter=-x security.selinux',
      '--filter=-x system.*',
    ]
    const program = await programs.start(
      sandboxed([...argv, `${from}/`, `${folder}/`], { reads: [from], writes: [folder] }),
      options,
    )
    program.io.resume()
    const { code, stderr } = await program.ended
    options.signal.throwIfAborted()
    if (code !== 0) throw newFailure('rsync', code, stderr)
    return bytes
  } finally {
    await dropScratch(host, scratch)
  }
}

export async function dropScratch(host: Commands, scratch: string): Promise<void> {
  if (!(await listEntries(scratch)).includes('root')) return
  await unmountIfMounted(host, join(scratch, 'root'))
  await rm(join(scratch, 'image'), { force: true })
  await rmdir(join(scratch, 'root'))
  await rmdir(scratch)
}

async function writeFileOf(
  { image, name, scratch }: Extraction,
  path: string,
  { signal, onProgress }: JobOptions,
): Promise<void> {
  const { slots } = image
  const isFilled = (chunk: number): boolean => slots[chunk] !== 0
  const filledBytes = countBytes(slots.length, isFilled)
  await requireRoom(scratch, 2 * filledBytes, name)
  await using file = await open(path, 'w', 0o600)
  await file.truncate(image.sizeBytes)
  let [bytes, batches] = [0, 0]
  for (const chunks of listBatches(slots.length, isFilled)) {
    const beganMs = performance.now()
    const data = await image.read(chunks)
    for (const { at, first, count } of listRuns(chunks)) {
      const length = count * CHUNK_BYTES
      const { bytesWritten } = await file.write(data, at * CHUNK_BYTES, length, first * CHUNK_BYTES)
      if (bytesWritten < length) throw newFailure('a write', 1, 'No space left on device')
    }
    if (++batches % SYNC_BATCHES === 0) await file.datasync()
    bytes += data.length
    onProgress({ bytes, totalBytes: filledBytes })
    await delay(performance.now() - beganMs, undefined, { signal })
  }
}
