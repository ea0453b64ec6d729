/**
 * The keeper is a small helper process, one per host, that stays up while the daemon restarts. It
 * leaves all decisions to the daemon. It supervises the node's containerd, collects container
 * output, reserves published ports and answers DNS queries. It also runs the router's HAProxy and
 * keepalived, plain-process tasks and host commands. It keeps its state in files, so it can be
 * restarted too (`docs/contributing/keeper.md`). `launch.ts` or systemd starts it.
 */

import { rmdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { KeptCalls } from '../../engine/plugins/kept-calls.ts'
import { newFineWallClock, readBootMs } from '../../lib/io/clock.ts'
import { FenceFiles } from '../io/fence-files.ts'
import { watchIdleMemory } from '../io/idle-memory.ts'
import { tryConnect } from '../io/try-connect.ts'
import { ApiRelay } from './api-relay.ts'
import { enterCgroup, leaveCgroup, listHelperCgroups, removeCgroup } from './cgroup.ts'
import { CommandRunner } from './command-runner.ts'
import { findContainer } from './container-processes.ts'
import { Containerd } from './containerd.ts'
import { Resolver } from './dns/resolver.ts'
import { Fence } from './fence.ts'
import { Haproxy } from './haproxy.ts'
import { type HostPaths, openHostPaths } from './host-paths.ts'
import { type ExitReason, IdleWatch } from './idle-watch.ts'
import { Keepalived } from './keepalived.ts'
import { newKeeperLog } from './keeper-log.ts'
import { LOCKED_STATUS } from './launch.ts'
import { LogCollector } from './log-collector.ts'
import { protectFromOomKiller } from './oom-score.ts'
import { PortHolder } from './port-holder.ts'
import { type ProbeResult, probeHost } from './probe.ts'
import { ProcessProbes } from './process-probes.ts'
import { ProcessTable } from './process-table.ts'
import { type KeeperRequest, PROTOCOL_VERSION } from './protocol.ts'
import { KeeperServer } from './server.ts'
import { startProgram } from './start-program.ts'
import { writeSysctl } from './sysctl.ts'

const { values } = parseArgs({
  options: {
    'state-dir': { type: 'string' },
    'run-dir': { type: 'string' },
    // Whether the supervisor script in `launch.ts` started this process. If so, `isolateProcess`
    // also moves the script out of the daemon's cgroup.
    supervised: { type: 'boolean', default: false },
  },
})
const ownPids: readonly number[] =
  values.supervised && process.ppid > 1 ? [process.pid, process.ppid] : [process.pid]

const stateDirectory = values['state-dir']
if (stateDirectory === undefined) throw new Error('option --state-dir is missing')
await runKeeper(openHostPaths(stateDirectory, values['run-dir']))

async function runKeeper(paths: HostPaths): Promise<void> {
  const log = newKeeperLog(paths.keeperLog)
  await exitIfAlreadyRunning(paths)
  isolateProcess(paths)
  const containerd = new Containerd(paths, log)
  const commands = new CommandRunner()
  const collector = new LogCollector({
    commands,
    logDirectory: paths.logDirectory,
    pipeDirectory: paths.pipeDirectory,
    journalPath: join(paths.runDirectory, 'log-journal'),
    now: newFineWallClock(),
    log,
  })
  const server = new KeeperServer(handle, log)
  const probes = new ProcessProbes()
  const processes = new ProcessTable(paths.processDirectory, (process) => {
    // Flush an exited process's output to its log before reporting the exit, so that the daemon
    // sees a complete log.
    collector.close(process.taskId)
    probes.end(process.taskId)
    server.send({ kind: 'process-exited', process })
  })
  const fence = new Fence({
    files: new FenceFiles(paths.runDirectory),
    readBootMs,
    findTask: (taskId) =>
      processes.isRunning(taskId)
        ? (signal) => processes.signal(taskId, signal)
        : findContainer(paths.hash, taskId),
    log,
  })
  const ports = new PortHolder(join(paths.runDirectory, 'ports'), log)
  const resolver = new Resolver(paths.namesDirectory, log)
  const relay = new ApiRelay(paths.apiRelay, log)
  const pluginCalls = new KeptCalls(paths.replyDirectory, log)
  const haproxy = new Haproxy(paths, log)
  const keepalived = new Keepalived({ paths, commands, isServing: () => haproxy.isServing(), log })
  const test = async (): Promise<ProbeResult & { readonly durationMs: number }> => {
    const sinceMs = performance.now()
    const result = await probeHost(paths, commands)
    return { ...result, durationMs: Math.round(performance.now() - sinceMs) }
  }
  let probe: Promise<ProbeResult> | undefined
  const idle = new IdleWatch({
    paths,
    isUnit: !values.supervised,
    isConnected: () => server.isConnected,
    hasProcess: () => processes.isAnyRunning,
    hasPort: () => ports.list().length + haproxy.ports.length > 0,
    hasContainerd: () => containerd.isWanted(),
    onUseless: (why) => void endUseless(why),
  })
  process.on('SIGTERM', () => void end(false))
  await server.listen(paths.keeperSocket)
  fence.watch()
  resolver.reopen()
  await ports.reopen()
  await relay.reopen()
  if (containerd.isWanted()) containerd.keepRunning()
  idle.start()
  watchIdleMemory()
  log.info({ hash: paths.hash, protocol: PROTOCOL_VERSION }, 'keeper started')

  async function handle(request: KeeperRequest): Promise<object> {
    switch (request.kind) {
      case 'hello':
        return { protocol: PROTOCOL_VERSION, pid: process.pid }
      case 'probe':
        // Wait for the previous host feature probe to finish, because concurrent probes would
        // interfere with each other.
        if (request.isNew === true) probe = probe?.then(test, test)
        probe ??= test()
        return probe
      case 'containerd':
        return { fault: await containerd.renew(commands) }
      case 'run':
        return commands.run(request)
      case 'start-program':
        await startProgram(request)
        return {}
      case 'call-plugin':
        return pluginCalls.run(request)
      case 'sysctl':
        writeSysctl(request.path, request.value)
        return {}
      case 'open-logs':
        return collector.open(request.taskId, request.logs)
      case 'close-logs':
        collector.close(request.taskId)
        return {}
      case 'open-ports':
        return { ports: await ports.open(request) }
      case 'close-ports':
        await ports.close(request.taskId)
        return {}
      case 'list-ports':
        return { tasks: ports.list() }
      case 'relay-api':
        await relay.open(request.target)
        return {}
      case 'open-resolver':
        return { port: await resolver.open(request.address) }
      case 'set-names':
        await resolver.setNames(request.names)
        return {}
      case 'start-process':
        return processes.start(request, await collector.open(request.taskId, request.logs))
      case 'signal-process':
        processes.signal(request.taskId, request.signal)
        return {}
      case 'remove-process':
        processes.remove(request.taskId)
        return {}
      case 'probe-process':
        return probes.run(request)
      case 'end-probe':
        probes.end(request.taskId)
        return {}
      case 'list-processes':
        return { processes: processes.list() }
      case 'watch-leases':
        fence.watch()
        return {}
      case 'start-router':
        await haproxy.start(request)
        return {}
      case 'float':
        return keepalived.set(request.place)
      case 'stop-router':
        await keepalived.set(undefined)
        await haproxy.stop()
        return {}
      case 'list-router-ports':
        return { ports: haproxy.ports.map((port) => ({ port })) }
      case 'end':
        setImmediate(() => void end(request.forget))
        return {}
      default:
        return request satisfies never
    }
  }

  /** Shuts down the keeper and its containerd once nothing needs them. */
  async function endUseless(why: ExitReason): Promise<void> {
    log.info({ why }, 'the keeper is no longer needed and is exiting')
    server.close()
    await containerd.stop()
    // Under systemd, exit with `LOCKED_STATUS` to prevent a restart. With status 0, systemd would
    // start the keeper again.
    await end(why === 'abandoned', values.supervised ? 0 : LOCKED_STATUS)
  }

  async function end(forget: boolean, status = 0): Promise<void> {
    idle.end()
    server.close()
    collector.end()
    ports.end()
    resolver.end()
    relay.end()
    probes.endAll()
    if (forget) {
      processes.killAll()
      await keepalived.set(undefined)
      await haproxy.stop()
      await containerd.stop()
      removeRunFiles(paths)
      for (const pid of ownPids) leaveCgroup(pid)
      for (const name of listHelperCgroups(paths.hash)) removeCgroup(name)
    } else {
      processes.end()
      containerd.end()
    }
    log.info({ forget }, 'keeper ended')
    process.exit(status)
  }
}

/**
 * Exits if another keeper (the daemon's helper process) is already listening on the keeper socket.
 * On systems without `flock`, only this check prevents a second keeper.
 */
async function exitIfAlreadyRunning(paths: HostPaths): Promise<void> {
  const socket = await tryConnect(paths.keeperSocket)
  if (socket !== undefined) process.exit(LOCKED_STATUS)
}

/**
 * Moves the keeper out of the daemon's cgroup, and lowers its OOM score so that the kernel kills
 * other processes first.
 */
function isolateProcess(paths: HostPaths): void {
  if (process.getuid?.() !== 0) return
  for (const pid of ownPids) enterCgroup(`tsswarm/keeper-${paths.hash}`, pid)
  protectFromOomKiller()
}

/**
 * Removes the keeper's files from the run directory one by one. A recursive removal could delete
 * user data on file systems that other programs have mounted there.
 */
function removeRunFiles(paths: HostPaths): void {
  const names = [
    ...['keeper.sock', 'keeper.lock', 'log-journal', 'ports', 'names', 'pipes'],
    ...['api.sock', 'api.sock.target', 'fences', 'ssh'],
    'containerd.toml',
  ]
  for (const name of names) {
    rmSync(join(paths.runDirectory, name), { recursive: true, force: true })
  }
  try {
    rmdirSync(paths.runDirectory)
  } catch {
    // Leave the keeper's directory in place if other programs have files in it.
  }
}
