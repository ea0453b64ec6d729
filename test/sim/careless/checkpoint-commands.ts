/** The careless operator's commands for checkpoints. `points.ts` judges their results. */

import type { BackupListing } from '../../../api/backend.ts'
import { toRewind } from '../../../api/routes/swarm/timelines.ts'
import { planRewind } from '../../../api/timeline/rewind-plan.ts'
import { getSubject } from '../../../api/timeline/subject.ts'
import type { RewindWish } from '../../../api/timeline/target.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { listPoints } from '../../../manager/model/checkpoints/points.ts'
import { listSet } from '../../../manager/model/checkpoints/sets.ts'
import { isInDoubt } from '../../../manager/model/volumes/copies.ts'
import { listTaskVolumes } from '../../../manager/model/volumes/homes.ts'
import { getVolumeState } from '../../../manager/model/volumes/life-cycle.ts'
import type { CheckpointChange } from '../../../proto/gen/checkpoints.ts'
import { emptyStoredBackup } from '../../../proto/gen/container-streams.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import {
  emptyVolumeRestore,
  type SwarmVolume,
  type VolumeChange,
} from '../../../proto/gen/volumes.ts'
import type { RewindPlan } from '../../../rules/api/timeline.ts'
import { DISK_FAULTS, FAULTS, fillDisk, MIRROR_FAULTS } from './faults.ts'
import type { LongDeeds, Operator } from './operator.ts'
import { STACK } from './shop.ts'
import type { Swarm } from './swarm.ts'
import { backUpSwarm } from './swarm-commands.ts'

type Subject = Pick<CheckpointChange, 'stack' | 'volume'>

export const SHOP: Subject = { stack: STACK, volume: '' }
/** The operator injects these faults during a rewind. */
const MISHAPS = Object.entries({ ...FAULTS, ...MIRROR_FAULTS, ...DISK_FAULTS })

export const CHECKPOINT_COMMANDS: LongDeeds = {
  'stack checkpoint': [6, takeCheckpoint],
  'volume checkpoint': [2, (operator) => take(operator, pickVolume(operator))],
  'stack rollback --with-data': [16, (operator) => goBack(operator, SHOP, {})],
  'stack rollback --with-data --at': [
    16,
    (operator) => goBack(operator, SHOP, pickPoint(operator)),
  ],
  'stack rollback --with-data --at the undo point': [8, undo],
  'volume restore --at': [
    8,
    (operator) => goBack(operator, pickVolume(operator), pickPoint(operator)),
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
  // A deployment waits three minutes for its point, and so does its rollback.
  for (let rounds = 0; rounds < 38 && findBusy(); rounds++) swarm.run(10_000)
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
  // A node may return with newer data after the task was prepared. It must then wait for a user's choice.
  const findIdle = (): Task | undefined =>
    [...operator.view.tasks.by('desired', 'ready')].find(
      (task) =>
        task.serviceAnnotations?.name === `${STACK}_db` &&
        task.status?.state === 'ready' &&
        !listTaskVolumes(operator.view, task).some(isInDoubt),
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

/** Picks a time, or an entry of the timeline. */
function pickPoint(operator: Operator): RewindWish {
  const { view, swarm, draw } = operator
  const points = listSet(view, STACK).flatMap((volume) => listPoints(view, volume))
  const time = new Date(swarm.group.wallMs - draw(0, 30_000)).toISOString()
  return { Point: draw(time, ...points.map(({ id }) => id)) }
}

function take(operator: Operator, subject: Subject): void {
  const checkpointChange = { ...subject, action: { kind: 'take', take: {} } } as const
  operator.send({ kind: 'checkpointChange', checkpointChange })
}

function change(operator: Operator, name: string, action: VolumeChange['action']): void {
  operator.send({ kind: 'volumeChange', volumeChange: { name, action, version: undefined } })
}

/**
 * Asks the API for a plan, and agrees to it. If a failure has advised the command, `tries` are the
 * migrations of the failed deployments.
 */
export async function goBack(
  operator: Operator,
  subject: Subject,
  wish: RewindWish,
  tries: readonly string[] = [],
): Promise<void> {
  const { swarm } = operator
  const { plan, accepted } = await getPlan(operator, subject, wish, [])
  const action = toRewind(plan.Request)
  swarm.trace(`$ ${JSON.stringify([wish, plan.Revision, plan.Request, plan.Warnings])}`)
  operator.send(
    { kind: 'checkpointChange', checkpointChange: { ...subject, action } },
    ({ id }) => {
      swarm.points.asks(id, action?.kind === 'rewind' ? action.rewind.sources : [])
      if (subject.stack) swarm.claims.asks(id, { plan, accepted, tries })
      for (let left = operator.draw(0, 1, 1, 2); left > 0; left--) disturbSoon(operator)
    },
    accepted,
  )
}

async function getPlan(
  operator: Operator,
  subject: Subject,
  wish: RewindWish,
  accepted: readonly string[],
): Promise<{ readonly plan: RewindPlan; readonly accepted: readonly string[] }> {
  const { view, swarm } = operator
  const { stack, volume } = subject
  try {
    const plan = await planRewind(
      { listBackups: async ({ name }) => listBackups(swarm, name) },
      { view, wallMs: swarm.group.wallMs },
      getSubject(view, stack ? 'stack' : 'volume', stack || volume),
      wish,
      accepted,
    )
    return { plan, accepted }
  } catch (error) {
    const more = error instanceof SwarmError && operator.acceptLosses(error.message, accepted)
    if (!more) throw error
    return getPlan(operator, subject, wish, more)
  }
}

export function disturbSoon(operator: Operator): void {
  const delayMs = operator.random.integer(operator.draw(3_000, 8_000, 16_000))
  operator.later(delayMs, () => disturb(operator))
}

function listBackups(swarm: Swarm, name: string): BackupListing {
  if (swarm.isRepositoryDown) throw refusal('the repository does not answer', 'unavailable')
  const backups = swarm.backups
    .filter((each) => each.name === name)
    .map((each) => ({ ...emptyStoredBackup, id: each.id, wallMs: each.wallMs, marks: each }))
  return { nodeId: '', repository: '', backups: backups.toSorted((a, b) => a.wallMs - b.wallMs) }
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

function undo(operator: Operator): Promise<void> {
  const { outcomes = [] } = operator.findVolume(operator.pickName())?.checkpoints ?? {}
  const Point = operator.pick(outcomes.slice(-1).flatMap(({ undoId }) => undoId || []))
  return goBack(operator, SHOP, { Point })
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
