/**
 * Serves general information about this node: `/_ping`, `/version` and `/info`. These routes work
 * on every node, even without a leader. The cluster figures in `/info` come from this manager's
 * local copy of the state.
 */

import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { normalizeArchitecture } from '../../lib/docker/platform.ts'
import { isCode } from '../../lib/errors.ts'
import { warnOfReplaced } from '../../manager/problems/replaced-nodes.ts'
import type { View } from '../../manager/store/view.ts'
import { newOpenApiDocument } from '../../rules/api/openapi.ts'
import { LOG_DRIVERS } from '../../rules/log-driver.ts'
import type { PluginType } from '../../rules/plugins/drivers.ts'
import { API_VERSION_MAX, formatApiVersion } from '../api-version.ts'
import type { LocalNode } from '../backend.ts'
import { findStandalone } from '../containers/standalone-task.ts'
import { NO_CACHE } from '../errors.ts'
import { getKnownVersion } from '../query.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, json, type Route, whole } from '../route.ts'
import { serve, serveRaw } from '../serve.ts'
import { containerState } from '../shape/container.ts'
import { clusterToJson } from '../shape/objects.ts'
import type { JsonObject } from '../shape/shape.ts'
import { OWN } from '../shape/shape.ts'
import { listOwn } from './containers/containers.ts'

export const systemRoutes: readonly Route[] = [
  { method: 'GET', path: '/_ping', answer: ping },
  { method: 'HEAD', path: '/_ping', answer: ping },
  { method: 'GET', path: '/version', answer: showVersion },
  { method: 'GET', path: '/info', answer: showInfo },
  serveRaw('GET /metrics', showMetrics),
  serve('GET /openapi.json', async ({ backend }) => newOpenApiDocument(backend.local().version)),
]

async function ping({ backend }: Api): Promise<Answer> {
  const { state, isManager } = backend.local()
  const swarm = state === 'active' ? `active/${isManager ? 'manager' : 'worker'}` : state
  return whole('OK', 'text/plain; charset=utf-8', {
    // Advertise the classic builder (version 1). If the server advertised BuildKit (version 2),
    // old Docker CLIs would use an early BuildKit protocol that tsswarm does not support.
    'Builder-Version': '1',
    Swarm: swarm,
    ...NO_CACHE,
  })
}

async function showVersion({ backend, versionMin }: Api): Promise<Answer> {
  const local = backend.local()
  const details = {
    ApiVersion: formatApiVersion(API_VERSION_MAX),
    MinAPIVersion: formatApiVersion(versionMin),
    Os: local.platform.os,
    Arch: normalizeArchitecture(local.platform.architecture),
    KernelVersion: local.kernelVersion,
  }
  return json({
    Platform: { Name: 'tsswarm' },
    Version: local.version,
    ...details,
    Components: [
      { Name: 'Engine', Version: local.version, Details: { ...details, Runtime: local.runtime } },
      { Name: 'tsswarm', Version: toOwnVersion(local.version) },
    ],
  })
}

async function showInfo(api: Api, ask: ApiRequest): Promise<Answer> {
  const local = api.backend.local()
  const view = local.isManager ? await findView(api) : undefined
  const states = listOwn(api).map(
    (task) => findStandalone(api, task)?.status?.state ?? containerState(task),
  )
  const count = (state: string): number => states.filter((each) => each === state).length
  const running = count('running')
  const paused = count('paused')
  const listPlugins = (type: PluginType): readonly string[] =>
    api.backend.standalone.plugins.flatMap((each) => (each.type === type ? each.name : []))
  return json({
    ID: local.nodeId,
    Name: local.hostname,
    ServerVersion: local.version,
    SystemTime: new Date(api.wallMs()).toISOString(),
    OperatingSystem: local.operatingSystem,
    OSType: local.platform.os,
    Architecture: local.platform.architecture,
    KernelVersion: local.kernelVersion,
    NCPU: Math.floor(local.nanoCpus / 1e9),
    MemTotal: local.memoryBytes,
    Containers: states.length,
    ContainersRunning: running,
    ContainersPaused: paused,
    ContainersStopped: states.length - running - paused,
    Images: await api.backend.images.count(),
    Driver: local.runtime,
    DriverStatus: [],
    DockerRootDir: local.stateDirectory,
    Plugins: {
      Volume: ['local', ...(api.backend.volumes.plugins ?? [])],
      Network: ['bridge', 'host', 'macvlan', 'overlay', ...listPlugins('Network')],
      // Docker has no such field.
      IPAM: listPlugins('IPAM').length === 0 ? undefined : listPlugins('IPAM'),
      Authorization: null,
      Log: LOG_DRIVERS,
    },
    LoggingDriver: 'json-file',
    // Docker clients use this address to look up credentials for images whose name does not include
    // a registry.
    IndexServerAddress: 'https://index.docker.io/v1/',
    Labels: [...local.engineLabels].map(([key, value]) => `${key}=${value}`),
    CgroupVersion: local.cgroupVersion,
    ...(local.confinement && {
      CgroupDriver: local.confinement.cgroupDriver,
      DefaultRuntime: 'runc',
      Runtimes: { runc: { path: 'runc' } },
      SecurityOptions: [
        ...(local.confinement.hasAppArmor ? ['name=apparmor'] : []),
        'name=seccomp,profile=builtin',
        'name=cgroupns',
      ],
    }),
    // These kernel feature flags are always reported as true, because older clients print their own
    // warning for each false flag. Real host problems appear in the warnings of the `/info` reply
    // instead.
    MemoryLimit: true,
    SwapLimit: true,
    CpuCfsPeriod: true,
    CpuCfsQuota: true,
    CPUShares: true,
    CPUSet: true,
    PidsLimit: true,
    IPv4Forwarding: true,
    BridgeNfIptables: true,
    BridgeNfIp6tables: true,
    OomKillDisable: false,
    Debug: false,
    ExperimentalBuild: false,
    LiveRestoreEnabled: true,
    Swarm: swarmToJson(local, view, getKnownVersion(ask) === OWN),
    Warnings: [...local.warnings, ...warnOfReplaced(view, local.nodeId)],
  })
}

function swarmToJson(local: LocalNode, view: View | undefined, isOwnClient: boolean): JsonObject {
  const [cluster] = view?.clusters.list() ?? []
  const inactive = local.state === 'inactive'
  return {
    NodeID: local.nodeId,
    NodeAddr: inactive ? '' : local.addr,
    LocalNodeState: local.state,
    ControlAvailable: local.isManager,
    Error: local.error,
    RemoteManagers: inactive
      ? null
      : local.managers.map(({ nodeId, addr }) => ({ NodeID: nodeId, Addr: addr })),
    Nodes: view?.nodes.size,
    Managers: view && countManagers(view),
    Cluster: cluster && clusterToJson(cluster, isOwnClient),
  }
}

/**
 * Returns the cluster's state as this manager currently knows it. Returns undefined if this node is
 * not a manager or has not received the state yet.
 */
async function findView({ backend }: Api): Promise<View | undefined> {
  try {
    return await backend.read('stale')
  } catch (error) {
    if (isCode(error, 'unavailable')) return undefined
    throw error
  }
}

async function showMetrics({ backend }: Api): Promise<Answer> {
  return whole(backend.metrics(), 'text/plain; version=0.0.4; charset=utf-8')
}

/** Returns the number of managers, excluding those being demoted. */
function countManagers(view: View): number {
  const managers = [...view.nodes.by('manager', 'manager')]
  return managers.filter(({ spec }) => spec?.role === 'manager').length
}
