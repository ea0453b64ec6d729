/** `volume promote` shows what a switch to a standby loses, and then asks for that very switch. */
import { SwarmError } from '../../lib/errors.ts'
import type { StandbyJson, VolumeStatus } from '../../rules/api/volume-status.ts'
import type { Invocation } from '../command.ts'
import { confirmVolumeLoss } from '../confirm.ts'
import { getNodeId, getVolume } from './calls.ts'
import { keepHome } from './keep-home.ts'
import { formatBound, formatSpan } from './phrases.ts'
import { runOperation } from './wait.ts'

export async function promote(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const [name = '', ref] = args
  const volume = await getVolume(client, name)
  const others = await Promise.all(volume.Group.map((each) => getVolume(client, each)))
  const homeOf = (each: VolumeStatus): string => each.Home?.NodeID ?? ''
  const group = [volume, ...others.filter((each) => homeOf(each) === homeOf(volume))]
  const nodeId = ref === undefined ? chooseNode(group) : await getNodeId(client, ref)
  if (volume.Differs && flags.has('force') && nodeId === volume.Home?.NodeID)
    return keepHome(given, volume)
  const bare = group.find((each) => findCopy(each, nodeId) === undefined)
  if (bare !== undefined)
    throw new SwarmError('failed-precondition', explainMissingCopy(bare, name, ref))
  const isHomeUp = volume.Home?.NodeState === 'ready'
  const home = volume.Home?.Node ?? ''
  const say = flags.has('json') ? () => undefined : world.print
  if (isHomeUp && !flags.has('force')) {
    if (findCopy(volume, nodeId)?.NodeState === 'ready')
      say(`${home} is up, so the standby gets the latest writes first, and nothing is lost.`)
    // A move fails if the home goes down now, where a promotion would lose writes unannounced.
    return runOperation(given, 'POST /volumes/:name/move', { name, body: { Node: nodeId } })
  }
  for (const each of group) say(describeLoss(each, findCopy(each, nodeId)))
  const node = findCopy(volume, nodeId)?.Node ?? ''
  const isInSync = ['in-sync', 'differs'].includes(findCopy(volume, nodeId)?.Mirror?.State ?? '')
  const former = isInSync ? 'becomes the mirror' : 'keeps its copy aside'
  const warning = `The tasks will restart on ${node} without those writes. ${home} ${former}.`
  const names = group.map(({ Name }) => Name)
  const confirmed = await confirmVolumeLoss(given, names, { command: 'volume promote', warning })
  await runOperation(confirmed, 'POST /volumes/:name/promote', {
    name,
    body: { Node: nodeId, Force: flags.has('force') },
  })
}

/** Prefers a node that is up, has not just failed and has all volumes, and then the newest copies. */
function chooseNode(group: readonly VolumeStatus[]): string {
  const ageOf = (standby: StandbyJson): number => {
    const copies = group.map((volume) => findCopy(volume, standby.NodeID))
    const ages = copies.map((copy) => (copy ? (copy.Age ?? 0) : Number.MAX_VALUE))
    return Math.max(...ages)
  }
  const isDown = (standby: StandbyJson): number => Number(standby.NodeState !== 'ready')
  const last = group[0]?.Outcomes.at(-1)
  const hasFailed = ({ NodeID }: StandbyJson): number =>
    Number(last?.Kind === 'promote' && Boolean(last.Error) && last.To.NodeID === NodeID)
  const standbys = (group[0]?.Standbys ?? []).filter(hasCopy)
  const [best] = standbys.toSorted(
    (a, b) => isDown(a) - isDown(b) || hasFailed(a) - hasFailed(b) || ageOf(a) - ageOf(b),
  )
  return best?.NodeID ?? ''
}

function findCopy(volume: VolumeStatus, nodeId: string): StandbyJson | undefined {
  return volume.Standbys.find((each) => each.NodeID === nodeId && hasCopy(each))
}

function hasCopy(standby: StandbyJson): boolean {
  return standby.TakenAt !== undefined
}

function explainMissingCopy(bare: VolumeStatus, name: string, ref: string | undefined): string {
  const own = bare.Name
  const holders = bare.Standbys.filter(hasCopy)
  const nodes = holders.map((each) => each.Node).join(', ')
  const reason =
    holders.length === 0
      ? bare.Settings.Mirrors
        ? `the mirror of volume ${own} has no usable copy`
        : `no standby has a copy of volume ${own}`
      : `${ref ?? 'its standby'} has no copy of volume ${own}, which has one on ${nodes}`
  return `volume ${name} cannot be promoted: ${reason}. See 'tsswarm volume status ${own}'`
}

function describeLoss(volume: VolumeStatus, copy: StandbyJson | undefined): string {
  if (copy?.Mirror?.State === 'in-sync')
    return `The mirror of volume ${volume.Name} on ${copy.Node} lacks only writes that were not synced.`
  if (copy?.Mirror?.State === 'differs')
    return `The mirror of volume ${volume.Name} on ${copy.Node} has each synced write. Where the two copies differ, its blocks replace those of the home.`
  const age = formatSpan(copy?.Age ?? 0)
  const home = volume.Home?.Node ?? ''
  const more = copy?.IsFinal ? '' : `, and all that ${home} may write from now on`
  const lost = copy?.IsBound
    ? `It lacks at most ${formatBound(copy)} of writes${more}.`
    : `It lacks all that ${home} has written since then.`
  return `The copy of volume ${volume.Name} on ${copy?.Node ?? ''} is ${age} old. ${lost}`
}
