/** Says in words what a change of the production settings does to the swarm. */
import { formatBytes } from '../../lib/amount.ts'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { getBackupSchedule } from '../../manager/model/backup-schedule.ts'
import { getProduction, isProduction } from '../../manager/model/production.ts'
import { listLacks } from '../../manager/model/survival/lacks.ts'
import { findVolume, nameOfNodeId, needsConversion } from '../../manager/model/volumes/homes.ts'
import { lacksMirror } from '../../manager/model/volumes/protection.ts'
import { getAskedBytes } from '../../manager/model/volumes/size.ts'
import { findMirrorObstacle } from '../../manager/model/volumes/targets.ts'
import { planProduction } from '../../manager/requests/production/plan.ts'
import { viewAfter } from '../../manager/store/draft.ts'
import type { View } from '../../manager/store/view.ts'
import type { ProductionUpdate } from '../../proto/gen/production.ts'
import { emptyVolumeSettings } from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { ProductionPlanJson } from '../../rules/api/production.ts'
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { Forecaster } from '../backend.ts'
import { newPlanContext } from '../stacks/plan-context.ts'

type Line = string | false | undefined
type Lines = { readonly changes: readonly Line[]; readonly warnings: readonly Line[] }

const PERIODS = new Map([
  [HOUR_MS, 'hourly backups'],
  [DAY_MS, 'nightly backups'],
])

/** Throws if the request is invalid. */
export function describeProduction(
  forecaster: Forecaster,
  view: View,
  request: ProductionUpdate,
  wallMs: number,
): ProductionPlanJson {
  const { changes, schedule } = planProduction(view, request, newPlanContext(view, wallMs))
  const later = forecaster.forecastVolumes(viewAfter(view, changes), [...view.services.list()])
  const volumes = [...later.volumes.list()].toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const parts = [
    describeMirrors(view, later),
    describeBackups(view, later, schedule !== undefined),
    ...volumes.map((volume) => describeVolume(view, later, volume)),
  ]
  const join = (key: keyof Lines): readonly string[] =>
    parts.flatMap((part) => part[key].flatMap((line) => line || []))
  return { Changes: join('changes'), Warnings: join('warnings') }
}

function describeMirrors(view: View, later: View): Lines {
  if (!isProduction(later)) {
    const end = 'checkpoints end, and new volumes get no mirror; the present ones keep theirs'
    return { changes: [], warnings: [isProduction(view) && end, ...listLacks(later)] }
  }
  const nodes = [...later.nodes.list()]
  const obstacle = findMirrorObstacle(later, '')
  const managers = nodes.filter(({ member }) => member !== undefined).length
  return {
    changes: [
      !obstacle &&
        'each new volume gets a mirror on a second host and checkpoints, and grows with its data',
    ],
    warnings: [
      obstacle && `no volume can have a mirror, because ${obstacle}`,
      ...listLacks(later).filter((lack) => !(obstacle && lack.endsWith(obstacle))),
      managers < 3 &&
        "with fewer than three managers, the loss of one stops all failovers: add managers with 'tsswarm machine add --manager HOST'",
    ],
  }
}

function describeBackups(view: View, later: View, isScheduled: boolean): Lines {
  const { backupTo, timezone } = getProduction(later)
  const own = getBackupSchedule(view).settings?.destination?.repository
  if (backupTo === '') {
    const none =
      "the swarm has no address for backups: run 'tsswarm swarm update --backup-to REPOSITORY'"
    return { changes: [], warnings: [none] }
  }
  return {
    changes: [
      `volumes are backed up to ${backupTo} every hour, or if that would stop their tasks, every night at 03:00 ${timezone || 'UTC'}`,
      isScheduled && 'the swarm is backed up there too, every night and after each change',
      !isScheduled &&
        own &&
        `the swarm keeps its backups to ${own}, and adds one after each change`,
    ],
    warnings: [
      findRepositoryKind(backupTo) === 'folder' &&
        `${backupTo} is lost with its host, unless all hosts have mounted it from another machine`,
    ],
  }
}

function describeVolume(view: View, later: View, volume: SwarmVolume): Lines {
  const { name, nodeId, users, otherServiceIds, settings: is = emptyVolumeSettings } = volume
  const stored = findVolume(view, name)
  const was = stored?.settings ?? emptyVolumeSettings
  if (users.length === 0) {
    const isSplit = otherServiceIds.length > 0 && !is.perNode
    return { changes: [], warnings: [isSplit && `volume ${name} has no home, so it gets nothing`] }
  }
  const size = `of ${formatBytes(getAskedBytes(volume))}`
  const isNewPlace = is.backup?.destination?.repository !== was.backup?.destination?.repository
  const gains = [
    !stored?.users.length && 'one home for all its tasks',
    is.mirrors > was.mirrors && `a mirror ${size}`,
    is.standbys > was.standbys && `a standby ${size}`,
    is.snapshots && !was.snapshots && `snapshots in a file system ${size}`,
    was.checkpoints === false && is.checkpoints !== false && is.mirrors > 0 && 'checkpoints',
    isNewPlace && was.backup && 'its backups at the new destination',
    is.backup &&
      is.backup.everyMs !== was.backup?.everyMs &&
      (PERIODS.get(is.backup.everyMs) ?? 'backups'),
  ].filter(Boolean)
  const isCopied = nodeId !== '' && needsConversion(volume) && !(stored && needsConversion(stored))
  return {
    changes: [gains.length > 0 && `volume ${name} gets ${gains.join(' and ')}`],
    warnings: [
      isCopied &&
        `volume ${name} is copied into a new file system on ${nameOfNodeId(later, nodeId)}, which stops its tasks once`,
      is.mirrors + is.standbys === 0 &&
        isProduction(later) &&
        lacksMirror(volume) &&
        `volume ${name} gets no second copy, because no two hosts that can run its tasks have the programs and the room for it`,
      is.backup?.stop &&
        !was.backup?.stop &&
        `volume ${name} cannot have snapshots, so each backup stops its tasks, and the first one begins now`,
    ],
  }
}
