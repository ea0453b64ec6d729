/**
 * Takes back the uploads of an atomic deployment that has failed. The old system may go on writing to
 * its folders, so the next deployment must upload them again.
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import { isCode, messageOf } from '../../../lib/errors.ts'
import { extensionsOf } from '../../../rules/docker/extensions.ts'
import { findVolume } from '../../volume/calls.ts'
import type { CommandContext } from '../../volume/upload.ts'
import type { FolderUpload } from './folder-uploads.ts'

/** The tasks of the failed deployment may need this long to stop. */
const STOP_MS = 60 * SECOND_MS
const POLL_MS = 500

/** Removes each uploaded volume that no service mounts. It never throws, so the failure stays the error. */
export async function withdrawUploads(
  given: CommandContext,
  uploads: readonly FolderUpload[],
): Promise<void> {
  for (const { name, shown } of uploads) {
    const said = await withdraw(given, name).then(
      (isKept) =>
        isKept !== undefined &&
        `note: the upload of ${shown} was taken back${isKept ? `, and is kept aside: see 'tsswarm volume status ${name}'` : ''}`,
      (error: unknown) =>
        `warning: the upload of ${shown} stays in volume ${name} (${messageOf(error)}): remove it with 'tsswarm volume rm ${name}'`,
    )
    if (said) given.world.warn(said)
  }
}

/** Returns whether the files are kept aside, or undefined if there is nothing to take back. */
async function withdraw(
  { client, world }: CommandContext,
  name: string,
): Promise<boolean | undefined> {
  const untilMs = world.nowMs() + STOP_MS
  for (;;) {
    const { Home, Users = [] } = (await findVolume(client, name)) ?? {}
    if (Home === undefined || Users.length > 0) return undefined
    try {
      // The folder still has these files, so they need no last backup.
      const home = client.atNode(Home.NodeID).accepting([name])
      const reply = await home.delete(`/volumes/${encodeURIComponent(name)}`)
      return extensionsOf<'removal'>(reply).IsKept === true
    } catch (error) {
      if (!isCode(error, 'already-exists') || world.nowMs() >= untilMs) throw error
    }
    await world.sleep(POLL_MS, new AbortController().signal)
  }
}
