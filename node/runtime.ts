/**
 * Opens the configured task runtime (containerd or plain processes), and starts the keeper, the
 * daemon's helper process. This module also builds the node's description for the cluster, using
 * the host features that the keeper has detected.
 */

import type { Socket } from 'node:net'
import { availableParallelism, hostname, networkInterfaces } from 'node:os'
import type { LocalNetworks } from '../api/backend.ts'
import { untilContainerdAnswers } from '../engine/containerd/client.ts'
import { openContainerd } from '../engine/containers/containerd.ts'
import { NodeLogShipping } from '../engine/logs/drivers/log-shipping.ts'
import { openProcessRuntime } from '../engine/process/process.ts'
import type { Programs } from '../engine/runtime/programs.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import type { StoredSwarmBackups } from '../engine/volumes/backup/backups.ts'
import { ResticBackups } from '../engine/volumes/backup/restic-backups.ts'
import { refusal } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { emptyNodeDescription, type Listeners, type NodeDescription } from '../proto/gen/objects.ts'
import type { Resources } from '../proto/gen/types.ts'
import { isStandaloneId } from '../rules/standalone-id.ts'
import { CONTROL_PORT, DATA_PATH_PORT, LISTENERS_MAX, RAFT_PORT } from '../rules/swarm-ports.ts'
import { readReportedVersion } from './held-version.ts'
import { openKeeperHost } from './host/host.ts'
import { readHostMemoryBytes } from './host/memory.ts'
import { startRepairLoop } from './host/repair-loop.ts'
import type { Identity } from './identity/identity.ts'
import { parseAddress } from './io/address.ts'
import { issuerFirst } from './io/certificate.ts'
import { isDiskFull } from './io/disk-space.ts'
import { VERSION } from './io/version.ts'
import { KeeperClient } from './keeper/client/keeper-client.ts'
import { openHostPaths } from './keeper/host-paths.ts'
import { pauseSince, reportWait } from './keeper/waiting.ts'
import { claimPriority } from './priority.ts'
import { newPrograms } from './programs.ts'
import type { Config } from './settings/config.ts'

export type OpenedRuntime = {
  readonly runtime: Runtime
  /**
   * This node's networks from `docker network create --config-only`, which hold per-node settings
   * for macvlan networks. Undefined if the runtime does not provide networking.
   */
  readonly networks: LocalNetworks | undefined
  readonly keeper: KeeperClient
  readonly logShipping: NodeLogShipping
  readonly backups: StoredSwarmBackups
  readonly programs: Programs
  /** Returns the warnings from the last test of the host's features. */
  readonly listHostWarnings: () => readonly string[]
  /** Removes the networks of all tasks from the host after the node has left its cluster. */
  readonly clean: () => Promise<void>
}

/**
 * Opens the container runtime of this node and starts the keeper, the daemon's helper process.
 * Resolves when both are ready.
 */
