/** The careless operator's commands for checkpoints. `points.ts` judges their results. */
import { refusal } from '../../../lib/errors.ts'
import { findPoint, listPoints } from '../../../manager/model/checkpoints/points.ts'
import { getDeployedWallMs } from '../../../manager/model/checkpoints/revisions.ts'
import { listSet } from '../../../manager/model/checkpoints/sets.ts'
import { getVolumeState } from '../../../manager/model/volumes/life-cycle.ts'
import type { CheckpointChange } from '../../../proto/gen/checkpoints.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import {
  emptyVolumeRestore,
  type SwarmVolume,
  type VolumeChange,
} from '../../../proto/gen/volumes.ts'
import { DISK_FAULTS, FAULTS, fillDisk, MIRROR_FAULTS } from './faults.ts'
import type { Deeds, Operator } from './operator.ts'
import { STACK } from './shop.ts'
import { backUpSwarm } from './swarm-commands.ts'

type Subject = Pick<CheckpointChange, 'stack' | 'volume'>

const SHOP: Subject = { stack: STACK, volume: '' }
/** The operator injects these faults during a rewind. */
const MISHAPS = Object.entries({ ...FAULTS, ...MIRROR_FAULTS, ...DISK_FAULTS })

export const CHECKPOINT_COMMANDS: Deeds = {
  'stack checkpoint': [6, takeCheckpoint],
  'volume checkpoint': [2, (operator) => take(operator, pickVolume(operator))],
  'stack rollback --with-data': [
    16,
    (operator) => goBack(operator, SHOP, getDeployedWallMs(operator.view, STACK)),
  ],
  'stack rollback --with-data --at': [16, (operator) => goBack(operator, SHOP, pickTime(operator))],
  'stack rollback --with-data --at the undo point': [8, undo],
  'volume restore --at': [
    8,
    (operator) => goBack(operator, pickVolume(operator), pickTime(operator)),
  ],
  'volume restore --at --as': [3, copy],
  'volume set --checkpoints': [2, turn],
}

export function takeCheckpoint(operator: Operator): void {
  take(operator, SHOP)
}

/** Once all is repaired, each rewind must end or name a true obstacle, and the database must run. */
export function checkRewindsEnd(operator: Operator): void {
  const { swarm } = operator
  const isBusy = ({ checkpoints }: SwarmVolume): boolean =>
    Boolean(checkpoints?.rewind ?? checkpoints?.wish ?? checkpoints?.round?.isAwaited)
  // A volume that has gone back waits for the others of its rewind, which must name the obstacle.
  const isWritten = ({ checkpoints, epoch }: SwarmVolume): boolean =>
    checkpoints?.rewind?.obstacle === '' && checkpoints.rewind.writtenEpoch === epoch
  const findBusy = (): SwarmVolume | undefined => {
    const busy = [...operator.view.volumes.list()].filter(isBusy)
    return busy.find((volume) => !isWritten(volume)) ?? busy[0]
  }
  for (let rounds = 0; rounds < 30 && findBusy(); rounds++) swarm.run(10_000)
  const busy = swarm.group.leader && findBusy()
  if (busy) {
    const { obstacle = '', source } = busy.checkpoints?.rewind ?? {}
    const home = swarm.findHost(busy.nodeId)?.volumes
    const lacksPoint = source?.checkpointId && !home?.checkpoints.find(busy.id, source.checkpointId)
    const isAble = getVolumeState(operator.view, busy).kind === 'ready' && !lacksPoint
    if (obstacle === '' || isAble) swarm.violation(`CO13: ${busy.name} stays busy: ${obstacle}`)
    swarm.count('rewinds that cannot finish')
    return
  }
  const findIdle = (): Task | undefined =>
    [...operator.view.tasks.by('desired', 'ready')].find(
      ({ serviceAnnotations, status }) =>
        serviceAnnotations?.name === `${STACK}_db` && status?.state === 'ready',
    )
  const isIdle = (): boolean =>
    findIdle() !== undefined &&
    swarm.hosts.every(({ volumes }) =>
      volumes.listMounted().every(({ copy }) => !copy.name.startsWith(STACK)),
    )
  for (let rounds = 0; rounds < 12 && isIdle(); rounds++) swarm.run(10_000)
  if (swarm.group.leader && isIdle()) swarm.violation(`CO13: task ${findIdle()?.id} never starts`)
}

