/** Copies a checkpoint between two nodes. Only the chunks travel that differ from one that both have. */
import { refusal } from '../../../lib/errors.ts'
import {
  emptyVolumeOffer,
  emptyVolumePart,
  type VolumeOffer,
  type VolumePart,
  type VolumeWish,
} from '../../../proto/gen/volume-streams.ts'
import { getIdWallMs } from '../../../rules/data/checkpoints.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import { CHUNK_BYTES, countBytes, listBatches } from './chunks.ts'
import type { Histories, Need } from './histories.ts'
import type { History } from './history.ts'

/** The reader's end of the stream. */
export type Source = AsyncDisposable & {
  readOffer(): Promise<VolumeOffer>
  next(): Promise<VolumePart>
}

export type Fetch = {
  readonly histories: Histories
  readonly history: History
  readonly id: string
  readonly isUrgent: boolean
  readonly isKept: boolean
  readonly connect: (wish: Pick<VolumeWish, 'checkpointId' | 'snapshots'>) => Source
}

const OFFERED_MAX = 32

export async function* sendCheckpoint(
  history: History,
  { checkpointId, snapshots }: VolumeWish,
  signal: AbortSignal,
): AsyncGenerator<VolumePart, void> {
  await using image = await history.open(checkpointId)
  if (image === undefined) throw refusal(`checkpoint ${checkpointId} is gone`, 'not-found')
  const held = (await history.list()).map(({ id }) => id)
  await using base = await history.open(snapshots.find((id) => held.includes(id)) ?? '')
  const { slots, sizeBytes: capacityBytes } = image
  const differs = (chunk: number): boolean => slots[chunk] !== (base?.slots[chunk] ?? 0)
  const totalBytes = countBytes(slots.length, differs)
  const offer = { ...emptyVolumeOffer, parent: base?.id ?? '', capacityBytes, totalBytes }
  yield { ...emptyVolumePart, offer }
  for (const chunks of listBatches(slots.length, differs)) {
    signal.throwIfAborted()
    yield { ...emptyVolumePart, chunks, data: await image.read(chunks) }
  }
  yield { ...emptyVolumePart, isLast: true }
}

export async function fetchCheckpoint(
  { histories, history, id, isUrgent, isKept, connect }: Fetch,
  { onProgress }: JobOptions,
): Promise<void> {
  const held = (await history.list()).map((each) => each.id)
  if (held.includes(id)) return
  const distanceOf = (other: string): number => Math.abs(getIdWallMs(other) - getIdWallMs(id))
  const snapshots = held.toSorted((a, b) => distanceOf(a) - distanceOf(b)).slice(0, OFFERED_MAX)
  await using source = connect({ checkpointId: id, snapshots })
  const { parent, capacityBytes: sizeBytes, totalBytes } = await source.readOffer()
  await using base = await history.open(parent)
  if ((base?.id ?? '') !== parent || sizeBytes % CHUNK_BYTES !== 0)
    throw refusal('the checkpoint that both nodes had is gone', 'aborted')
  // An older checkpoint must not take the place of a newer one.
  const isNext = base !== undefined && held.every((other) => other < id)
  const need: Need = isUrgent ? 'urgent' : isNext ? (isKept ? 'kept' : 'next') : 'first'
  await histories.provideRoom(totalBytes, need)
  await using writer = await history.write({ id, sizeBytes }, base)
  let bytes = 0
  for (let part = await source.next(); !part.isLast; part = await source.next()) {
    await histories.provideRoom(part.data.length, need)
    await writer.put(part.chunks, part.data)
    bytes += part.data.length
    onProgress({ bytes, totalBytes })
  }
  await writer.commit()
}
