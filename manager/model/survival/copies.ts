/** Judges a volume that has a home, by its mirror or standbys. `backups.ts` judges its backups. */

import { MIB } from '../../../lib/amount.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { formatUnsynced, UNSYNCED_MS } from '../../../rules/data/unsynced.ts'
import { getIntervalMs, wantsMirror } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { isNodeReady } from '../node.ts'
import { isProduction } from '../production.ts'
import { isInDoubt } from '../volumes/copies.ts'
import {
  isHomeLost,
  isNodeLost,
  listGroup,
  listUnfencedUsers,
  nameOfNodeId,
} from '../volumes/homes.ts'
import { findLinkFailure, hasCompleteMirror } from '../volumes/mirror-link.ts'
import { getOutlook, type Outlook } from '../volumes/outlook.ts'
import { planFailover } from '../volumes/promotion.ts'
import { lacksMirror } from '../volumes/protection.ts'
import { choosesCopies, isWithheld } from '../volumes/stated-settings.ts'
import { findMirrorObstacle, findMissingTool } from '../volumes/targets.ts'
import { judgeBackups, judgeSwarmBackup } from './backups.ts'
import {
  ADD_HOST,
  BEING_SET_UP,
  type Finding,
  fails,
  isUnsure,
  listPins,
  toConstraintRemoval,
  type Weakness,
} from './finding.ts'
import { judgePoints, lacksFormerPoints } from './points.ts'
import type { Survey } from './survey.ts'

const GIB = 1_024 * MIB
const VOLUME_STEPS = 100
/** By default, the kernel keeps unsynced writes for this long. The number only ranks the losses. */
const KERNEL_MS = 30_000
/** A volume with more data than this needs more than the default size. */
const SMALL_BYTES = 5 * GIB

export function judgeHome(
  survey: Survey,
  volume: SwarmVolume,
  isStuck: boolean,
): readonly Finding[] {
  const { view, nodes, managers, at } = survey
  const group = listGroup(view, volume)
  survey.spend(VOLUME_STEPS + 10 * group.length * (1 + survey.listHeld(volume.nodeId).length))
  const outlook = getOutlook(view, volume, at)
  const backups = judgeBackups(survey, volume, outlook)
  const swarm = judgeSwarmBackup(survey, volume)
  if (nodes.length === 0 || isInDoubt(volume)) {
    const survival = isUnsure('its newest copy is not known')
    return [{ survival, loss: { level: 'unknown', text: 'unknown' } }, backups, swarm]
  }
  const copies = judgeCopies(survey, volume, { group, outlook, isStuck })
  // The password of the backups is a secret of the swarm, and so is lost with its only manager.
  const isLocked =
    outlook.rescue === 'backup' &&
    swarm.backups !== undefined &&
    managers.every(({ id }) => id === volume.nodeId)
  const isLost = outlook.rescue === 'none' || isLocked
  const isComing = [copies, isLocked ? swarm : backups].some(({ pending }) => pending)
  const IsSerious = isLost && !isComing && !volume.backups?.isEmpty && !isChosen(view, volume)
  const lost = { level: 'all', text: isComing ? 'all data, for now' : 'all data' } as const
  return [
    ...[copies, backups, swarm].map(({ weakness, ...finding }) => ({
      ...finding,
      weakness: weakness && { ...weakness, IsSerious },
    })),
    { loss: isLost ? lost : describeLoss(outlook) },
    judgeSyncs(view, volume, outlook),
    judgePoints(survey, volume),
  ]
}

function describeLoss({ lossMs = 0, isMirrored }: Outlook): NonNullable<Finding['loss']> {
  if (isMirrored && lossMs === 0) return { level: 'writes', text: formatUnsynced(0), ms: KERNEL_MS }
  const text = `up to ${formatLoss(lossMs)} of ${isMirrored ? 'unsynced ' : ''}writes`
  return { level: 'writes', text, ms: lossMs }
}

function judgeSyncs(view: View, volume: SwarmVolume, { lossMs = 0, isMirrored }: Outlook): Finding {
  if (!isMirrored || lossMs <= UNSYNCED_MS) return {}
  const [home, mirror] = [volume.nodeId, volume.mirror?.nodeId ?? ''].map((id) =>
    nameOfNodeId(view, id),
  )
  const Message = `unsynced writes to volume ${volume.name} have lately needed up to ${formatLoss(lossMs)} to reach its mirror, instead of ${formatLoss(UNSYNCED_MS)}: check the load on the disks of ${home} and ${mirror}, and on the link between them`
  return { weakness: { Kind: 'volume', Message, Command: '' } }
}

/** Returns whether the volume has one copy because a user wants that, or had that before an upgrade. */
function isChosen(view: View, volume: SwarmVolume): boolean {
  const hasNoDefault = choosesCopies(volume) || isWithheld(volume, 'form') || !isProduction(view)
  return hasNoDefault && volume.settings?.backup === undefined
}

type Known = {
  readonly group: readonly SwarmVolume[]
  readonly outlook: Outlook
  readonly isStuck: boolean
}

