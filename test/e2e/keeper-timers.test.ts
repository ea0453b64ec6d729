/**
 * Tests the periodic work of a real keeper, the daemon's helper process. The keeper rotates
 * containerd's log, and exits when it is no longer needed. The test shortens the keeper's intervals
 * and advances its clock.
 */
import { appendFileSync, existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { kill, killAll, removeCgroups } from '../../deploy/quickstart/processes.ts'
import { silentLog } from '../../lib/log.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { type HostPaths, openHostPaths } from '../../node/keeper/host-paths.ts'
import { LOG_LIMITS } from '../../rules/log-driver.ts'
import { isGone } from './cluster.ts'
import { pause } from './keeper-kill.ts'

/**
 * A script that speeds up time for the keeper: every `setInterval` fires after at most 50 ms, and
 * each SIGUSR2 advances the clock by one minute.
 */
const FAST_CLOCK = `
const every = setInterval
globalThis.setInterval = (run, ms) => every(run, Math.min(ms, 50))
const now = performance.now.bind(performance)
let passedMs = 0
performance.now = () => now() + passedMs
process.on('SIGUSR2', () => { passedMs += 60000 })`
const PATIENCE = { timeout: 60_000, interval: 100 }

let folder = ''
let paths: HostPaths
let keeper: KeeperClient
let containerd = 0

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-timers-'))
  paths = openHostPaths(join(folder, 'state'), join(folder, 'run'))
  vi.stubEnv('NODE_OPTIONS', `--import=data:text/javascript,${encodeURIComponent(FAST_CLOCK)}`)
  keeper = new KeeperClient({ paths, log: silentLog })
  await keeper.ensureContainerd()
  containerd = JSON.parse(readFileSync(join(paths.runDirectory, 'containerd.json'), 'utf8')).pid
})

afterEach(() => {
  vi.unstubAllEnvs()
  keeper.close()
  killAll([folder])
  removeCgroups(paths.hash)
  rmSync(folder, { recursive: true, force: true })
})

/** Returns the process ids of the keeper, its supervising shell, and containerd. */
async function listProcesses(): Promise<readonly number[]> {
  const pid = await keeper.pid()
  const shell = /^PPid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]
  return [pid, Number(shell), containerd]
}

test('the log of a running containerd is rotated, and containerd writes to the new one', async () => {
  const path = join(paths.stateDirectory, 'containerd.log')
  const bytes = 11 * 1024 * 1024

  // The keeper suspends only containerd during a rotation, so it must not rotate during this write.
  const pid = await keeper.pid()
  await pause(pid)
  appendFileSync(path, Buffer.alloc(bytes, 'x\n'))
  kill(pid, 'SIGCONT')
  await vi.waitFor(() => expect(statSync(`${path}.1`).size).toBeGreaterThan(bytes), PATIENCE)
  // SIGUSR1 makes containerd dump its stack traces into its log.
  kill(containerd, 'SIGUSR1')

  await vi.waitFor(() => expect(readFileSync(path, 'utf8')).toContain('stack dump'), PATIENCE)
  expect(statSync(path).size).toBeLessThan(1024 * 1024)
})

test('a keeper and its containerd end a minute after the last daemon', async () => {
  const processes = await listProcesses()
  const [pid = 0] = processes

  keeper.close()

  await vi.waitFor(() => {
    kill(pid, 'SIGUSR2')
    expect(readFileSync(paths.keeperLog, 'utf8')).toContain('"why":"idle"')
  }, PATIENCE)
  await vi.waitFor(() => expect(processes.filter((each) => !isGone(each))).toEqual([]), PATIENCE)
  keeper = new KeeperClient({ paths, log: silentLog })
  await keeper.ensureContainerd()
})

test('a keeper whose state directory was deleted ends and removes its files', async () => {
  const processes = await listProcesses()

  keeper.close()
  rmSync(paths.stateDirectory, { recursive: true, maxRetries: 10 })

  await vi.waitFor(() => expect(processes.filter((each) => !isGone(each))).toEqual([]), PATIENCE)
  expect(existsSync(paths.keeperSocket)).toBe(false)
})

test('a keeper whose state directory was deleted ends after a minute, and leaves its tasks running', async () => {
  const processes = await listProcesses()
  const [pid = 0] = processes
  const task = await keeper.startProcess({
    taskId: 't1',
    argv: ['/bin/sleep', '600'],
    env: [],
    directory: '/',
    label: '',
    logs: LOG_LIMITS,
  })
  onTestFinished(() => kill(task.pid))

  keeper.close()
  rmSync(paths.stateDirectory, { recursive: true, maxRetries: 10 })

  await vi.waitFor(() => {
    kill(pid, 'SIGUSR2')
    expect(processes.filter((each) => !isGone(each))).toEqual([])
  }, PATIENCE)
  expect(isGone(task.pid)).toBe(false)
})
