/** Gives the swarm of a TestBackend volumes, and plays the nodes' part in their jobs. */

import { defined } from '../lib/assert.ts'
import { withState } from '../manager/model/checkpoints/sets.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { newDivergedCopy } from '../manager/model/volumes/copies.ts'
import { emptyCheckpoint } from '../proto/gen/checkpoints.ts'
import { emptyRevision, emptyVolumeSupport } from '../proto/gen/objects.ts'
import {
  emptyBackupDestination,
  emptyBackupSettings,
  emptyMount,
  emptyVolumeSettings,
} from '../proto/gen/specs.ts'
import {
  emptyBackupStatus,
  emptyImportedFiles,
  emptySwarmVolume,
  emptyVolumeOperation,
  emptyVolumeReport,
  emptyVolumeUsage,
  type SwarmVolume,
  type VolumeJob,
  type VolumeReport,
} from '../proto/gen/volumes.ts'
import { type TestBackend, WALL_MS } from './backend.ts'
import { cluster, node, service, type World } from './build.ts'

export const BACKUP_ID: string = '1a2b3c4d'.repeat(8)

export function repositoryOf(stack: string): string {
  return `/repository-of-${stack}`
}

/** Returns the world as a new swarm whose nodes have all programs, and these volumes by node. */
export function withVolumeSupport(
  world: World,
  names: Readonly<Record<string, readonly string[]>> = {},
): World {
  return {
    ...world,
    clusters: (world.clusters ?? []).map((each) =>
      cluster({
        ...each,
        clusterVersion: CLUSTER_VERSION,
        spec: { ...each.spec, waitsForVolumes: true },
      }),
    ),
    nodes: (world.nodes ?? []).map((each) => {
      const volumes = (names[each.id] ?? []).map((name) => ({
        name,
        hasOptions: false,
        hasPlugin: false,
        hasUnclaimedFiles: false,
        database: '',
      }))
      const volumeSupport = {
        ...emptyVolumeSupport,
        rsync: true,
        btrfs: true,
        restic: true,
        volumes,
      }
      const description = {
        ...each.description,
        version: CLUSTER_VERSION,
        imagePort: 2377,
        volumeSupport,
      }
      return node({ ...each, description })
    }),
  }
}

/**
 * Adds two volumes on `node1` for each of the stacks `shop` and `blog`. `STACK_files` has a standby
 * and a diverged copy on `node2`, and `STACK_busy` is moving there.
 */
export function withVolumes(world: World): World {
  const volumes = ['shop', 'blog'].flatMap((stack): readonly SwarmVolume[] => {
    const labels = new Map([['com.docker.stack.namespace', stack]])
    const base = { ...emptySwarmVolume, labels, nodeId: 'node1', epoch: 2, lastEpoch: 3 }
    const destination = {
      ...emptyBackupDestination,
      repository: repositoryOf(stack),
      passwordSecret: 'key',
    }
    const backup = { ...emptyBackupSettings, destination }
    return [
      {
        ...base,
        id: `${stack}1`,
        name: `${stack}_files`,
        settings: { ...emptyVolumeSettings, standbys: 1, backup },
        hasSnapshots: true,
        standbys: [
          {
            nodeId: 'node2',
            snapshot: 's1',
            takenMs: 1_000,
            takenWallMs: WALL_MS - 4_000,
            momentId: '',
          },
        ],
        copies: [newDivergedCopy('node2', 1, WALL_MS)],
      },
      {
        ...base,
        id: `${stack}2`,
        name: `${stack}_busy`,
        operation: {
          ...emptyVolumeOperation,
          id: `${stack}3`,
          nodeId: 'node2',
          epoch: 3,
          stopsTasks: true,
          startedWallMs: WALL_MS,
        },
      },
    ]
  })
  return { ...withVolumeSupport(world), volumes }
}

/** As `withVolumes`, but each `STACK_busy` waits for the upload of an import. */
export function withImport(world: World): World {
  const { volumes = [], ...rest } = withVolumes(world)
  const importing = { kind: 'import', files: emptyImportedFiles } as const
  return {
    ...rest,
    volumes: volumes.map(({ operation, ...volume }) => ({
      ...volume,
      operation: operation && { ...operation, ...importing },
    })),
  }
}