function judgeCopies(survey: Survey, volume: SwarmVolume, known: Known): Finding {
  const { view, nodes, at } = survey
  const { name, nodeId, settings } = volume
  const { group, outlook, isStuck } = known
  if (isHomeLost(view, volume)) return { survival: fails(`${nameOfNodeId(view, nodeId)} is lost`) }
  if (outlook.rescue === 'failover') {
    const text = `yes, ${hasCompleteMirror(volume) ? 'mirror' : 'standby'} takes over`
    return { survival: { level: 'yes', text } }
  }
  const survival = fails(
    outlook.rescue === 'standby' ? 'no automatic failover' : 'one copy of its data',
  )
  if (nodes.length === 1) {
    const [lack] = nodes.flatMap((node) => findMissingTool(node, ['mirrors']) ?? [])
    const note = `A second host alone would give no volume a mirror, because ${lack}.`
    return { survival, ...(lack && isProduction(view) && { note }) }
  }
  if (hasCompleteMirror(volume) && !isNodeLost(view, volume.mirror?.nodeId ?? '')) {
    const behind = group.filter((each) => !hasCompleteMirror(each))
    if (behind.length > 0 && behind.every((each) => isCopying(view, each)))
      return { survival: BEING_SET_UP }
    // Another weakness names the volume that lacks a mirror, or what holds the tasks back.
    if (behind.length > 0 || isStuck) return { survival }
    const mirror = view.nodes.get(volume.mirror?.nodeId ?? '')
    const isResting = mirror !== undefined && mirror.spec?.availability !== 'active'
    const Message = `the mirror of volume ${name} would not take over, because ${planFailover(view, volume, at)}`
    const advice = isResting
      ? { Message, Command: `tsswarm node update --availability active ${mirror.id}` }
      : adviseSecondNode(view, volume, Message)
    return { survival, weakness: { Kind: 'volume', ...advice } }
  }
  survey.spend(nodes.length)
  const obstacle = findMirrorObstacle(view, nodeId)
  if (isCopying(view, volume) && !(wantsMirror(settings) && obstacle)) {
    const pending = `the ${wantsMirror(settings) ? 'mirror' : 'standby'} of volume ${name}`
    return {
      survival: wantsMirror(settings) || settings?.maxLossMs ? BEING_SET_UP : survival,
      pending,
    }
  }
  const advice = advise(view, volume, obstacle)
  return { survival, weakness: { Kind: 'volume', ...advice } }
}

/** Returns whether a mirror or a first standby is on its way, and nothing is known to hinder it. */
function isCopying(view: View, volume: SwarmVolume): boolean {
  const { settings, standbys } = volume
  const isWanted =
    wantsMirror(settings) ||
    ((settings?.standbys ?? 0) > 0 && standbys.every(({ snapshot }) => snapshot === ''))
  return isWanted && findHindrance(view, volume) === undefined
}

function findHindrance(view: View, volume: SwarmVolume): string | undefined {
  const { hindrance, mirror, standbys, failures, settings } = volume
  const lost = [mirror, ...standbys].find((each) => each && isNodeLost(view, each.nodeId))
  const failure = wantsMirror(settings)
    ? findLinkFailure(volume)
    : failures.find(({ kind }) => kind === 'copy')
  return hindrance || (lost && `${nameOfNodeId(view, lost.nodeId)} is down`) || failure?.error
}

/** Another host is of no use to a volume whose service is pinned to one node. */
function adviseSecondNode(
  view: View,
  { users }: SwarmVolume,
  Message: string,
): Omit<Weakness, 'Kind'> {
  const pinned = users
    .flatMap(({ serviceId }) => view.services.get(serviceId) ?? [])
    .find((service) => listPins(service).length > 0)
  if (pinned === undefined) return { Message, Command: ADD_HOST }
  return {
    Message: `${Message}, and a constraint pins ${nameOf(pinned)} to one node`,
    ...toConstraintRemoval(pinned, listPins(pinned)),
  }
}

function advise(
  view: View,
  volume: SwarmVolume,
  obstacle: string | undefined,
): Omit<Weakness, 'Kind'> {
  const { name, settings = emptyVolumeSettings, declared, usage } = volume
  const update = `tsswarm volume update ${name}`
  const hindrance = findHindrance(view, volume)
  if (wantsMirror(settings)) {
    const Message = `volume ${name} has no complete mirror: ${obstacle ?? hindrance}`
    // The managers replace a mirror that stays down, if they have a node for it.
    const isReplaced = !volume.hindrance && [...view.nodes.list()].filter(isNodeReady).length > 1
    return obstacle || findLinkFailure(volume) || isReplaced
      ? { Message, Command: '' }
      : adviseSecondNode(view, volume, Message)
  }
  if (obstacle !== undefined && settings.standbys > 0 && settings.maxLossMs === 0 && !hindrance) {
    const minutes = Math.ceil((3 * getIntervalMs(settings)) / MINUTE_MS) + 2
    const fences = listUnfencedUsers(view, [volume]).map(
      (service) => `tsswarm service update --disconnect-stop-after 10s ${nameOf(service)} && `,
    )
    return {
      Message: `the standby of volume ${name} takes over only by hand`,
      Command: `${fences.join('')}${update} --max-loss ${minutes}m`,
    }
  }
  if (obstacle !== undefined)
    return { Message: `volume ${name} can have no mirror, because ${obstacle}`, Command: '' }
  if (isProduction(view) && lacksMirror(volume))
    return adviseSecondNode(
      view,
      volume,
      `volume ${name} has no mirror, because no second node that its tasks may use has room for it`,
    )
  const usedBytes = usage?.usedBytes ?? 0
  const needsSize = usedBytes > SMALL_BYTES && settings.sizeBytes === 0 && !isProduction(view)
  const size = needsSize ? ` --size ${Math.ceil((2 * usedBytes) / GIB)}g` : ''
  const points = isProduction(view) && lacksFormerPoints(volume) ? ' --checkpoints' : ''
  const isDeclared =
    declared !== undefined && (declared.off.includes('mirrors') || declared.standbys > 0)
  return {
    Message: `volume ${name} has no mirror`,
    Command: `${update} --mirrors 1${settings.standbys > 0 ? ' --standbys 0' : ''}${size}${points}`,
    Compose: isDeclared
      ? `volume ${name}: write "mirrors: 1" in its x-tsswarm, without standbys`
      : undefined,
  }
}
