/**
 * Tests the service progress display with scripted task lists: the output, and when and how the
 * wait ends.
 */
import { describe, expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { newWatch, progressOf, unchangedWatch } from './progress.ts'
import type { Progress, WatchState } from './watch-state.ts'

const NODES: readonly Json[] = [
  { ID: 'n1', Status: { State: 'ready' }, Description: { Hostname: 'h1' } },
  { ID: 'n2', Status: { State: 'down' } },
  { ID: 'n3', Status: { State: 'ready' }, Spec: { Availability: 'active' } },
  { ID: 'n4', Status: { State: 'ready' }, Spec: { Availability: 'pause' } },
]

function replicated(replicas: number, more: Json = {}): Json {
  return { Spec: { Mode: { Replicated: { Replicas: replicas } } }, ...Object(more) }
}

function task(
  slot: number,
  state: string,
  more: { desired?: string; node?: string; err?: string } = {},
): Json {
  return {
    Slot: slot,
    NodeID: more.node ?? (state === 'pending' ? '' : 'n1'),
    DesiredState: more.desired ?? 'running',
    Status: { State: state, Err: more.err ?? '' },
  }
}

/** Feeds the task lists to the code under test, one per second, and returns the final progress. */
function play(
  service: Json,
  scenes: readonly (readonly Json[])[],
  from: Partial<WatchState> = {},
): Progress {
  let progress: Progress = { watch: { ...newWatch, ...from }, lines: new Map(), end: undefined }
  for (const [second, tasks] of scenes.entries()) {
    const sight = { service, tasks, nodes: NODES, nowMs: (1 + second) * 1_000 }
    progress = progressOf(progress.watch, sight, 'web')
  }
  return progress
}

const texts = (progress: Progress): readonly string[] => [...progress.lines.values()]
const RUNNING = [task(1, 'running'), task(2, 'running')]

describe('progress', () => {
  test('shows an overall line and a progress bar for each task', () => {
    const progress = play(replicated(3), [[task(2, 'running'), task(1, 'preparing')]])

    expect(progress.end).toBeUndefined()
    expect(texts(progress)).toEqual([
      'overall progress: 1 out of 3 tasks',
      '1/3: running   [==================================================>]',
      '2/3: preparing [=================================>                 ]',
      '3/3:',
    ])
  })

  test('a slot keeps its line while tasks come and go', () => {
    const progress = play(replicated(2), [
      [task(7, 'pending')],
      [task(3, 'new'), task(7, 'running')],
    ])

    expect(
      texts(progress)
        .slice(1)
        .map((line) => line.slice(0, 12)),
    ).toEqual(['1/2: running', '2/2: new    '])
  })

  test('an error replaces the bar', () => {
    const err = `cannot pull image: ${'x'.repeat(100)}`

    expect(texts(play(replicated(1), [[task(1, 'preparing', { err })]]))[1]).toBe(
      `1/1: cannot pull image: ${'x'.repeat(55)}…`,
    )
  })

  test('many tasks have no separate lines', () => {
    const tasks = Array.from({ length: 21 }, (_, slot) => task(slot + 1, 'running'))

    expect(texts(play(replicated(21), [tasks]))).toEqual([
      'overall progress: 21 out of 21 tasks',
      'verify: Waiting 5 seconds to verify that tasks are stable...',
    ])
  })

  test('converges when all tasks ran for the monitor time', () => {
    const service = {
      Spec: { Mode: { Replicated: { Replicas: 2 } }, UpdateConfig: { Monitor: 2e9 } },
    }

    expect(play(service, [[], RUNNING, RUNNING]).end).toBeUndefined()
    const progress = play(service, [[], RUNNING, RUNNING, RUNNING])
    expect(progress.end).toEqual({ kind: 'converged' })
    expect(texts(progress).at(-1)).toBe('verify: Service web converged')
  })

  test('a failure restarts the monitor time', () => {
    const failed = [task(1, 'running'), task(2, 'failed', { desired: 'shutdown', err: 'exit 1' })]
    const scenes = [RUNNING, RUNNING, RUNNING, RUNNING, failed]

    expect(texts(play(replicated(2), scenes)).at(-1)).toBe('verify: Detected task failure')
    expect(play(replicated(2), [...scenes, RUNNING, RUNNING]).end).toBeUndefined()
  })

  test('a task on a node that is down does not count', () => {
    const progress = play(replicated(1), [[task(1, 'running', { node: 'n2' })]])

    expect(texts(progress)).toEqual(['overall progress: 0 out of 1 tasks', '1/1:'])
  })

  test('counts only the current task of a slot', () => {
    const old = task(1, 'running', { desired: 'shutdown' })

    expect(texts(play(replicated(1), [[old, task(1, 'starting')]]))[0]).toBe(
      'overall progress: 0 out of 1 tasks',
    )
    expect(texts(play(replicated(1), [[task(1, 'running'), old]]))[0]).toBe(
      'overall progress: 1 out of 1 tasks',
    )
  })

  test('running tasks do not end the wait during an update', () => {
    const updating = replicated(2, { UpdateStatus: { State: 'updating' } })

    expect(
      play(
        updating,
        Array.from({ length: 9 }, () => RUNNING),
      ).end,
    ).toBeUndefined()
  })

  test('a completed update ends the wait at once', () => {
    const completed = replicated(2, { UpdateStatus: { State: 'completed' } })

    expect(play(completed, [RUNNING]).end).toEqual({ kind: 'converged' })
  })

  test('a completed update has not converged while no node can take its tasks', () => {
    const completed = replicated(1, { UpdateStatus: { State: 'completed' } })

    expect(play(completed, [[task(1, 'pending', { err: 'no suitable node' })]]).end).toBeUndefined()
  })

  test('a paused update is a failure with its message', () => {
    const paused = replicated(2, { UpdateStatus: { State: 'paused', Message: 'too many failed' } })

    expect(play(paused, [RUNNING]).end).toEqual({
      kind: 'failed',
      message: 'service update paused: too many failed',
    })
  })

  test('a requested rollback shows its progress and succeeds', () => {
    const status = { State: 'rollback_started', Message: 'manually requested rollback' }
    const sight = play(replicated(2, { UpdateStatus: status }), [RUNNING])
    const completed = { State: 'rollback_completed', Message: 'rollback completed' }

    expect(texts(sight)).toContain('rollback: manually requested rollback')
    expect(texts(sight)[0]).toMatch(/^rolling back update: /)
    expect(
      play(replicated(2, { UpdateStatus: completed }), [RUNNING], { wantsRollback: true }).end,
    ).toEqual({ kind: 'converged' })
  })

  test('an update that was rolled back has failed', () => {
    const completed = { State: 'rollback_completed', Message: 'rollback completed' }

    expect(play(replicated(2, { UpdateStatus: completed }), [RUNNING]).end).toEqual({
      kind: 'failed',
      message: 'service update failed: the service was rolled back to its previous settings',
    })
  })

  test('an unchanged service that is rolled back during the wait has failed', () => {
    const updating = replicated(2, { UpdateStatus: { State: 'updating' } })
    const completed = replicated(2, { UpdateStatus: { State: 'rollback_completed' } })
    const { watch } = play(updating, [RUNNING], unchangedWatch)

    expect(play(completed, [RUNNING], watch).end).toMatchObject({ kind: 'failed' })
  })

  test.each(['completed', 'rollback_completed'])(
    'the status %s of an earlier update does not show that an unchanged service runs',
    (State) => {
      const service = replicated(2, { UpdateStatus: { State } })
      const starting = [task(1, 'running'), task(2, 'starting')]

      expect(play(service, [starting], unchangedWatch).end).toBeUndefined()
      expect(play(service, [starting, ...Array(6).fill(RUNNING)], unchangedWatch).end).toEqual({
        kind: 'converged',
      })
    },
  )

  test('a service without replicas converges immediately', () => {
    expect(texts(play(replicated(0), [[]]))[0]).toBe('overall progress: 0 out of 0 tasks')
    expect(play(replicated(0), [[], [], [], [], [], []]).end).toEqual({ kind: 'converged' })
  })

  test('a completed task counts if the service permits it', () => {
    const once = {
      Spec: {
        Mode: { Replicated: { Replicas: 1 } },
        TaskTemplate: { RestartPolicy: { Condition: 'on-failure' } },
      },
    }
    const ended = [task(1, 'complete', { desired: 'shutdown' })]

    expect(play(once, [ended, ended, ended, ended, ended, ended]).end).toEqual({
      kind: 'converged',
    })
    expect(play(replicated(1), [ended, ended, ended, ended, ended, ended]).end).toBeUndefined()
  })

  test('a global service is shown by node', () => {
    const global = { Spec: { Mode: { Global: {} } } }
    const onNode = (node: string) => ({ ...Object(task(0, 'running')), NodeID: node })

    expect(texts(play(global, [[]]))).toEqual(['overall progress: waiting for new tasks'])
    expect(texts(play(global, [[onNode('n1'), onNode('n2')]]))).toEqual([
      'overall progress: 1 out of 1 tasks',
      'h1: running   [==================================================>]',
      'verify: Waiting 5 seconds to verify that tasks are stable...',
    ])
  })

  test('an unchanged global service is not awaited on nodes that get no task of it', () => {
    const global = { Spec: { Mode: { Global: {} } }, UpdateStatus: { State: 'completed' } }
    const excluded = task(0, 'shutdown', { desired: 'shutdown', node: 'n3' })
    const failed = task(0, 'failed', { desired: 'shutdown', node: 'n4' })
    const endOf = (...tasks: readonly Json[]) =>
      play(global, Array(6).fill(tasks), unchangedWatch).end?.kind

    expect(endOf(task(0, 'running'), excluded, failed)).toBe('converged')
    expect(endOf(excluded)).toBe('converged')
    expect(endOf(task(0, 'starting'), excluded)).toBeUndefined()
  })
})

test.each([
  ['updating', undefined],
  ['paused', { kind: 'failed', message: 'service update paused: why' }],
])('the wait for a service with a pending dependency whose update is %s', (State, end) => {
  const WaitsFor = [{ Service: 'db', Condition: 'healthy' }]
  const service = replicated(1, { WaitsFor, UpdateStatus: { State, Message: 'why' } })

  expect(play(service, [[task(1, 'running')]]).end).toEqual(end)
})