/** Adds the stack `blog`, whose volume `blog_data` on `node1` has a backup of 3 MiB. */
export function withBackedUpStack(world: World): World {
  const labels = new Map([['com.docker.stack.namespace', 'blog']])
  const mounts = [{ ...emptyMount, type: 'volume', source: 'blog_data', target: '/data' } as const]
  const annotations = { name: 'blog_db', labels }
  const db = service({
    id: 'db',
    spec: { annotations, task: { container: { image: 'db:1', mounts } } },
  })
  const volumes = [newBackedUpVolume('blog')]
  return { ...withVolumeSupport(world), services: [...(world.services ?? []), db], volumes }
}

export const POINT = { Checkpoint: 'z00000000001', At: new Date(WALL_MS - 1_000).toISOString() }

/** Gives the volume of `withBackedUpStack` a checkpoint, and its service a time before that. */
export function addCheckpoint(backend: TestBackend): void {
  const view = backend.store.view()
  const wallMs = Date.parse(POINT.At)
  const point = { id: POINT.Checkpoint, wallMs, asOfWallMs: wallMs, nodeIds: ['node1'] }
  const points = [{ ...emptyCheckpoint, ...point }]
  const volume = withState({ ...newBackedUpVolume('blog'), hasBlockFile: true }, { points })
  const { description, ...home } = defined(view.nodes.get('node1'), 'the home exists')
  const volumeSupport = { ...description?.volumeSupport, checkpoints: true }
  const db = defined(view.services.get('db'), 'the service exists')
  backend.commit([
    { kind: 'update', table: 'volumes', object: volume },
    {
      kind: 'update',
      table: 'nodes',
      object: node({ ...home, description: { ...description, volumeSupport } }),
    },
    { kind: 'update', table: 'services', object: { ...db, history: [emptyRevision] } },
  ])
}

/** Gives the backend's nodes all programs, and stores the volume `STACK_data` with a backup of 3 MiB. */
export function addBackedUpVolume(backend: TestBackend, stack: string): void {
  const nodes = [...backend.store.view().nodes.list()].map(({ description, ...rest }) => {
    const volumeSupport = { ...emptyVolumeSupport, restic: true, listsCopies: true }
    return node({
      ...rest,
      description: { ...description, version: CLUSTER_VERSION, volumeSupport },
    })
  })
  backend.commit([
    ...nodes.map((object) => ({ kind: 'update', table: 'nodes', object }) as const),
    { kind: 'create', table: 'volumes', object: newBackedUpVolume(stack) },
  ])
}

function newBackedUpVolume(stack: string): SwarmVolume {
  const repository = repositoryOf(stack)
  const destination = { ...emptyBackupDestination, repository, passwordSecret: 'key' }
  return {
    ...emptySwarmVolume,
    id: `${stack}4`,
    name: `${stack}_data`,
    labels: new Map([['com.docker.stack.namespace', stack]]),
    nodeId: 'node1',
    epoch: 1,
    lastEpoch: 1,
    settings: { ...emptyVolumeSettings, backup: { ...emptyBackupSettings, destination } },
    usage: { ...emptyVolumeUsage, usedBytes: 3 * 2 ** 20, measuredWallMs: WALL_MS, nextMs: 1e12 },
    backups: { ...emptyBackupStatus, repository, snapshot: BACKUP_ID, succeededWallMs: WALL_MS },
  }
}

/** Reports on each job once, with success unless `report` says otherwise, and runs the managers. */
export function reportJobs(
  backend: TestBackend,
  report: (job: VolumeJob) => Partial<VolumeReport> = () => ({}),
): void {
  const reportOn = (job: VolumeJob): VolumeJob => {
    const snapshot = job.kind === 'backup' || job.kind === 'restore' ? BACKUP_ID : ''
    const done = { ...emptyVolumeReport, state: 'done', snapshot, usedBytes: 2 ** 20 } as const
    return { ...job, report: { ...done, ...report(job) } }
  }
  backend.commit(
    [...backend.store.view().volumes.by('busy', 'busy')].map((volume) => ({
      kind: 'update',
      table: 'volumes',
      object: { ...volume, jobs: volume.jobs.map(reportOn) },
    })),
  )
  backend.play()
}
