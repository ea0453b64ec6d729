/** Uploads a folder into its volume before the first deployment, and never again. */
import { existsSync, lstatSync } from 'node:fs'
import { dirname } from 'node:path'
import { PLACEMENT } from '../../../lib/docker/spec-paths.ts'
import { messageOf, SwarmError } from '../../../lib/errors.ts'
import { listFolder } from '../../../lib/io/folder-listing.ts'
import { type Json, listAt, textAt, textsAt } from '../../../lib/json/json.ts'
import type { VolumeStatus } from '../../../rules/api/volume-status.ts'
import { formatLosses } from '../../../rules/data/accepted-losses.ts'
import type { StackContext } from '../../../rules/stack/mapping.ts'
import type { Client } from '../../client.ts'
import {
  type CommandContext,
  compareFolder,
  readUpload,
  sendUpload,
  type Upload,
} from '../../volume/upload.ts'
import { awaitOperation } from '../../volume/wait.ts'
import { isGlobal, MOUNTS } from './binds.ts'
import { hasDatabase, hasDataFiles, isBare, isOwnWork } from './data-source.ts'
import { type FolderVolume, mayCreate } from './folder-volumes.ts'

export type FolderUpload = Upload & { readonly name: string }

export type Planning = Pick<CommandContext, 'client'> & {
  readonly isPreview: boolean
  /** The stack whose data the preview asks for. */
  readonly dataFrom?: string | undefined
  readonly warn: (line: string) => void
}

/** Says what becomes of the folder. Returns its upload if one is due, and throws if it is refused. */
export async function planUpload(
  volume: FolderVolume,
  { project, repository }: StackContext,
  { isPreview, dataFrom, warn, client }: Planning,
): Promise<FolderUpload | undefined> {
  const { name, status, glance, shown, source, binds } = volume
  const [first] = binds
  if (first === undefined) return undefined
  const say = (text: string): void => {
    for (const bind of binds)
      bind.say(bind.source === source ? text : `is a part of volume ${name}`)
  }
  if (status?.State === 'importing')
    throw first.refuse(
      `is being uploaded by another command: wait, or run 'tsswarm volume cancel ${name}'`,
    )
  if (status !== undefined && !isUnfilled(status)) {
    say(`is kept in volume ${name}`)
    const news = isPreview ? undefined : await describeChange(volume, status, client)
    if (news !== undefined) warn(news)
    return undefined
  }
  if (status?.State === 'needs-restore' && isBare(glance))
    throw first.refuse(
      `has no files here, and its upload has failed: deploy from the computer that has them, or give them up with 'tsswarm volume forget ${name}'`,
    )
  if (glance === 'missing' && isBehindBrokenLink(source))
    throw first.refuse('is behind a broken link: mount its disk, or remove the link to begin empty')
  if (glance === 'missing' && !binds.some(mayCreate))
    throw first.refuse('does not exist: create the folder, or set bind.create_host_path')
  if (isBare(glance) || isPreview) {
    if (volume.isFile)
      throw first.refuse('is a file with data, which a preview does not get: mount a folder')
    say(
      dataFrom === undefined
        ? `becomes the empty volume ${name}${isBare(glance) ? '' : ', because a preview gets no data'}`
        : `is not uploaded, and its volume ${name} gets a copy if stack ${dataFrom} has that volume`,
    )
    return undefined
  }
  if (binds.every(isGlobal))
    throw first.refuse(
      'has files, but a global service has a volume on each node: add :ro if it only reads them, or else empty the folder',
    )
  const waiver = `upload it with 'tsswarm volume import --allow-inconsistent ${name} ${shown}'`
  const upload = await readUpload(source, shown, waiver)
  say(`is uploaded once, and becomes the volume ${name}`)
  const { listing } = upload
  // No container has written such files, so their owner says nothing about the service's user.
  const isSeed =
    repository !== undefined || (isOwnWork(listing, project.folder) && !hasDataFiles(listing))
  return {
    ...upload,
    name,
    opens: upload.opens === 'all' ? 'all' : isSeed ? 'public-folders' : 'none',
  }
}

