/**
 * Merges the changed files of a project's folder into the volume at its home. The archive is stored
 * first, so an upload that breaks changes nothing. The replaced files are kept until the next merge.
 */
import { createReadStream } from 'node:fs'
import { rm, stat, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { readTar } from '../../../lib/io/tar.ts'
import type { MergeIntoVolume } from '../../../proto/gen/container-streams.ts'
import type { MergeReply } from '../../../rules/api/volume-merges.ts'
import { applyMerge, compareOffer, packUndo } from '../../files/merge.ts'
import { readOffer } from '../../files/merge-lists.ts'
import { type Commands, listEntries, requireRoom, syncFileSystem, watchRoom } from '../commands.ts'
import { findRecord, refuseSealed } from '../volume-record.ts'
import type { LiveCopies } from './live-copies.ts'
import { exists } from './pools.ts'

export type MergesOptions = {
  readonly host: Commands
  readonly live: Pick<LiveCopies, 'read'>
}
type Archive = AsyncIterable<Uint8Array>
type Place = { readonly folder: string; readonly data: string }

const PREFIX = 'merge-'

export class Merges {
  readonly #options: MergesOptions
  readonly #lock = new KeyedLock()

  constructor(options: MergesOptions) {
    this.#options = options
  }

  merge(wanted: MergeIntoVolume, archive: Archive): Promise<MergeReply> {
    const { name, volumeId, epoch, step, id } = wanted
    if (!/^[0-9a-f]+$/.test(id)) throw refusal('the id of a merge must be hexadecimal')
    return this.#lock.run(name, async () => {
      await using copy = await this.#options.live.read({ name, id: volumeId, epoch })
      refuseSealed(name, await findRecord(copy.folder))
      const undo = join(copy.folder, `${PREFIX}${id}.tar`)
      switch (step) {
        case 'compare':
          return await compare(copy, archive)
        case 'write':
          return await this.#write(copy, archive, undo)
        case 'undo':
          if (await exists(undo)) return await this.#apply(copy, undo)
          throw refusal(`the node no longer has the former files of volume ${name}`, 'not-found')
        default:
          return step satisfies never
      }
    })
  }

  async #write(place: Place, archive: Archive, undo: string): Promise<MergeReply> {
    const stored = join(place.folder, `${PREFIX}upload.tar`)
    for (const entry of await listEntries(place.folder))
      if (entry.startsWith(PREFIX)) await rm(join(place.folder, entry))
    try {
      await store(place, stored, archive)
      const [{ dev, size }, data] = await Promise.all([stat(stored), stat(place.data)])
      if (dev === data.dev) await requireRoom(place.folder, size, basename(place.folder))
      return await this.#apply(place, stored, undo)
    } finally {
      await rm(stored, { force: true })
    }
  }

  /** An undo leaves the files that have changed again, and names them as conflicts. */
  async #apply(place: Place, archive: string, undo?: string): Promise<MergeReply> {
    await using parts = readTar(createReadStream(archive))
    const comparison = await compareOffer(place.data, await readOffer(parts), undo !== undefined)
    const [late] = [...comparison.reply.Conflicts, ...comparison.reply.Unsummed]
    if (undo !== undefined && late !== undefined)
      throw refusal(
        `${late} has changed since the comparison: run the command again`,
        'already-exists',
      )
    if (undo !== undefined) await store(place, undo, packUndo(place.data, comparison))
    await applyMerge(place.data, comparison, parts)
    await syncFileSystem(this.#options.host, `${place.data}/`)
    return comparison.reply
  }
}

async function compare({ data }: Place, archive: Archive): Promise<MergeReply> {
  const parts = readTar(archive)
  const offer = await readOffer(parts)
  for await (const _part of parts);
  return (await compareOffer(data, offer, true)).reply
}

async function store({ folder }: Place, path: string, archive: Archive): Promise<void> {
  const full = refusal("the node's disk has no room for the files", 'resource-exhausted')
  using room = watchRoom(folder, full)
  await writeFile(path, archive, { mode: 0o600, signal: room.signal }).catch(async (error) => {
    await rm(path, { force: true })
    throw room.signal.aborted ? full : error
  })
}
