/**
 * The entry point of the daemon. It reads the settings, opens the container runtime and runs the
 * node until it is stopped. On SIGTERM it transfers Raft leadership and tells the cluster when it
 * expects to be back. Containers keep running. If an assertion fails, the process logs the reason
 * and exits, and systemd or another supervisor restarts it.
 */

import { transportOf } from './identity/identity.ts'
import { watchOwnAddresses } from './io/own-address.ts'
import { systemStopwatch } from './jobs/stopwatch.ts'
import { ApiRelay } from './manager/api-relay.ts'
import '../lib/io/module-pack.ts'
import { mkdirSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { type ApiServer, newApi } from '../api/server/server.ts'
import { SwarmError } from '../lib/errors.ts'
import { systemClock } from '../lib/io/clock.ts'
import { CoalescedRuns } from '../lib/io/coalesced-runs.ts'
import { exitNow } from '../lib/io/exit.ts'
import type { Log } from '../lib/log.ts'
import { FenceLeases } from './agent/fence-leases.ts'
import { listenerOf } from './api-listener.ts'
import { AuditFiles } from './audit/audit-files.ts'
import { NodeBackend } from './backend.ts'
import { RunnerShell } from './backup/runner-shell.ts'
import { TagShell } from './following/tag-shell.ts'
import { FollowerShell } from './git/follower-shell.ts'
import { watchHeldVersion } from './held-version.ts'
import { extendLongShutdown, isHostShuttingDown } from './host-shutdown.ts'
import { parseAddress } from './io/address.ts'
import { isDiskFull } from './io/disk-space.ts'
import { FenceFiles } from './io/fence-files.ts'
import { watchIdleMemory } from './io/idle-memory.ts'
import { lazyApiSigner, lazySigner } from './io/lazy-signer.ts'
import { newLog } from './io/log.ts'
import { MainLoop, ROUND_MS } from './io/main-loop.ts'
import { lockStateDirectory } from './io/state-lock.ts'
import { VERSION } from './io/version.ts'
import { openHostPaths } from './keeper/host-paths.ts'
import { protectFromOomKiller } from './keeper/oom-score.ts'
import { RenewerShell } from './logins/renewer-shell.ts'
import { openKeptLogs, watchEndedLogs } from './logs/open-kept-logs.ts'
import { Node, type NodeOptions } from './node.ts'
import { openBuilds } from './open-builds.ts'
import { openStandalone } from './open-standalone.ts'
import { describeNode, findApiSocket, offered, openRuntime } from './runtime.ts'
import { type Config, readConfigOrExit } from './settings/config.ts'
import { watchUpgradePause } from './upgrade-pause.ts'

/** How often the daemon sends the node's current description to the cluster. */
const DESCRIBE_MS = 20_000
const DISK_CHECK_MS = 2_000

async function main(config: Config, log: Log): Promise<void> {
  protectFromOomKiller()
  mkdirSync(config.stateDirectory, { recursive: true, mode: 0o700 })
  await lockStateDirectory(config.stateDirectory)
  const progress = new SharedArrayBuffer(4)
  let isStopping = false
  const fatal = (error: unknown): void => {
    log.error({ error }, 'the daemon is exiting after a fatal error')
    exitNow(1)
  }
  process.on('uncaughtException', fatal)
  process.on('unhandledRejection', fatal)
  const loop = new MainLoop({ clock: systemClock, progress, onFatal: fatal })
  let lastRoundMs = systemClock.monotonicMs()
  let loopDelayMs = 0
  loop.add({
    round: ({ monotonicMs }) => {
      loopDelayMs = Math.max(0, monotonicMs - lastRoundMs - ROUND_MS)
      lastRoundMs = monotonicMs
    },
  })
  loop.start()
  const relay = new ApiRelay({
    findIdentity: () => node.identity && transportOf(node.identity),
    listManagers: () => node.listManagers().map(({ addr }) => addr),
    log: log.child({ component: 'api' }),
  })
  const { runtime, networks, keeper, logShipping, backups, programs, listHostWarnings, clean } =
    await openRuntime(config, log, (client) => void relay.pass(client))
  // This call only validates the settings: it throws if the operator has reserved so much CPU or
  // memory that none is left for tasks. Otherwise the error would appear only later, each time the
  // node reports its resources.
  offered((await runtime.describe()).resources, config)
  const { logDirectory } = openHostPaths(config.stateDirectory)
  const keptLogs = openKeptLogs(logDirectory, config, log.child({ component: 'logs' }))
  const standalone = await openStandalone({ runtime, config, log })
  const describe: NodeOptions['describe'] = async (identity) => {
    const description = await describeNode(runtime, config, identity)
    return {
      ...description,
      warnings: [...description.warnings, ...keptLogs.warnings],
      attachments: standalone?.listAttachments() ?? [],
      imagePort: node.sendsImages ? description.imagePort : 0,
    }
  }
  const auditFolder = join(config.stateDirectory, 'audit')
  const audit = new AuditFiles(auditFolder, config.audit, log.child({ component: 'audit' }))
  const node: Node = new Node({
    config,
    loop,
    log,
    signer: lazySigner,
    runtime,
    keeper,
    audit,
    serveApi: (connection) => api.servePublic(connection),
    keptLogs,
    leases: new FenceLeases({
      files: new FenceFiles(openHostPaths(config.stateDirectory).runDirectory),
      runtime,
      watch: () => keeper.watchLeases(),
      log: log.child({ component: 'agent' }),
    }),
    describe,
    progress,
    onFatal: fatal,
    onLeft: async () => {
      await keptLogs.clear()
      await standalone?.leaveSwarm()
      await clean()
    },
    isHostShuttingDown: async () => {
      const isGoing = await isHostShuttingDown(keeper)
      if (isGoing) extendLongShutdown(keeper, log)
      return isGoing
    },
    listStandalone: () => standalone?.listRunning() ?? [],
  })
  watchEndedLogs(keptLogs, () => node.agent?.listContainers() ?? [])
  watchOwnAddresses(() => node.identity?.record)
  const builds = openBuilds({ runtime, standalone, host: keeper, config, log })
  runtime.sharing?.askBeforeCleanUp(
    async (images) => (await node.findNeeded({ images, volumes: [] })).images,
  )
  runtime.sharing?.askBeforePull((name) => node.findBuiltName(name))
  const backend = new NodeBackend({
    node,
    config,
    runtime,
    networks,
    standalone,
    builds,
    storedBackups: backups,
    programs,
    log,
    loopDelayMs: () => loopDelayMs,
    listHostWarnings,
  })
  loop.add(
    new RunnerShell({
      findManager: () => {
        const { manager, identity, state } = node
        if (manager === undefined || identity === undefined || state !== 'active') return undefined
        return { nodeId: identity.claims.nodeId, shell: manager.shell }
      },
      files: backend.backups,
      repositories: backups,
      log: log.child({ component: 'backups' }),
    }),
  )
  loop.add(
    new RenewerShell({
      findManager: () => (node.state === 'active' ? node.manager?.shell : undefined),
      backend,
      log: log.child({ component: 'logins' }),
    }),
  )
  loop.add(
    new TagShell({
      findManager: () => (node.state === 'active' ? node.manager?.shell : undefined),
      images: backend.images,
      audit,
      hostname: backend.local().hostname,
      log: log.child({ component: 'following' }),
    }),
  )
  const issuer = { backend, signer: lazyApiSigner, wallMs: Date.now, log }
  const api: ApiServer = newApi({
    audit,
    signer: lazyApiSigner,
    backend,
    log: log.child({ component: 'api' }),
    versionMin: config.apiVersionMin,
    stopwatch: systemStopwatch,
  })
  const paths = openHostPaths(config.stateDirectory)
  loop.add(
    new FollowerShell({
      // A build that the daemon's end breaks off must not count as a failed commit.
      findManager: () => (node.state === 'active' && !isStopping ? node.manager?.shell : undefined),
      host: {
        programs,
        directory: join(paths.stateDirectory, 'git'),
        runDirectory: join(paths.runDirectory, 'git'),
        serveDelegated: api.serveDelegated,
      },
      log: log.child({ component: 'git' }),
    }),
  )
  for (const address of config.api) await api.listen(listenerOf(address, config, issuer))
  const socket = findApiSocket(config)
  // Containers reach the API through a relay socket. The relay socket copies the owner and mode of
  // the API socket, so the API socket must exist first.
  if (socket !== undefined && runtime.name === 'containerd') await keeper.relayApi(socket)
  if (config.metrics !== undefined) listenMetrics(config.metrics, backend, log)
  let refreshed = Promise.resolve()
  // Updates of the node's description are sent one at a time, so that an older one never overwrites
  // a newer one.
  const refresh = (): Promise<void> => {
    refreshed = refreshed
      .then(async () => {
        const { identity } = node
        if (identity !== undefined) node.agent?.describe(await describe(identity))
      })
      .catch((error: unknown) =>
        log.warn({ error: String(error) }, 'could not update the node description'),
      )
    return refreshed
  }
  const tryRefresh = (): void => void refresh()
  if (config.exchangesImages) runtime.sharing?.watchLoaded(refresh)
  // A stack creates many volumes at once, and one description covers them all.
  const volumeChanges = new CoalescedRuns(refresh)
  runtime.volumes?.watch?.(() => volumeChanges.request())
  setInterval(tryRefresh, DESCRIBE_MS)
  runtime.networks?.watch(tryRefresh)
  standalone?.watchAttachments(tryRefresh)
  watchDisk(config.stateDirectory, tryRefresh)
  watchHeldVersion(tryRefresh)
  watchUpgradePause((returnMs) => node.agent?.pause(returnMs))
  const stop = async (): Promise<void> => {
    if (isStopping) return
    isStopping = true
    log.info({}, 'stopping')
    await node.stop(async () => {
      await api.close()
      standalone?.close()
    })
    await runtime.close()
    await Promise.all([logShipping.close(), audit.close()])
    log.info({}, 'stopped')
    exitNow(0)
  }
  addStallHook(log)
  watchIdleMemory()
  for (const signal of ['SIGTERM', 'SIGINT'] as const)
    process.on(signal, () => {
      stop().catch(fatal)
    })
  log.info({ version: VERSION, api: config.api, runtime: runtime.name }, 'daemon started')
  await node.start()
}

/**
 * Calls `onChange` when the disk fills up, and again when space is freed. While the disk is full,
 * the cluster assigns no new tasks to this node.
 */
function watchDisk(folder: string, onChange: () => void): void {
  let wasFull = false
  setInterval(() => {
    isDiskFull(folder).then(
      (isFull) => {
        if (isFull !== wasFull) onChange()
        wasFull = isFull
      },
      // A failed check of the free disk space is ignored. The code that writes to the folder will
      // report the problem.
      () => undefined,
    )
  }, DISK_CHECK_MS)
}

/**
 * Lets tests block the main thread. If TSSWARM_DEBUG_STALL_MS is set, SIGUSR2 blocks the thread for
 * that many milliseconds. Otherwise this function does nothing.
 */
function addStallHook(log: Log): void {
  const stallMs = Number(process.env['TSSWARM_DEBUG_STALL_MS'] ?? 0)
  if (!(stallMs > 0)) return
  log.warn({ stallMs }, 'SIGUSR2 blocks the main thread')
  process.on('SIGUSR2', () => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, stallMs)
  })
}