function pickVolume(operator: Operator): Subject {
  return { stack: '', volume: operator.pickName() }
}

function pickTime(operator: Operator): number {
  const { view, swarm, draw } = operator
  const points = listSet(view, STACK).flatMap((volume) => listPoints(view, volume))
  return draw(swarm.wallMs() - draw(0, 30_000), ...points.map(({ asOfWallMs }) => asOfWallMs))
}

function take(operator: Operator, subject: Subject): void {
  const checkpointChange = { ...subject, action: { kind: 'take', take: {} } } as const
  operator.send({ kind: 'checkpointChange', checkpointChange })
}

function change(operator: Operator, name: string, action: VolumeChange['action']): void {
  operator.send({ kind: 'volumeChange', volumeChange: { name, action, version: undefined } })
}

/** Chooses the points as api/timeline/rewind-plan.ts does, and agrees to the loss. */
export function goBack(operator: Operator, subject: Subject, atWallMs: number): void {
  const { view, swarm, draw } = operator
  const volumes = listSet(view, STACK).filter(({ name }) => (subject.volume || name) === name)
  const choices = volumes.flatMap((volume) => {
    const point = findPoint(view, volume, atWallMs)
    const backup = swarm.backups.findLast(
      ({ owner, wallMs, isEmpty, method }) =>
        owner?.volumeId === volume.id && wallMs <= atWallMs && !isEmpty && method !== 'live',
    )
    const backupId = backup && backup.wallMs > (point?.wallMs ?? 0) ? backup.id : point?.backupId
    const { wallMs = 0 } = (backupId === backup?.id ? backup : point) ?? {}
    const asOfWallMs = point && backupId === point.backupId ? point.asOfWallMs : wallMs
    if (backupId === undefined) return []
    const checkpointId = backupId === '' ? (point?.id ?? '') : ''
    return { source: { volume: volume.name, checkpointId, backupId, wallMs }, asOfWallMs }
  })
  if (choices.length === 0) throw refusal('there is no point from that time')
  const sources = choices.map(({ source }) => source)
  const asOfWallMs = Math.max(...choices.map((each) => each.asOfWallMs))
  const rewind = { sources, asOfWallMs, expectedRevision: undefined, revision: 0 }
  swarm.trace(`$ ${JSON.stringify(sources)}`)
  operator.send(
    {
      kind: 'checkpointChange',
      checkpointChange: { ...subject, action: { kind: 'rewind', rewind } },
    },
    ({ id }) => {
      swarm.points.asks(id, sources)
      for (let left = draw(0, 1, 1, 2); left > 0; left--)
        operator.later(operator.random.integer(draw(3_000, 8_000, 16_000)), () => disturb(operator))
    },
  )
}

function disturb(operator: Operator): void {
  const [name, [, act]] = operator.pick(MISHAPS)
  const cancel = (): void => change(operator, operator.pickName(), { kind: 'cancel', cancel: {} })
  const kind = operator.draw('cancel', 'full', 'backup', 'fault', 'fault', 'fault', 'fault')
  if (kind === 'cancel') operator.do('volume cancel', cancel)
  else if (kind === 'full') operator.do('full disk', fillDisk)
  else if (kind === 'backup') operator.do('backup create', backUpSwarm)
  else operator.do(name, act)
}

function undo(operator: Operator): void {
  const { points = [], outcomes = [] } = operator.findVolume(operator.pickName())?.checkpoints ?? {}
  const { asOfWallMs } = operator.pick(points.filter(({ id }) => id === outcomes.at(-1)?.undoId))
  goBack(operator, SHOP, asOfWallMs)
}

function copy(operator: Operator): void {
  const sourceName = operator.pickName()
  const { id: checkpointId } = operator.pick(
    operator.findVolume(sourceName)?.checkpoints?.points.filter(({ backupId }) => !backupId) ?? [],
  )
  const restore = { ...emptyVolumeRestore, sourceName, checkpointId, replace: true }
  change(operator, 'before', { kind: 'restore', restore })
}

function turn(operator: Operator): void {
  const name = operator.pickName()
  const { settings = emptyVolumeSettings } = operator.findVolume(name) ?? {}
  const checkpoints = settings.checkpoints === false
  change(operator, name, { kind: 'set', set: { ...settings, checkpoints } })
}
