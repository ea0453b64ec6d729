/** Tests which standalone containers are restarted after they exit, and after what delay. */
import { describe, expect, test } from 'vitest'
import {
  emptyStandaloneContainer,
  emptyStandaloneOptions,
  emptyStandaloneStatus,
  type StandaloneContainer,
  type StandaloneOptions,
  type StandaloneStatus,
} from '../../../proto/gen/standalone.ts'
import {
  afterExit,
  afterFailure,
  afterStart,
  mustRestart,
  mustStartWithDaemon,
  nextDelayMs,
  statusOf,
  toRestart,
} from './container-state.ts'

function container(
  options: Partial<StandaloneOptions>,
  status: Partial<StandaloneStatus>,
): StandaloneContainer {
  return {
    ...emptyStandaloneContainer,
    options: { ...emptyStandaloneOptions, ...options },
    status: { ...emptyStandaloneStatus, state: 'exited', runs: 1, ...status },
  }
}

describe('an ended container', () => {
  test.each([
    [{ restart: 'no' }, { exitCode: 1 }, false],
    [{ restart: 'always' }, { exitCode: 0 }, true],
    [{ restart: 'always' }, { stopped: true }, true],
    [{ restart: 'unless-stopped' }, { exitCode: 0 }, true],
    [{ restart: 'unless-stopped' }, { stopped: true }, false],
    [{ restart: 'on-failure' }, { exitCode: 0 }, false],
    [{ restart: 'on-failure' }, { exitCode: 3, restarts: 100 }, true],
    [{ restart: 'on-failure', restartsMax: 2 }, { exitCode: 3, restarts: 1 }, true],
    [{ restart: 'on-failure', restartsMax: 2 }, { exitCode: 3, restarts: 2 }, false],
  ] as const)('with %j and %j is started again: %j', (options, status, expected) => {
    expect(mustRestart(container(options, status), false)).toBe(expected)
    expect(mustRestart(container(options, status), true)).toBe(false)
  })

  test.each([
    [{ restart: 'always' }, { stopped: true }, true],
    [{ restart: 'always' }, { runs: 0, state: 'created' }, false],
    [{ restart: 'always' }, { state: 'running' }, false],
    [{ restart: 'unless-stopped' }, { stopped: true }, false],
    [{ restart: 'on-failure' }, { exitCode: 255 }, true],
    [{ restart: 'on-failure' }, { exitCode: 137, stopped: true }, false],
    [{ restart: 'no' }, { state: 'restarting' }, true],
    [{ restart: 'no' }, {}, false],
  ] as const)('with %j and %j is started by a new daemon: %j', (options, status, expected) => {
    expect(mustStartWithDaemon(container(options, status))).toBe(expected)
  })
})

test('delays between restarts double up to a minute, and reset after a long run', () => {
  const short = { startedMs: 1_000, finishedMs: 1_500 }
  const delays = [0]
  for (let restart = 0; restart < 12; restart++) delays.push(nextDelayMs(delays.at(-1) ?? 0, short))

  expect(delays.slice(1, 4)).toEqual([100, 200, 400])
  expect(delays.at(-1)).toBe(60_000)
  expect(nextDelayMs(60_000, { startedMs: 1_000, finishedMs: 11_000 })).toBe(100)
})

test('the status follows starts and ends', () => {
  const started = { containerId: 'c', pid: 7, hostPorts: [], address: '172.28.0.2' }
  const exit = { taskId: 'c', exitCode: 3, oomKilled: false, error: '', atMs: 9_000 }
  const first = afterStart(emptyStandaloneStatus, started, {
    wallMs: 5_000,
    isByUser: true,
    hasCheck: true,
  })
  const ended = afterExit(first, exit)
  const again = afterStart(toRestart(ended), started, {
    wallMs: 9_100,
    isByUser: false,
    hasCheck: false,
  })

  expect(first).toMatchObject({ state: 'running', pid: 7, runs: 1, health: { state: 'starting' } })
  expect(ended).toMatchObject({ state: 'exited', pid: 0, exitCode: 3, finishedMs: 9_000 })
  expect(again).toMatchObject({ state: 'running', runs: 2, restarts: 1, startedMs: 9_100 })
  expect(afterExit(again, { ...exit, exitCode: -1 }).exitCode).toBe(255)
  expect(afterFailure(emptyStandaloneStatus, { exitCode: 127, error: 'no' }).state).toBe('created')
  expect(statusOf(emptyStandaloneContainer).state).toBe('created')
})
