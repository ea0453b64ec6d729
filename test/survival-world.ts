/** Builds a swarm of three managers with the service `shop_db`, for the tests of its protection. */
import { DAY_MS, HOUR_MS } from '../lib/clock.ts'
import { STACK_LABEL } from '../lib/docker/labels.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { emptyBackupRun, emptyBackupSchedule } from '../proto/gen/backup-schedule.ts'
import {
  type Cluster,
  emptyRouterStatus,
  emptyVolumeSupport,
  type Node,
  type Task,
} from '../proto/gen/objects.ts'
import { emptyProduction } from '../proto/gen/production.ts'
import { emptyVolumeSettings, type ServiceSpec } from '../proto/gen/specs.ts'
import {
  emptyBackupStatus,
  emptyMirrorLink,
  emptyStandby,
  emptySwarmVolume,
  emptyVolumeMirror,
  type SwarmVolume,
} from '../proto/gen/volumes.ts'
import { WALL_MS } from './backend.ts'
import { cluster, network, node, type Part, secret, service, task, type World } from './build.ts'
import { backupTo, volumeMount } from './volume-swarm.ts'

export const SHOP: ReadonlyMap<string, string> = new Map([[STACK_LABEL, 'shop']])
export const NIGHTLY: ReturnType<typeof backupTo> = backupTo({ everyMs: DAY_MS })
export const IN_PRODUCTION: Partial<Cluster> = {
  production: { ...emptyProduction, isOn: true, id: 'p' },
}

export const PLAIN: SwarmVolume = {
  ...emptySwarmVolume,
  id: 'v',
  name: 'data',
  labels: SHOP,
  nodeId: 'h1',
  epoch: 1,
  lastEpoch: 1,
  users: [{ serviceId: 'db', slot: 0 }],
}

export const SAFE: SwarmVolume = {
  ...PLAIN,
  settings: { ...emptyVolumeSettings, mirrors: 1, backup: NIGHTLY },
  hasBlockFile: true,
  mirror: { ...emptyVolumeMirror, nodeId: 'h2', link: { ...emptyMirrorLink, isComplete: true } },
  standbys: [{ ...emptyStandby, nodeId: 'h2', snapshot: 's', takenWallMs: WALL_MS }],
  backups: {
    ...emptyBackupStatus,
    scheduledWallMs: WALL_MS - 7 * DAY_MS,
    oldestWallMs: WALL_MS - 6.5 * DAY_MS,
    succeededWallMs: WALL_MS - HOUR_MS,
    count: 7,
  },
}

/** Returns the node `hN`. The first three are managers. */
export function host(number: number, part: Part<Node> = {}): Node {
  const id = `h${number}`
  const addr = `10.0.0.${number % 250}`
  const tools = { rsync: true, btrfs: true, restic: true, mirrors: true, syncsBlockFiles: true }
  const description = {
    version: CLUSTER_VERSION,
    imagePort: 2_377,
    volumeSupport: { ...emptyVolumeSupport, ...tools },
    router: emptyRouterStatus,
  }
  return node({
    id,
    ...(number <= 3 && { member: { raftId: number, nodeId: id, addr: `${addr}:2377` } }),
    ...part,
    spec: { role: number <= 3 ? 'manager' : 'worker', ...part.spec },
    status: { addr, ...part.status },
    description: { ...description, ...part.description },
  })
}

export type Running = {
  readonly key?: string
  readonly spec?: Part<ServiceSpec>
  /** The nodes of its tasks. */
  readonly on?: readonly string[]
  readonly status?: Part<Task['status']>
}

export type Shop = Running & {
  readonly volume?: SwarmVolume
  readonly others?: readonly Running[]
  readonly cluster?: Partial<Cluster>
  readonly nodes?: readonly Node[]
}

export function shopWorld(shop: Shop = {}): World {
  const { volume, others = [], nodes = [host(1), host(2), host(3)] } = shop
  const container = { mounts: [volumeMount('data')], ...shop.spec?.task?.container }
  const spec = volume
    ? { ...shop.spec, task: { ...shop.spec?.task, container } }
    : (shop.spec ?? {})
  const all = [{ ...shop, spec }, ...others].map(run)
  const backupSchedule = {
    ...emptyBackupSchedule,
    settings: NIGHTLY,
    scheduledWallMs: WALL_MS - 7 * DAY_MS,
    succeeded: { ...emptyBackupRun, startedWallMs: WALL_MS - HOUR_MS },
  }
  return {
    clusters: [cluster({ spec: { waitsForVolumes: true }, backupSchedule, ...shop.cluster })],
    nodes,
    networks: [network({ id: 'ingress', spec: { ingress: true } })],
    secrets: [secret({ id: 'pw' })],
    services: all.flatMap(({ services = [] }) => services),
    tasks: all.flatMap(({ tasks = [] }) => tasks),
    volumes: volume ? [volume] : [],
  }
}

function run({ key = 'db', spec = {}, on = ['h1'], status }: Running): World {
  const annotations = { name: `shop_${key}`, labels: SHOP, ...spec.annotations }
  const mode = { kind: 'replicated', replicated: { replicas: on.length } } as const
  const own = service({ id: key, spec: { mode, ...spec, annotations } })
  const tasks = on.map((nodeId, at) => ({
    ...task({
      id: `${key}.${at}`,
      serviceId: key,
      nodeId,
      status: { state: 'running', ...status },
    }),
    slot: spec.mode?.kind === 'global' ? 0 : at + 1,
    spec: own.spec?.task,
    endpoint: own.spec?.endpoint,
    serviceAnnotations: own.spec?.annotations,
  }))
  return { services: [own], tasks }
}
