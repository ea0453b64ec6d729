/**
 * Finds out that a volume is as it was at its last backup, which then stands for the present too.
 * restic would store all folders again, because each snapshot of a volume has another device number.
 */
import { createHash } from 'node:crypto'
import { realpath } from 'node:fs/promises'
import { DAY_MS } from '../../../lib/clock.ts'
import { sandboxed } from '../../runtime/sandbox.ts'
import type { BackupRequest, BackupResult } from './backups.ts'
import type { ResticHost } from './repository.ts'

/** restic judges a file by the same facts. The time of the last change covers modes and attributes. */
const FACTS = String.raw`%P\0%y %i %s %T@ %C@\0`

type Last = BackupResult & { readonly digest: string; readonly madeMs: number }

/** Returns a digest of all that the backup depends on, or undefined if the files cannot be listed. */
export async function readDigest(
  { programs, prefix }: Pick<ResticHost, 'programs' | 'prefix'>,
  { folder, access, owner, exclude, stack }: BackupRequest,
  signal: AbortSignal,
): Promise<string | undefined> {
  const path = await realpath(folder)
  const argv = [...prefix, 'find', path, '-printf', FACTS]
  const { io, ended } = await programs.start(sandboxed(argv, { program: 'find', live: path }), {
    signal,
  })
  const terms = [access.repository, owner, exclude, stack?.code]
  const hash = createHash('sha256').update(JSON.stringify(terms))
  for await (const piece of io.end()) hash.update(piece)
  const { code } = await ended
  signal.throwIfAborted()
  return code === 0 ? hash.digest('hex') : undefined
}

/** Remembers each volume's last backup until the daemon ends. */
export class LastBackups {
  readonly #byVolume = new Map<string, Last>()

  /** Returns the backup of the same files. One of a day ago will not do, so that each day has its own. */
  find(volumeId: string, digest: string | undefined): BackupResult | undefined {
    for (const [id, { madeMs }] of this.#byVolume)
      if (performance.now() - madeMs >= DAY_MS) this.#byVolume.delete(id)
    const last = this.#byVolume.get(volumeId)
    return last?.digest === digest ? last : undefined
  }

  note(volumeId: string, digest: string | undefined, made: BackupResult): void {
    if (digest === undefined) this.#byVolume.delete(volumeId)
    else this.#byVolume.set(volumeId, { ...made, digest, madeMs: performance.now() })
  }
}