export async function openRuntime(
  config: Config,
  log: Log,
  onApiClient: (client: Socket) => void,
): Promise<OpenedRuntime> {
  const paths = openHostPaths(config.stateDirectory)
  const priority = config.runtime === 'process' ? undefined : claimPriority(paths)
  const keeper = new KeeperClient({ paths, log: log.child({ component: 'keeper' }) })
  const logShipping = new NodeLogShipping(paths.logDirectory, log.child({ component: 'logs' }))
  await reportWait(log, { program: 'keeper', socket: paths.keeperSocket }, keeper.pid())
  const { stateDirectory, runDirectory } = paths
  const programs = newPrograms(keeper, runDirectory, priority?.formatBackground())
  const backups = new ResticBackups({
    programs,
    stateDirectory,
    runDirectory,
    log: log.child({ component: 'backups' }),
  })
  if (config.runtime === 'process')
    return {
      runtime: await openProcessRuntime({ keeper, paths, log, logShipping }),
      networks: undefined,
      keeper,
      logShipping,
      backups,
      programs,
      listHostWarnings: () => [],
      clean: () => Promise.resolve(),
    }
  if (config.containerd !== undefined) await awaitContainerd(withScheme(config.containerd), log)
  const host = await openKeeperHost({
    paths,
    keeper,
    onApiClient,
    refusedPorts: refusedPorts(config),
    wireguardPort: config.wireguardPort,
    log: log.child({ component: 'network' }),
    ...(config.containerd === undefined ? {} : { containerd: withScheme(config.containerd) }),
  })
  const target = findApiSocket(config)
  // Containers reach the API through a relay socket. Create that socket before the runtime opens,
  // because a task that mounts the socket may start before the API is listening.
  if (target !== undefined) await keeper.relayApi(target)
  const runtime = await openContainerd({
    host,
    programs,
    backups,
    logShipping,
    priority,
    stateDirectory,
    log: log.child({ component: 'containerd' }),
    mirrors: new Map(
      config.registryMirrors.length === 0 ? [] : [['docker.io', config.registryMirrors]],
    ),
    insecureRegistries: config.insecureRegistries,
    engineSocket: config.engineSocket,
    ...(config.imagesDirectory === undefined ? {} : { imagesDirectory: config.imagesDirectory }),
    ...(target === undefined ? {} : { apiSocket: paths.apiRelay }),
  })
  // Cleans up the network links and published ports of tasks whose containers are gone.
  const containers = await runtime.list()
  const running = containers.filter(({ state }) => state === 'running')
  await host.watchPlugins(new Set(running.map(({ taskId }) => taskId)))
  await host.retain(new Set(containers.map((container) => container.taskId)))
  startRepairLoop(() => host.repairNetwork(), log)
  const networks = host.configNetworks
  const clean = async (): Promise<void> => {
    const ids = (await runtime.list()).map(({ taskId }) => taskId)
    await host.removeNetwork(new Set(ids.filter(isStandaloneId)))
  }
  return {
    runtime,
    networks,
    keeper,
    logShipping,
    backups,
    listHostWarnings: () => host.facts.warnings,
    programs,
    clean,
  }
}

/**
 * Waits for an external containerd. The daemon cannot tell a containerd that starts late from one
 * that never starts, so it logs the first failure at once and keeps waiting.
 */
export function awaitContainerd(socket: string, log: Log): Promise<void> {
  const sinceMs = performance.now()
  let isLogged = false
  const answer = untilContainerdAnswers(socket, (reason) => {
    const remedy = 'start that containerd, or correct --containerd'
    if (!isLogged) log.warn({ socket, reason, remedy }, 'waiting for the external containerd')
    isLogged = true
    return pauseSince(sinceMs)
  })
  return reportWait(log, { program: 'containerd', socket }, answer)
}

export async function describeNode(
  runtime: Runtime,
  config: Config,
  { rootPem, certificatePem, record }: Pick<Identity, 'rootPem' | 'certificatePem' | 'record'>,
): Promise<NodeDescription> {
  const sharing = config.exchangesImages ? runtime.sharing : undefined
  const [described, diskFull, held] = await Promise.all([
    runtime.describe(),
    isDiskFull(config.stateDirectory),
    sharing?.listHeld(),
  ])
  const { host, port } = parseAddress(record.advertiseAddr, CONTROL_PORT)
  return {
    ...emptyNodeDescription,
    diskFull,
    hostname: hostname(),
    platform: described.platform,
    resources: { ...offered(described.resources, config), generic: config.genericResources },
    hostMemoryBytes: readHostMemoryBytes(),
    engineVersion: VERSION,
    engineLabels: config.labels,
    plugins: described.plugins,
    dataPathMtu:
      described.otherMtus?.get(record.dataPathAddr || host) ?? described.dataPathMtu ?? 0,
    pathKeys: described.pathKeys ?? [],
    closedPorts: described.closedPorts ?? [],
    routes: described.routes ?? [],
    runtime: runtime.name,
    warnings: described.warnings,
    warningReasons: described.warningReasons ?? [],
    trustRootPem: issuerFirst(certificatePem, rootPem),
    dataPathAddr: record.dataPathAddr,
    imagePort: sharing === undefined ? 0 : port,
    loadedImages: held?.loadedImages ?? [],
    imageCopies: held?.imageCopies ?? [],
    volumeSupport: described.volumeSupport,
    router: described.router,
    outdated: described.outdated ?? [],
    listeners: describeListeners(
      { ...config, listen: record.listenAddr, raftListen: record.raftListenAddr },
      port,
      networkInterfaces(),
    ),
    version: readReportedVersion(),
  }
}