/** Uploads a folder. `services` are the specs that will mount its volume. */
export async function uploadFolder(
  given: CommandContext,
  upload: FolderUpload,
  services: readonly Json[],
): Promise<void> {
  const { flags, world } = given
  const { name, shown } = upload
  try {
    const id = await sendUpload(given, upload, { name, body: describeUsers(name, services) })
    const result = await awaitOperation(given, { name, id })
    if (!flags.has('json')) world.print(result)
  } catch (cause) {
    const reason = messageOf(cause)
    const code = cause instanceof SwarmError ? cause.code : 'unknown'
    throw new SwarmError(code, `${shown} was not uploaded, and no service has changed: ${reason}`, {
      cause,
    })
  }
}

function isBehindBrokenLink(path: string): boolean {
  if (existsSync(path) || path === dirname(path)) return false
  return (
    lstatSync(path, { throwIfNoEntry: false }) !== undefined || isBehindBrokenLink(dirname(path))
  )
}

function isUnfilled({ State, Nodes, Outcomes }: VolumeStatus): boolean {
  if (State === 'needs-restore') return Outcomes.at(-1)?.Kind === 'import'
  return State === 'new' && Nodes.length === 0
}

/** Throws if the folder's database may be the live one, because no service has gone on with its upload. */
async function describeChange(
  { name, shown, source, glance, binds }: FolderVolume,
  { Imported, Users }: VolumeStatus,
  client: Client,
): Promise<string | undefined> {
  if (isBare(glance) || Imported?.Folder) return undefined
  const listing = await listFolder(source).catch(messageOf)
  if (typeof listing === 'string')
    return `note: ${shown} could not be compared with its upload, and volume ${name} stays as it is: ${listing}`
  const state = compareFolder(listing, Imported?.Fingerprint ?? '')
  if (state === 'same') return undefined
  const isOpen = Imported && hasDatabase(listing) && !client.acceptedLosses.includes(name)
  if (isOpen && binds[0] && !(await isInService(client, Users))) {
    const text = `has a database that has changed since its upload, and the services would start without those changes (to upload it again, run 'tsswarm volume import --replace ${name} ${shown}')`
    throw binds[0].refuse(formatLosses([{ volume: name, text }]))
  }
  const what =
    state === 'changed'
      ? `warning: ${shown} has changed since its upload`
      : `${Imported ? 'note' : 'warning'}: ${shown} has files that were not uploaded`
  return `${what}, and volume ${name} stays as it is: if the services only read the folder, add :ro; to replace their data with it, run 'tsswarm volume import --replace ${name} ${shown}'`
}

/** A stack whose deployments have all failed has not taken over from the old system. */
async function isInService(client: Client, users: VolumeStatus['Users']): Promise<boolean> {
  for (const name of new Set(users.map(({ Stack }) => Stack))) {
    const history = name ? await client.ask('GET /stacks/:name/history', { name }) : []
    if (history.length === 0 || history.some(({ Result }) => Result !== 'failed')) return true
  }
  return false
}

/** Returns the volumes and the constraints of all services that will have the same home. */
function describeUsers(
  name: string,
  services: readonly Json[],
): { readonly Beside: readonly string[]; readonly Constraints: readonly string[] } {
  const volumesOf = (spec: Json): readonly string[] =>
    listAt(spec, ...MOUNTS).flatMap(
      (mount) => (textAt(mount, 'Type') === 'volume' && textAt(mount, 'Source')) || [],
    )
  const names = new Set([name])
  const constraints = new Set<string>()
  // The loop also visits the names that it adds.
  for (const each of names)
    for (const spec of services.filter(
      (spec) => !isGlobal({ spec }) && volumesOf(spec).includes(each),
    )) {
      for (const other of volumesOf(spec)) names.add(other)
      for (const text of textsAt(spec, ...PLACEMENT, 'Constraints')) constraints.add(text)
    }
  return { Beside: [...names].slice(1, 200), Constraints: [...constraints] }
}
