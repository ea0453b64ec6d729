/** The commands that send one request about a volume. `wait.ts` follows the operation. */
import { SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import type { PlaceJson, VolumeStatus } from '../../rules/api/volume-status.ts'
import type { Invocation } from '../command.ts'
import { confirmLoss, confirmVolumeLoss } from '../confirm.ts'
import { mayReplace } from '../loss-flag.ts'
import { parseCount } from '../text/units.ts'
import { goBack, planRewind } from '../timeline/go-back.ts'
import { usageError } from '../usage-error.ts'
import { readDestination, readLimits, withMethod } from './backup-flags.ts'
import { findVolume, getNodeId, getVolume, readNamedDestination, sendChange } from './calls.ts'
import { runOperation, waitForEnd } from './wait.ts'

export function move(given: Invocation): Promise<void> {
  const [name = '', node = ''] = given.args
  return runOperation(given, 'POST /volumes/:name/move', { name, body: { Node: node } })
}

export async function backUp(given: Invocation): Promise<void> {
  const { args, flags, client } = given
  const name = args[0] ?? ''
  const own = (await getVolume(client, name)).Settings.Backup
  const destination = readDestination(flags, 'to', own?.Destination)
  if (destination === undefined)
    throw usageError(
      `volume ${name} has no repository for backups: name one with --to, or store one with 'tsswarm volume update ${name} --backup-to REPOSITORY --password-secret SECRET'`,
    )
  // The retention must not delete backups in another repository.
  const isOwn = destination.Repository === own?.Destination.Repository
  const settings = {
    ...withMethod(own ?? {}, flags, { command: 'command', service: 'service', stop: 'stop' }),
    ...readLimits(flags, { timeout: 'timeout', exclude: 'exclude' }),
    Destination: destination,
    Keep: isOwn ? own?.Keep : undefined,
  }
  const body = { Settings: settings, StartAgain: flags.has('start-again') || undefined }
  await runOperation(given, 'POST /volumes/:name/backup', { name, body })
}

export async function restore(given: Invocation): Promise<void> {
  const { args, flags, client } = given
  const source = args[0] ?? ''
  const name = readName(flags.text('as'), '--as') ?? source
  if (flags.isGiven('at')) return restoreAt(given, source, name)
  await runOperation(given, 'POST /volumes/:name/restore', {
    name,
    body: {
      Source: source,
      Destination: await readNamedDestination(client, flags, source),
      Backup: readName(flags.text('backup'), '--backup'),
      Node: readName(flags.text('node'), '--node'),
      Replace: mayReplace(given, name),
      AllowInconsistent: flags.has('allow-inconsistent') || undefined,
      DataFrom: flags.isGiven('data-from') ? flags.list('data-from') : undefined,
    },
  })
}

async function restoreAt(given: Invocation, source: string, name: string): Promise<void> {
  const { flags, world } = given
  const subject = { kind: 'volume', name: source } as const
  const others = ['from', 'password-secret', 'credentials-secret', 'backup', 'allow-inconsistent']
  const clash = [...others, 'data-from', ...(name === source ? ['node'] : [])].find(flags.isGiven)
  if (clash !== undefined) throw usageError(`--at cannot be combined with --${clash}`)
  if (name === source && !mayReplace(given, name))
    throw usageError(
      `add --as NAME to get a copy beside volume ${source}, or --replace to return the volume itself`,
    )
  if (name === source) return goBack(given, subject)
  // A copy takes nothing from its source, so no loss of that volume can stop it.
  const client = given.client.accepting([source])
  const { Sources, AsOf } = (await planRewind({ ...given, client }, subject)).Request
  const { Checkpoint, Backup } = Sources[0] ?? {}
  if (!flags.has('quiet'))
    world.warn(`This copies the data that volume ${source} had at ${AsOf.replace(/\.\d+Z$/, 'Z')}.`)
  const Node = readName(flags.text('node'), '--node')
  const body = { Source: source, Checkpoint, Backup, Node, Replace: mayReplace(given, name) }
  await runOperation(given, 'POST /volumes/:name/restore', { name, body })
}

export async function adopt(given: Invocation): Promise<void> {
  const { args, flags } = given
  const [name = '', node = ''] = args
  const copy = flags.text('copy')
  const isEmpty = flags.has('empty')
  if (isEmpty && copy !== undefined) throw usageError('--empty cannot be combined with --copy')
  const body = {
    Node: node,
    Empty: isEmpty,
    Epoch: copy === undefined ? 0 : parseCount(copy, 'copy'),
  }
  if (!isEmpty && copy === undefined) await refuseUnclear(given, name, node)
  const next = isEmpty ? `an empty volume on ${node}` : `the copy on ${node}`
  const warning = `The tasks that use volume ${name} will restart with ${next}. The present data is kept aside.`
  const confirmed = await confirmVolumeLoss(given, [name], { command: 'volume adopt', warning })
  await runOperation(confirmed, 'POST /volumes/:name/adopt', { name, body })
}

/** The home's own files and an old copy beside them are both "the copy on that node". */
async function refuseUnclear({ client }: Invocation, name: string, ref: string): Promise<void> {
  const volume = await findVolume(client, name)
  const homeId = volume?.Home?.NodeID ?? ''
  const kept = volume?.Copies.findLast(
    (copy) => copy.NodeID === homeId && copy.Reason === 'diverged',
  )
  if (kept === undefined || (await getNodeId(client, ref)) !== homeId) return
  throw usageError(
    `${ref} has the current files of volume ${name} and an old copy: add --copy ${kept.Epoch} for the old copy, or --copy 0 for the current files`,
  )
}

export async function cancel(given: Invocation): Promise<void> {
  const { args, flags } = given
  const name = args[0] ?? ''
  const id = await sendChange(given, 'POST /volumes/:name/cancel', { name, body: {} })
  // A rewind is no operation, and may have changed the data already.
  const hasEnded = id !== '' && !flags.has('detach') && (await waitForEnd(given, id))
  const text = hasEnded
    ? describeCancelled(name, id, await findVolume(given.client, name))
    : `The operation on volume ${name} is being cancelled.`
  report(given, { Name: name, ID: id }, text)
}

/** The user may have meant an earlier operation, so the text names the one that has ended. */
function describeCancelled(name: string, id: string, volume: VolumeStatus | undefined): string {
  const outcome = volume?.Outcomes.find(({ ID }) => ID === id)
  const kind = outcome?.Kind ?? 'operation'
  const noun = { promote: 'promotion', adopt: 'adoption' }[kind as string] ?? kind
  return outcome && !outcome.Error
    ? `The ${noun} of volume ${name} had finished before it could be cancelled.`
    : `The ${noun} was cancelled, and has not changed volume ${name}.`
}

export async function discard(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const [name = '', ref] = args
  const node =
    readName(ref, 'the node') === undefined ? undefined : await getNodeId(client, ref ?? '')
  const number = flags.text('copy')
  const epoch = number === undefined ? undefined : parseCount(number, 'copy')
  const copies = (await getVolume(client, name)).Copies.filter(
    (copy) => node === undefined || copy.NodeID === node,
  ).filter((copy) => epoch === undefined || copy.Epoch === epoch)
  const which = ['old copy', number, ref && `on ${ref}`].filter(Boolean).join(' ')
  if (copies.length === 0) throw new SwarmError('not-found', `volume ${name} has no ${which}`)
  const what = `the kept ${copies.length === 1 ? 'copy' : 'copies'} of volume ${name} on ${listNodes(copies)}`
  const warning = `This will delete ${what}.`
  await confirmLoss(world, flags, { command: 'volume discard', warning })
  await sendChange(given, 'POST /volumes/:name/discard', {
    name,
    body: { Node: node, Epoch: epoch },
  })
  report(given, { Name: name, Copies: copies }, `Deleting ${what}.`)
}

export async function forget(given: Invocation): Promise<void> {
  const { args, flags, client } = given
  const name = args[0] ?? ''
  const volume = await getVolume(client, name)
  const others = listNodes([...volume.Standbys, ...volume.Copies])
  const warning = `This will delete the copies of volume ${name} on ${others}.`
  if (others !== '') await confirmVolumeLoss(given, [name], { command: 'volume forget', warning })
  await sendChange(given, 'POST /volumes/:name/forget', {
    name,
    body: { Force: flags.has('force') || client.acceptedLosses.includes(name) },
  })
  const home = volume.Home?.Node ?? ''
  const sentences = [
    `Volume ${name} has no home and no settings any more.`,
    home && `Its files on ${home} stay.`,
    others && `Its copies on ${others} are being deleted.`,
  ]
  report(given, { Name: name }, sentences.filter(Boolean).join(' '))
}

/** An unset variable in a script must not select the default, such as all nodes. */
function readName(text: string | undefined, what: string): string | undefined {
  if (text === '') throw usageError(`${what} must not be empty`)
  return text
}

function listNodes(places: readonly PlaceJson[]): string {
  return [...new Set(places.map((place) => place.Node))].join(', ')
}

function report({ flags, world }: Invocation, json: Json, text: string): void {
  world.print(flags.has('json') ? JSON.stringify(json) : text)
}
