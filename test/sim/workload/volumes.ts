/**
 * Generates services with named volumes, and settings for volumes. The names come from a small
 * pool, so that services share volumes and find those of removed services.
 */
import type { SeededRandom } from '../../../lib/random.ts'
import { listVersions } from '../../../manager/model/references.ts'
import type { View } from '../../../manager/store/view.ts'
import {
  type BackupSettings,
  emptyBackupDestination,
  emptyBackupSettings,
  emptyDisconnect,
  emptyMount,
  emptyVolumeSettings,
  type ServiceSpec,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import { fitted } from './disconnect.ts'
import { drawBy } from './draw.ts'
import type { Edit } from './specs.ts'

export const VOLUME_NAMES = ['rows', 'files', 'index'] as const
export const BACKUP_SECRET = 'backup-password'
const PER_SLOT = '{{.Service.Name}}-{{.Task.Slot}}'

/** Gives the service one or two volumes. Most such services have one replica and fit anywhere. */
export function withVolumes(spec: ServiceSpec, view: View, random: SeededRandom): ServiceSpec {
  const draw = drawBy(random)
  const { task, mode } = spec
  if (task?.container === undefined) return spec
  const isGlobal = mode?.kind === 'global' || mode?.kind === 'globalJob'
  const isBound = !isGlobal || random.integer(4) > 0
  const first = draw(...VOLUME_NAMES, ...VOLUME_NAMES, PER_SLOT, PER_SLOT)
  const sources = [...new Set([first, draw(first, first, first, draw(...VOLUME_NAMES))])]
  const mounts = sources.map((source, at) => {
    const readOnly = random.integer(10) === 0
    return { ...emptyMount, type: 'volume' as const, source, target: `/data${at}`, readOnly }
  })
  const drawn = isBound && random.integer(3) > 0 ? drawSettings(view, random) : undefined
  const fence = { ...emptyDisconnect, stopAfterMs: 12_000 }
  const replicas = first === PER_SLOT ? draw(1, 2, 2) : 1
  const isSimple = random.integer(4) > 0
  return fitted({
    ...spec,
    ...(isBound && mode?.kind !== 'replicatedJob' && { mode: replicated(replicas) }),
    ...(isSimple && { endpoint: undefined }),
    volumes: drawn ? sources.map((source) => ({ source, external: false, settings: drawn })) : [],
    task: {
      ...task,
      ...(isSimple && { placement: undefined, resources: undefined, restart: undefined }),
      ...((drawn?.maxLossMs || random.integer(2) === 0) && { disconnect: fence }),
      container: { ...task.container, mounts },
    },
  })
}

/** Stops or starts a service. Two replicas of one volume each have their own copy. */
export const scaleFew: Edit = (spec, random) =>
  spec.mode?.kind === 'replicated'
    ? { ...spec, mode: replicated(drawBy(random)(0, 1, 1, 1, 1, 2)) }
    : undefined

export function drawSettings(view: View, random: SeededRandom): VolumeSettings {
  const draw = drawBy(random)
  const standby = { ...emptyVolumeSettings, standbys: draw(1, 1, 2), intervalMs: draw(5e3, 1e4) }
  const failing = { ...standby, maxLossMs: draw(20_000, 40_000) }
  const snapshots = { ...emptyVolumeSettings, snapshots: true }
  const settings = draw(emptyVolumeSettings, snapshots, standby, failing, failing, failing)
  if (random.integer(15) === 0) return { ...emptyVolumeSettings, perNode: true }
  const hasSecret = listVersions(view, 'secret', BACKUP_SECRET).length > 0
  const backup = { ...drawBackup(random), everyMs: 60_000 }
  const isConsistent = settings !== emptyVolumeSettings || backup.stop || backup.command.length > 0
  return {
    ...settings,
    keepOldMs: draw(undefined, 0, 20_000),
    backup: hasSecret && isConsistent ? draw(undefined, undefined, backup) : undefined,
  }
}

export function drawBackup(random: SeededRandom): BackupSettings {
  const destination = {
    ...emptyBackupDestination,
    repository: '/backups',
    passwordSecret: BACKUP_SECRET,
  }
  const plain = { ...emptyBackupSettings, destination }
  return drawBy(random)(plain, { ...plain, stop: true }, { ...plain, command: ['dump'] })
}

function replicated(replicas: number): ServiceSpec['mode'] {
  return { kind: 'replicated', replicated: { replicas } }
}
