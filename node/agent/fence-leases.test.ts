/** Tests the daemon's leases together with the keeper's fence, on a clock that the tests move. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { getKeeperTimes } from '../../agent/fence-times.ts'
import { readBootMs } from '../../lib/io/clock.ts'
import { silentLog } from '../../lib/log.ts'
import { getFenceMs } from '../../manager/model/disconnect.ts'
import { task } from '../../test/build.ts'
import { FenceFiles } from '../io/fence-files.ts'
import { Fence } from '../keeper/fence.ts'
import { FenceLeases } from './fence-leases.ts'

const [SIGINT, SIGKILL] = [2, 9]
const container = { stopSignal: 'SIGINT', stopGraceMs: 3_000 }
const TASK = task({ id: 't1', spec: { container, disconnect: { stopAfterMs: 10_000 } } })
const EXIT = { taskId: 't1', exitCode: 0, oomKilled: false, error: '', atMs: 0 }

let folder: string
let startMs: number
let passedMs: number
let signals: (readonly [number, number])[]
let keeper: Fence
let leases: FenceLeases

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  folder = mkdtempSync(join(tmpdir(), 'leases-'))
  // The leases read the real clock once, and this start lies after that.
  startMs = Math.ceil(readBootMs()) + 3_600_000
  passedMs = 0
  signals = []
  restartKeeper()
  leases = newLeases()
})

afterEach(() => {
  vi.useRealTimers()
  rmSync(folder, { recursive: true })
})

function newLeases(): FenceLeases {
  const watch = async (): Promise<void> => keeper.watch()
  return new FenceLeases({ files: new FenceFiles(folder), runtime: {}, watch, log: silentLog })
}

function restartKeeper(): void {
  vi.clearAllTimers()
  keeper = new Fence({
    files: new FenceFiles(folder),
    readBootMs: () => startMs + passedMs,
    findTask: () =>
      signals.at(-1)?.[0] === SIGKILL ? undefined : (sent) => signals.push([sent, passedMs]),
    log: silentLog,
  })
  keeper.watch()
}

function renew(isStopping = false): void {
  leases.set([{ task: TASK, ...getKeeperTimes(TASK, [], startMs + passedMs), isStopping }])
}

function pass(ms: number): void {
  for (let left = ms; left > 0; left -= 500) {
    passedMs += 500
    vi.advanceTimersByTime(500)
  }
}

test('a task gets its stop signal and its grace period before the managers replace it', () => {
  renew()

  pass(getFenceMs(TASK.spec))

  expect(signals).toEqual([
    [SIGINT, 15_000],
    [SIGKILL, 18_000],
  ])
  expect(vi.getTimerCount()).toBe(0)
  expect(newLeases().explain(EXIT)).toEqual({ ...EXIT, isFenced: true })
  leases.forget('t1')
  expect(leases.explain(EXIT)).toEqual(EXIT)
})

test('a task that the agent is stopping gets no second stop signal', () => {
  renew(true)

  pass(20_000)

  expect(signals).toEqual([[SIGKILL, 18_000]])
})

test('a restarted keeper goes on, and repeats no stop signal', () => {
  renew()

  for (let second = 0; second < 20; second++) {
    restartKeeper()
    pass(1_000)
  }

  expect(signals).toEqual([
    [SIGINT, 15_000],
    [SIGKILL, 18_000],
  ])
})

test('a keeper that was stalled spares the task of a daemon in contact', () => {
  renew()
  passedMs += 600_000
  renew()

  pass(14_000)

  expect(signals).toEqual([])
})

test('a suspension of the host counts', () => {
  renew()
  passedMs += 600_000

  pass(500)

  expect(signals).toEqual([[SIGKILL, 600_500]])
})

test('a lease that cannot be renewed is given up', () => {
  renew()
  mkdirSync(join(folder, 'fences', 'leases.json.new'))
  pass(2_000)

  renew()
  pass(60_000)

  expect(signals).toEqual([])
})

test('an overdue task gets its grace period only if it had no lease', () => {
  const overdue = [{ task: TASK, ...getKeeperTimes(TASK, [], 0), isStopping: true }]
  const nowBootMs = readBootMs()
  const readKillMs = (): number | undefined => new FenceFiles(folder).readLeases()[0]?.killBootMs

  leases.set(overdue)
  const withoutLease = readKillMs()
  newLeases().set(overdue)

  expect(withoutLease).toBeGreaterThan(nowBootMs + container.stopGraceMs)
  expect(readKillMs()).toBe(18_000)
})
