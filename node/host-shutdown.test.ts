/**
 * Tests how containers are stopped when the host shuts down. The daemon stops all of them in
 * parallel, and systemd must not stop them earlier.
 */
import { readFileSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { getStopMs, SHUTDOWN_MAX_MS, STOP_MAX_MS } from '../agent/host-shutdown.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import { type Log, silentLog } from '../lib/log.ts'
import { emptyTask, type Task } from '../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec } from '../proto/gen/specs.ts'
import { extendLongShutdown, stopContainers } from './host-shutdown.ts'

const task = (id: string): Task => ({ ...emptyTask, id })

function runtimeWith(stop: Runtime['stop']): Runtime {
  const refuse = () => Promise.reject(new Error('not asked for here'))
  return {
    name: 'process',
    describe: refuse,
    list: refuse,
    prepare: refuse,
    start: refuse,
    probe: refuse,
    exec: refuse,
    stop,
    remove: refuse,
    watch: () => undefined,
    logs: () => {
      throw new Error('not asked for here')
    },
    close: refuse,
  }
}

test('the containers of a host that shuts down are stopped in parallel', async () => {
  const stopping: string[] = []
  let free: () => void = () => undefined
  const all = new Promise<void>((resolve) => {
    free = resolve
  })
  const runtime = runtimeWith(async ({ id }) => {
    stopping.push(id)
    if (stopping.length === 2) free()
    await all
  })

  await stopContainers(runtime, [task('a'), task('b')], silentLog, 60_000)

  expect(stopping).toEqual(['a', 'b'])
})

test('the exits of the containers are blamed on the host', async () => {
  const stop = vi.fn(() => Promise.resolve())
  await stopContainers(runtimeWith(stop), [task('a')], silentLog)

  expect(stop).toHaveBeenCalledWith(task('a'), { isHostGoing: true })
})

test('a container that does not stop delays the host no longer than allowed', async () => {
  const warnings: string[] = []
  const log: Log = { ...silentLog, warn: (_fields, message) => warnings.push(message) }
  const runtime = runtimeWith(({ id }) =>
    id === 'stuck' ? new Promise(() => undefined) : Promise.reject(new Error('no such container')),
  )

  await stopContainers(runtime, [task('stuck'), task('gone')], log, 1)

  expect(warnings).toEqual(['could not stop a container'])
})

test('the host waits for the slowest container, up to a limit', () => {
  const withGrace = (stopGraceMs: number): Task => ({
    ...task('a'),
    spec: { ...emptyTaskSpec, container: { ...emptyContainerSpec, stopGraceMs } },
  })

  expect(getStopMs([task('a'), withGrace(120_000)])).toBe(130_000)
  expect(getStopMs([withGrace(86_400_000)])).toBe(STOP_MAX_MS)
})

/** Returns all values of a setting in a systemd unit file, in order. */
function readSetting(unit: string, name: string): readonly string[] {
  const text = readFileSync(new URL(`../deploy/systemd/${unit}`, import.meta.url), 'utf8')
  return [...text.matchAll(new RegExp(`^${name}=(.*)$`, 'gm'))].flatMap(([, value = '']) =>
    value.split(' '),
  )
}

test('systemd stops the daemon first, gives it enough time, and leaves the containers alone', () => {
  const [timeout = ''] = readSetting('tsswarm.service', 'TimeoutStopSec')

  // The containers run in `tsswarm.slice`. If that unit had default dependencies, systemd would
  // stop it early in a host shutdown, along with all the containers.
  for (const slice of ['tsswarm.slice', 'tsswarm-.slice.d/share.conf'])
    expect(readSetting(slice, 'DefaultDependencies')).toEqual(['no'])
  // systemd stops units in reverse start order. The daemon starts after its helper process (the
  // keeper) and after the network, so it stops before both.
  expect(readSetting('tsswarm.service', 'After')).toEqual(
    expect.arrayContaining(['tsswarm-keeper.service', 'network-online.target', 'local-fs.target']),
  )
  expect(timeout).toMatch(/^\d+min$/)
  expect(Number.parseInt(timeout, 10) * 60_000).toBeGreaterThan(2 * STOP_MAX_MS)
  for (const unit of ['tsswarm.service', 'tsswarm-keeper.service'])
    expect(readSetting(unit, 'KillMode')).toEqual(['process'])
})

test('only a long shutdown gets more time, and it gets that before systemd ends the daemon', () => {
  const [timeout = ''] = readSetting('tsswarm.service', 'TimeoutStopSec')
  const run = vi.fn().mockResolvedValue({ exitCode: 0, stdout: '', stderr: '' })
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())

  extendLongShutdown({ run }, silentLog)
  vi.advanceTimersByTime(2 * STOP_MAX_MS)
  expect(run).not.toHaveBeenCalled()
  vi.advanceTimersByTime((Number.parseInt(timeout, 10) - 1) * 60_000 - 2 * STOP_MAX_MS)

  const seconds = /TimeoutStopSec=(\d+)/.exec(String(run.mock.lastCall))?.[1]
  expect(Number(seconds) * 1_000).toBeGreaterThan(SHUTDOWN_MAX_MS)
})