/** Returns where a container could reach this daemon. The API is left out, because it has tokens. */
export function describeListeners(
  { listen, raftListen, metrics }: Pick<Config, 'listen' | 'raftListen' | 'metrics'>,
  advertisedPort: number,
  interfaces: ReturnType<typeof networkInterfaces>,
): Listeners {
  const addresses = Object.values(interfaces)
    .flatMap((each) => each ?? [])
    .filter(({ family, internal }) => family === 'IPv4' && !internal)
    .map(({ address }) => address)
  const ports = [
    advertisedPort,
    parseAddress(listen, CONTROL_PORT).port,
    parseAddress(raftListen, RAFT_PORT).port,
    ...(metrics === undefined || /^(?:127\.|localhost:|\[::1\])/.test(metrics)
      ? []
      : [parseAddress(metrics, 0).port]),
  ]
  return {
    addresses: [...new Set(addresses)].slice(0, LISTENERS_MAX.addresses),
    ports: [...new Set(ports)],
  }
}

/**
 * Returns the resources that this node offers to tasks: its total minus `--reserve-cpu` and
 * `--reserve-memory`. Throws `invalid-argument` if nothing is left.
 */
export function offered(has: Resources, { reserved }: Pick<Config, 'reserved'>): Resources {
  const left = {
    ...has,
    nanoCpus: has.nanoCpus - reserved.nanoCpus,
    memoryBytes: has.memoryBytes - reserved.memoryBytes,
  }
  for (const [flag, rest] of [
    ['reserve-cpu', left.nanoCpus],
    ['reserve-memory', left.memoryBytes],
  ] as const)
    if (rest <= 0)
      throw refusal(
        `--${flag} leaves nothing for tasks: this machine offers ${has.nanoCpus / 1e9} processors and ${has.memoryBytes} bytes`,
      )
  return left
}

/**
 * Returns the machine's CPU and memory capacity, which `docker info` shows when the node is not in
 * a cluster.
 */
export function machineResources(): { readonly nanoCpus: number; readonly memoryBytes: number } {
  return { nanoCpus: availableParallelism() * 1e9, memoryBytes: readHostMemoryBytes() }
}

/**
 * Returns the ports that are reserved for the cluster, each with a description of its use.
 * Containers are never allowed to publish these ports, even while nothing listens on them.
 * Containers can publish any other port that can be bound.
 */
export function refusedPorts({
  listen,
  raftListen,
}: Pick<Config, 'listen' | 'raftListen'>): ReadonlyMap<string, string> {
  return new Map([
    [`${parseAddress(listen, CONTROL_PORT).port}/tcp`, 'the control listener of tsswarm'],
    [`${parseAddress(raftListen, RAFT_PORT).port}/tcp`, 'the Raft listener of tsswarm'],
    [`${DATA_PATH_PORT}/udp`, 'VXLAN'],
  ])
}

function withScheme(address: string): string {
  return address.startsWith('/') ? `unix://${address}` : address
}

/** Returns the path of the daemon's first Unix socket for the API. */
export function findApiSocket({ api }: Config): string | undefined {
  const address = api.find((each) => each.startsWith('unix://'))
  return address?.slice('unix://'.length)
}
