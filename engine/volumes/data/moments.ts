/**
 * Takes the snapshots of several volumes at one moment, while their containers are paused. The
 * first reader of a moment takes them all. A note on the disk gives the other readers the same
 * ones, also after a restart of the daemon.
 */
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { VolumeHome, VolumeReader } from '../../../proto/gen/volumes.ts'
import { type Commands, listEntries, syncFileSystem, syncFolders } from '../commands.ts'
import type { Freezer } from '../freezer.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { LiveCopies } from './live-copies.ts'
import type { Subvolume } from './pools.ts'
import {
  chooseTakenMs,
  deleteSnapshots,
  dropSnapshots,
  listSnapshots,
  nameSnapshot,
  prepareSnapshot,
  type Snapshot,
} from './snapshots.ts'

export type MomentsOptions = {
  readonly host: Commands
  readonly directory: string
  readonly store: VolumeStore
  readonly live: LiveCopies
  readonly freezer: Pick<Freezer, 'runFrozen'>
}

type Member = { readonly home: VolumeHome; readonly jobId: string }

export class Moments {
  readonly #options: MomentsOptions
  readonly #folder: string
  readonly #lock = new KeyedLock()

  constructor(options: MomentsOptions) {
    this.#options = options
    this.#folder = join(options.directory, 'moments')
  }

  /**
   * Returns the names of the snapshots of a reader's moment, by the names of their volumes. The
   * result is empty if the reader has no moment. Each round of repeats gets a new moment.
   */
  async provide(
    listHomes: () => readonly VolumeHome[],
    reader: VolumeReader,
    round: number,
  ): Promise<ReadonlyMap<string, string>> {
    if (reader.momentId === '') return new Map()
    const key = nameNote(reader)
    const members = listHomes().flatMap((home) =>
      home.readers.filter((each) => nameNote(each) === key).map(({ jobId }) => ({ home, jobId })),
    )
    const takenMs = await this.#lock.run(key, async () => {
      const note = await readFile(join(this.#folder, key), 'utf8').catch(ignoreMissing)
      const [notedRound, notedMs = 0] = note?.split(' ').map(Number) ?? []
      if (notedRound === round) return notedMs
      if (note !== undefined && round === 0) throw newLostMoment()
      const newMs = await this.#take(members)
      await this.#writeNote(key, `${round} ${newMs}`, listHomes)
      return newMs
    })
    return new Map(
      members.map(({ home, jobId }) => [home.name, nameSnapshot(home, takenMs, jobId)]),
    )
  }

  async #take(members: readonly Member[]): Promise<number> {
    const { host, freezer } = this.#options
    const sources = await Promise.all(members.map((member) => this.#prepare(member)))
    const takenMs = chooseTakenMs(sources.flatMap(({ earlier }) => earlier))
    const names = members.map(({ home, jobId }) => nameSnapshot(home, takenMs, jobId))
    try {
      const commands: (readonly string[])[] = []
      for (const { home, jobId, subvolume } of sources)
        commands.push(await prepareSnapshot(host, subvolume, nameSnapshot(home, takenMs, jobId)))
      const users = await this.#listUsers(members)
      await freezer.runFrozen(users, commands)
      if ((await this.#listUsers(members)).some((id) => !users.includes(id)))
        throw refusal('a container was created during the snapshots of its volumes', 'aborted')
      return takenMs
    } catch (error) {
      for (const { subvolume } of sources)
        await deleteSnapshots(host, subvolume.pool, (name) => names.includes(name))
      throw error
    }
  }

  async #prepare(
    member: Member,
  ): Promise<Member & { subvolume: Subvolume; earlier: readonly Snapshot[] }> {
    const { host } = this.#options
    const { home, jobId } = member
    await using live = await this.#options.live.read(home)
    const { subvolume } = live
    if (subvolume === undefined)
      throw refusal(`volume ${home.name} has no snapshots at its home`, 'failed-precondition')
    const earlier = await listSnapshots([subvolume.pool], home.id)
    // A transfer leaves its parent and its own snapshot. No reader has come for any later ones.
    await dropSnapshots(host, earlier.filter((each) => each.jobId === jobId).slice(0, -2))
    // An early sync leaves less data to write during the pause.
    await syncFileSystem(host, subvolume.path)
    return { ...member, subvolume, earlier }
  }

  /** A standalone container that has ended can start again, so it counts too. */
  async #listUsers(members: readonly Member[]): Promise<readonly string[]> {
    const { store } = this.#options
    const users = await store.usersOf(...members.map(({ home }) => store.folderOf(home.name)))
    return users.map(({ taskId }) => taskId)
  }

  async #writeNote(
    key: string,
    text: string,
    listHomes: () => readonly VolumeHome[],
  ): Promise<void> {
    await mkdir(this.#folder, { recursive: true })
    const entries = await listEntries(this.#folder)
    const needed = listHomes().flatMap(({ readers }) => readers.map(nameNote))
    // A daemon that stops has no homes, and the next one needs the notes.
    if (!needed.includes(key)) throw newLostMoment()
    for (const entry of entries)
      if (!needed.includes(entry.replace(/\.new$/, '')))
        await rm(join(this.#folder, entry), { force: true })
    const path = join(this.#folder, key)
    await writeFile(`${path}.new`, text, { flush: true })
    await rename(`${path}.new`, path)
    await syncFolders(this.#folder)
  }
}

export function newLostMoment(): Error {
  return refusal(
    "the home no longer has the snapshot that matches the task's other volumes: the next copy takes new ones",
    'aborted',
  )
}

function nameNote({ momentId, nodeId }: VolumeReader): string {
  return encodeURIComponent(`${momentId}-${nodeId}`)
}