/**
 * The metrics server's HTTP timeouts. Its port may be public, so idle connections are closed
 * quickly.
 */
const METRICS_TIMEOUTS = {
  headersTimeout: 5_000,
  requestTimeout: 10_000,
  connectionsCheckingInterval: 1_000,
}

function listenMetrics(address: string, backend: NodeBackend, log: Log): void {
  const { host, port } = parseAddress(address)
  const server = createServer(METRICS_TIMEOUTS, (request, response) => {
    const isMetrics = request.method === 'GET' && request.url === '/metrics'
    response.writeHead(isMetrics ? 200 : 404, { 'content-type': 'text/plain; version=0.0.4' })
    response.end(isMetrics ? backend.metrics() : 'ask for /metrics\n')
  })
  server.on('error', (error) => log.error({ error, address }, 'could not serve metrics'))
  server.listen(port, host)
}

const config = readConfigOrExit()
const log = newLog({ level: config.logLevel })
main(config, log).catch((error: unknown) => {
  // A SwarmError is an expected failure, such as an invalid setting. Its message tells the user
  // what to fix, so it is logged without its stack.
  const fields = error instanceof SwarmError ? { ...error.facts, reason: error.message } : { error }
  log.error(fields, 'the daemon could not start')
  exitNow(1)
})
