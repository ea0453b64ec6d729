/** The careless operator's application: a database with one or two volumes, and a nightly job. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { emptyJobSchedule } from '../../../proto/gen/schedules.ts'
import {
  type BackupSettings,
  emptyBackupDestination,
  emptyBackupSettings,
  emptyContainerSpec,
  emptyDisconnect,
  emptyMount,
  emptyPlacement,
  emptyServiceSpec,
  emptyTaskSpec,
  emptyVolumeDeclaration,
  emptyVolumeSettings,
  type ServiceSpec,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import type { Draw } from '../workload/draw.ts'

export const STACK = 'shop'
export const SECRET = 'backup-password'
export const BACKUP: BackupSettings = {
  ...emptyBackupSettings,
  destination: { ...emptyBackupDestination, repository: '/backups', passwordSecret: SECRET },
}

export type Shop = {
  readonly names: readonly string[]
  /** The settings in the second Compose file, which the operator sometimes forgets. */
  readonly settings: VolumeSettings | undefined
  readonly stopAfterMs: number
  readonly constraints: readonly string[]
}

export function drawShop(draw: Draw, hasMirrors: boolean): Shop {
  let settings = drawSettings(draw, hasMirrors)
  while (hasMirrors && !settings.mirrors) settings = drawSettings(draw, hasMirrors)
  return {
    names: draw(['shop_data'], ['shop_data'], ['shop_data', 'shop_wal']),
    settings,
    stopAfterMs:
      settings.maxLossMs > 0
        ? draw(10_000, 10_000, 10_000, 40_000)
        : settings.mirrors
          ? 0
          : draw(0, 10_000),
    constraints: draw([], ['node.hostname!=h1']),
  }
}

export function drawSettings(draw: Draw, hasMirrors: boolean): VolumeSettings {
  const standby = {
    ...emptyVolumeSettings,
    standbys: draw(1, 1, 2),
    intervalMs: draw(5_000, 10_000),
  }
  const failing = { ...standby, maxLossMs: draw(30_000, 60_000, 120_000) }
  const mirrored = { ...emptyVolumeSettings, mirrors: 1 }
  const best = hasMirrors ? mirrored : failing
  const settings = draw(emptyVolumeSettings, standby, best, best, best, best)
  const backup = {
    ...BACKUP,
    everyMs: draw(60_000, 86_400_000),
    stop: settings === emptyVolumeSettings,
  }
  return {
    ...settings,
    keepOldMs: draw(undefined, 0, 40_000),
    backup: draw(undefined, backup, backup),
  }
}

export function newDatabase(
  { names, settings, stopAfterMs, constraints }: Shop,
  image: string,
): ServiceSpec {
  const mounts = names.map((source) => ({
    ...emptyMount,
    type: 'volume' as const,
    source,
    target: `/${source}`,
  }))
  return {
    ...emptyServiceSpec,
    annotations: { name: `${STACK}_db`, labels: new Map([[STACK_LABEL, STACK]]) },
    mode: { kind: 'replicated', replicated: { replicas: 1 } },
    volumes: settings
      ? names.map((source) => ({ ...emptyVolumeDeclaration, source, settings }))
      : [],
    task: {
      ...emptyTaskSpec,
      container: { ...emptyContainerSpec, image, mounts },
      placement: { ...emptyPlacement, constraints },
      disconnect: stopAfterMs > 0 ? { ...emptyDisconnect, stopAfterMs } : undefined,
    },
  }
}

/** Returns a second service that mounts the database's first volume. */
export function newNeighbour(shop: Shop, draw: Draw): ServiceSpec {
  const spec = newDatabase(
    { ...shop, names: shop.names.slice(0, 1), settings: undefined },
    'tool:1',
  )
  if (draw(true, false)) return { ...spec, annotations: { name: 'tool', labels: new Map() } }
  return {
    ...spec,
    annotations: { name: 'nightly', labels: new Map() },
    mode: { kind: 'replicatedJob', replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } },
    schedule: { ...emptyJobSchedule, cron: '0 3 * * *' },
  }
}
