/** Uploads a folder into its volume before the first deployment. `folder-merges.ts` sends later changes. */
import { existsSync, lstatSync } from 'node:fs'
import { dirname } from 'node:path'
import { PLACEMENT } from '../../../lib/docker/spec-paths.ts'
import { isCode, messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import { type FolderListing, listFolder } from '../../../lib/io/folder-listing.ts'
import { type Json, listAt, textAt, textsAt } from '../../../lib/json/json.ts'
import type { VolumeStatus } from '../../../rules/api/volume-status.ts'
import { formatLosses } from '../../../rules/data/accepted-losses.ts'
import type { StackContext } from '../../../rules/stack/mapping.ts'
import type { Client } from '../../client.ts'
import {
  type CommandContext,
  compareFolder,
  OWN_OPENING,
  readUpload,
  sendUpload,
  type Upload,
} from '../../volume/upload.ts'
import { awaitOperation } from '../../volume/wait.ts'
import { describeLostFiles, isGlobal, isHidden, MOUNTS } from './binds.ts'
import { hasDatabase, hasDataFiles, isBare, isOwnWork, needsSums } from './data-source.ts'
import {
  compareWithVolume,
  describeConflicts,
  type FolderMerge,
  formatPaths,
  hasSettings,
} from './folder-merges.ts'
import { type FolderVolume, mayCreate } from './folder-volumes.ts'
import { isHollow } from './read-source.ts'

export type FolderUpload = Upload & { readonly name: string }

export type Planning = Pick<CommandContext, 'client'> & {
  readonly isPreview: boolean
  readonly isPlan: boolean
  /** The stack whose data the preview asks for. */
  readonly dataFrom?: string | undefined
  readonly warn: (line: string) => void
}

/** Says what becomes of the folder. Returns its upload or merge if one is due, and throws if it is refused. */
export async function planUpload(
  volume: FolderVolume,
  context: StackContext,
  planning: Planning,
): Promise<FolderUpload | FolderMerge | undefined> {
  const { isPreview, dataFrom } = planning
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
  if (isHidden(volume.path) && !isHollow(source))
    planning.warn(
      `warning: ${shown} has files, but the hidden folders of your home are not sent, and volume ${name} keeps its own: to replace all its data, run 'tsswarm volume import --replace ${name} ${shown}'`,
    )
  if (status !== undefined && !isUnfilled(status)) {
    say(`is kept in volume ${name}`)
    if (isPreview || status.Imported?.Folder) return undefined
    if (!isBare(glance)) return planMerge(volume, status, context, planning)
    // A site that was not built must not pass for deployed.
    if (status.Imported && (await hasSettings(planning.client, name)))
      throw first.refuse(describeLostFiles(glance === 'missing'))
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
  const advice = ': if the service only reads it, add :ro, so that it can run on any node'
  say(`is uploaded, and becomes the volume ${name}${volume.areSettings ? advice : ''}`)
  const { listing } = upload
  const { areSettings } = volume
  return {
    ...upload,
    name,
    areSettings,
    opens: chooseOpening(volume, listing, context),
    hasSums: needsSums(listing),
  }
}

function chooseOpening(
  { areSettings }: FolderVolume,
  listing: FolderListing,
  { project, repository }: StackContext,
): Upload['opens'] {
  // No container has written such files, so their owner says nothing about the service's user.
  const isOwn = isOwnWork(listing, project.folder) && !hasDataFiles(listing)
  // Programs such as sshd refuse settings in a folder that everybody may write.
  const isSeed = !areSettings && (repository !== undefined || isOwn)
  return OWN_OPENING === 'none' && isSeed ? 'public-folders' : OWN_OPENING
}

/** Returns the merge if it stores anything. Throws if a change of the user cannot arrive. */
async function planMerge(
  volume: FolderVolume,
  status: VolumeStatus,
  context: StackContext,
  { warn, client, isPlan }: Planning,
): Promise<FolderMerge | undefined> {
  const { name, shown, source, binds } = volume
  const refuse = (text: string): SwarmError => binds[0]?.refuse(text) ?? refusal(text)
  const skip = (error: unknown): undefined =>
    void warn(
      `note: ${shown} could not be compared with its upload, and volume ${name} stays as it is: ${messageOf(error)}`,
    )
  const listing = await listFolder(source).catch(skip)
  if (listing === undefined) return undefined
  const state = compareFolder(listing, status.Imported?.Fingerprint ?? '')
  const upload = {
    listing,
    opens: chooseOpening(volume, listing, context),
    areSettings: volume.areSettings,
  }
  const place = { client, project: context.project.folder }
  const merge = await compareWithVolume(volume, upload, place).catch((error: unknown) => {
    // A host that is down must not stop the deployments of a folder that nobody has touched.
    if (state === 'same' || (isPlan && isCode(error, 'permission-denied'))) return skip(error)
    throw refuse(`cannot be compared with volume ${name}: ${messageOf(error)}`)
  })
  const { Changed = [], Held, Missing = 0, IsCurrent = true } = merge?.reply ?? {}
  const conflicts = merge && describeConflicts(merge)
  if (conflicts !== undefined) throw refuse(conflicts)
  if (state !== 'same' && Held?.length !== 0) {
    await checkDatabase(volume, status, listing, client)
    const what = Held ? `files that a program has written (${formatPaths(Held)})` : 'other data'
    warn(
      `warning: ${shown} has ${what}, and volume ${name} keeps its own: to replace all its data, run 'tsswarm volume import --replace ${name} ${shown}'`,
    )
  }
  if (Changed.length > 0) warn(`note: ${shown} updates volume ${name}: ${formatPaths(Changed)}`)
  if (Missing > 0)
    warn(
      `note: ${shown} lacks ${Missing} of the files that were uploaded, and volume ${name} keeps them: to delete them there, use 'tsswarm task exec'`,
    )
  return IsCurrent ? undefined : merge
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
async function checkDatabase(
  { name, shown, binds }: FolderVolume,
  { Imported, Users }: VolumeStatus,
  listing: FolderListing,
  client: Client,
): Promise<void> {
  const isOpen = Imported && hasDatabase(listing) && !client.acceptedLosses.includes(name)
  if (!isOpen || binds[0] === undefined || (await isInService(client, Users))) return
  const text = `has a database that has changed since its upload, and the services would start without those changes (to upload it again, run 'tsswarm volume import --replace ${name} ${shown}')`
  throw binds[0].refuse(formatLosses([{ volume: name, text }]))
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
