/**
 * Makes a block file equal to a checkpoint. The first write replaces the superblock of the file system
 * with a note that names the checkpoint, and the last write brings that sector back. So a file that is
 * half-way cannot be mounted, and the note reaches the mirror like any other write. Whichever node
 * mounts the file next finishes the work from its own checkpoints.
 */
import { stat } from 'node:fs/promises'
import { refusal } from '../../../lib/errors.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import { type BlockFile, writeNote } from '../blocks/block-file.ts'
import type { BlockMount } from '../blocks/block-mount.ts'
import { DirectFile } from '../blocks/direct-file.ts'
import { SECTOR_BYTES } from '../blocks/monitor.ts'
import { openBase, toReader } from './capture.ts'
import { CHUNK_BYTES, chunkAt, countBytes, listBatches, listRuns } from './chunks.ts'
import type { Histories } from './histories.ts'
import type { History, Image } from './history.ts'
import { RemoteFile } from './remote-file.ts'

export type Target = {
  readonly history: History
  readonly volumeId: string
  readonly image: Image
  readonly file: BlockFile
}

type Device = Pick<DirectFile, 'write' | 'sync'>
type Progress = Pick<JobOptions, 'onProgress'>

const NOTE = /^tsswarm rewinds ([\w-]+) to ([\da-z]{12})\n/

/** Reads all that a rewind will need. It throws if that is damaged, or does not fit. */
export async function verifyRewind(
  target: Target,
  mount: BlockMount,
  { signal, onProgress }: JobOptions,
): Promise<void> {
  const { image, file } = target
  if ((await stat(file.path)).size < image.sizeBytes)
    throw refusal('the volume is smaller than its checkpoint', 'failed-precondition')
  const isWanted = await findCandidates(target, mount)
  const totalBytes = countBytes(image.slots.length, isWanted)
  let bytes = 0
  for (const chunks of listBatches(image.slots.length, isWanted)) {
    signal.throwIfAborted()
    bytes += (await image.read(chunks)).length
    onProgress({ bytes, totalBytes })
  }
}

/** Writes through the front, so the mirror stays complete. Once it writes, it cannot be cancelled. */
export function rewindMounted(
  programs: Programs,
  target: Target,
  mount: BlockMount,
  options: JobOptions,
): Promise<void> {
  return mount.rewrite(async (path, watch) => {
    await using remote = await RemoteFile.open(programs, path, 'write')
    const device: Device = {
      write: (at, data) => watch(remote.write(at, data)),
      sync: () => watch(remote.sync()),
    }
    const isWanted = await watch(findCandidates(target, mount))
    options.signal.throwIfAborted()
    await writeImage(target, device, isWanted, options)
  })
}

/** Finishes an interrupted rewind of a file that is not mounted. */
export async function finishRewind(histories: Histories, file: BlockFile): Promise<void> {
  await using direct = await DirectFile.open(file.path, 'write')
  const head = await direct.read(0, SECTOR_BYTES)
  const [, volumeId, id] = NOTE.exec(head.toString('latin1')) ?? []
  if (volumeId === undefined || id === undefined) return
  const history = histories.of(volumeId)
  await using image = await history.open(id)
  if (image === undefined)
    throw refusal(
      `volume ${file.name} was going back to checkpoint ${id}, which this node lacks: restore it with 'tsswarm volume restore ${file.name} --replace'`,
      'failed-precondition',
    )
  await writeNote(file, 'twin', '')
  await writeImage({ history, volumeId, image, file }, direct, () => true, {
    onProgress: () => undefined,
  })
}

/** Returns a test for the chunks in which the file may differ from the checkpoint. */
async function findCandidates(
  { history, image }: Target,
  mount: BlockMount,
): Promise<(chunk: number) => boolean> {
  const base = await openBase(history, mount, image.slots.length)
  await using present = base.image
  const { isChanged } = base
  if (present === undefined || isChanged === undefined) return () => true
  return (chunk) => isChanged(chunk) || (present.slots[chunk] ?? 0) !== image.slots[chunk]
}

async function writeImage(
  { volumeId, image, file }: Target,
  device: Device,
  isWanted: (chunk: number) => boolean,
  { onProgress }: Progress,
): Promise<void> {
  const count = image.slots.length
  const first = await image.read([0])
  await using direct = await DirectFile.open(file.path, 'read')
  const note = Buffer.alloc(SECTOR_BYTES)
  note.write(`tsswarm rewinds ${volumeId} to ${image.id}\n`)
  await device.write(0, note)
  await device.sync()
  const totalBytes = countBytes(count, isWanted)
  let bytes = 0
  for (const chunks of listBatches(count, (chunk) => chunk > 0 && isWanted(chunk))) {
    const [wanted, present] = await Promise.all([image.read(chunks), toReader(direct)(chunks)])
    const differing = chunks.map((chunk, at) =>
      Buffer.compare(chunkAt(wanted, at), chunkAt(present, at)) ? chunk : Number.NaN,
    )
    for (const run of listRuns(differing).filter((each) => each.first > 0)) {
      const data = wanted.subarray(run.at * CHUNK_BYTES, (run.at + run.count) * CHUNK_BYTES)
      await device.write(run.first * CHUNK_BYTES, data)
    }
    bytes += wanted.length
    onProgress({ bytes, totalBytes })
  }
  await device.write(SECTOR_BYTES, first.subarray(SECTOR_BYTES))
  await device.sync()
  await device.write(0, first.subarray(0, SECTOR_BYTES))
  await device.sync()
}
