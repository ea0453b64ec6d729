/**
 * Tests how the CLI waits for a service with failing tasks: when it gives up, and which error it
 * shows. The task lists are scripted.
 */
import { describe, expect, test } from 'vitest'
import { type Json, setAt } from '../../lib/json/json.ts'
import { ScriptedDaemon } from '../../test/cli-world.ts'
import { findLastError } from './attempts.ts'
import { newWatch, progressOf } from './progress.ts'
import type { Progress } from './watch-state.ts'

type Part = {
  readonly id?: string
  readonly slot?: number
  readonly state: string
  readonly desired?: string
  readonly err?: string
  readonly at?: string
}

function task({ id = 't1', slot = 1, state, desired = 'running', err = '', at = '' }: Part): Json {
  return {
    ID: id,
    Slot: slot,
    NodeID: state === 'pending' ? '' : 'n1',
    DesiredState: desired,
    Status: { State: state, Err: err, Timestamp: at },
  }
}

function service(restart: Json = {}, status: Json = undefined): Json {
  return {
    Spec: {
      Name: 'web',
      Mode: { Replicated: { Replicas: 1 } },
      TaskTemplate: { RestartPolicy: restart },
    },
    UpdateStatus: status,
  }
}

const NODES: readonly Json[] = [
  { ID: 'n1', Description: { Hostname: 'h1' }, Status: { State: 'ready' } },
]

const CRASH = 'task: non-zero exit (1)'

/**
 * Simulates the CLI waiting for a service to converge, with one poll per second. `scenes` holds the
 * task list for each poll. Returns the progress computed at each poll, and stops early if the wait
 * succeeds or fails.
 */
function play(wanted: Json, scenes: readonly (readonly Json[])[]): readonly Progress[] {
  const steps: Progress[] = []
  for (const [second, tasks] of scenes.entries()) {
    const sight = { service: wanted, tasks, nodes: NODES, nowMs: second * 1_000 }
    const progress = progressOf(steps.at(-1)?.watch ?? newWatch, sight, 'web')
    steps.push(progress)
    if (progress.end !== undefined) break
  }
  return steps
}

const endsOf = (steps: readonly Progress[]): readonly string[] =>
  steps.flatMap(({ end }) => (end?.kind === 'failed' ? [end.message] : end ? [end.kind] : []))

function times<T>(count: number, make: (at: number) => T): readonly T[] {
  return Array.from({ length: count }, (_, at) => make(at))
}

describe('the wait for a service', () => {
  test('ends if a failed task is not replaced', () => {
    const failed = [task({ state: 'failed', desired: 'shutdown', err: CRASH })]
    const steps = play(service({ Condition: 'none' }), [
      [],
      [task({ state: 'running' })],
      ...times(3, () => failed),
    ])

    expect(endsOf(steps)).toEqual([
      'service web is not running: a task has failed, and the restart policy allows no more attempts',
    ])
  })

  test('continues while the failed task is being replaced', () => {
    const failed = task({ state: 'failed', desired: 'shutdown', err: CRASH })
    const next = task({ id: 't2', state: 'ready', desired: 'ready' })
    const steps = play(service(), [[], [failed], ...times(8, () => [failed, next])])

    expect(endsOf(steps)).toEqual([])
    expect(steps.at(-1)?.lines.get('1')).toBe(`1/1: failed once: ${CRASH}`)
  })

  test.each([
    ['crashes', 'failed', CRASH],
    ['ends at once', 'complete', ''],
    ['cannot be pulled', 'rejected', 'no such image'],
  ])('ends if a program %s repeatedly', (_name, state, err) => {
    const steps = play(service(), [
      [],
      ...times(20, (second) => [
        task({ id: `t${Math.floor(second / 5)}`, state, desired: 'shutdown', err }),
        task({ id: 'next', state: 'ready', desired: 'ready' }),
      ]),
    ])

    expect(endsOf(steps)).toEqual([
      'service web is not running: a task has failed 4 times in a row, and the swarm keeps trying in the background',
    ])
  })

  test('ignores earlier failures', () => {
    const old = times(4, (at) => task({ id: `o${at}`, state: 'failed', desired: 'shutdown' }))
    const steps = play(
      service(),
      times(15, () => [...old, task({ state: 'preparing' })]),
    )

    expect(endsOf(steps)).toEqual([])
  })

  test.each([
    ['no node takes a task', 'pending'],
    ['an image cannot be pulled', 'preparing'],
  ])('ends if %s for 30 seconds', (_name, state) => {
    const pending = task({ state, err: 'this is why' })

    expect(
      endsOf(
        play(
          service(),
          times(30, () => [pending]),
        ),
      ),
    ).toEqual([])
    expect(
      endsOf(
        play(
          service(),
          times(31, () => [pending]),
        ),
      ),
    ).toEqual([
      'service web is not running: a task cannot start, and the swarm keeps trying in the background',
    ])
  })

  test.each(['set up', 'moved', 'backed up'])('waits while a volume is being %s', (step) => {
    const err = `no suitable node (volume data is being ${step})`
    const waiting = setAt(task({ state: 'pending', err }), ['Status', 'WaitsForVolume'], true)

    expect(
      endsOf(
        play(
          service(),
          times(300, () => [waiting]),
        ),
      ),
    ).toEqual([])
  })

  test('fails if an update completed without running tasks', () => {
    const completed = service({ Condition: 'none' }, { State: 'completed' })
    const failed = task({ state: 'failed', desired: 'shutdown', err: CRASH })
    const steps = play(
      completed,
      times(3, () => [failed]),
    )

    expect(endsOf(steps)).toEqual([
      expect.stringMatching(/^service web is not running: a task has failed/),
    ])
  })
})

test('the last error is the latest failure, or the reason why a task waits', () => {
  const tasks = [
    task({ state: 'failed', desired: 'shutdown', err: 'new', at: '2026-01-02T00:00:02Z' }),
    task({ state: 'failed', desired: 'shutdown', err: 'old', at: '2026-01-02T00:00:01Z' }),
    task({ state: 'running' }),
  ]

  expect(findLastError(tasks, NODES)).toBe(' on h1: new')
  expect(findLastError([...tasks, task({ state: 'pending', err: 'no room' })], NODES)).toBe(
    ': no room',
  )
  expect(findLastError([task({ state: 'running' })], NODES)).toBeUndefined()
})

test('service create fails with the last error and suggests service logs', async () => {
  const failed = task({ state: 'failed', desired: 'shutdown', err: CRASH })
  const daemon = await ScriptedDaemon.start(({ call }) => {
    if (call.startsWith('POST /services/create')) return { body: { ID: 's1' } }
    if (call.startsWith('GET /services/s1')) return { body: service({ Condition: 'none' }) }
    if (call.startsWith('GET /tasks')) return { body: [failed] }
    return { body: NODES }
  })

  const { code, err } = await daemon.run(['service', 'create', '--no-resolve-image', 'x', 'false'])

  expect(code).toBe(1)
  expect(err).toContain(`Last error on h1: ${CRASH}`)
  expect(err).toContain('tsswarm service logs web')
  await daemon.close()
})
