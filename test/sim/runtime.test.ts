/**
 * Tests what the simulated runtime does with pending requests after the daemon dies. As with
 * containerd in production, a start request from a dead daemon can still be carried out. The
 * restarted daemon then finds the container running.
 */
import { expect, test } from 'vitest'
import type { OperationKind } from '../../agent/task.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { task } from '../build.ts'
import { CALM_RATES, SimRuntime } from './runtime.ts'
import { Schedule } from './schedule.ts'

const TASK = task({ id: 't1' })

/** Returns a simulated runtime with a container that was created but not started. */
function newRuntime() {
  const schedule = new Schedule()
  const answered: OperationKind[] = []
  const problems: string[] = []
  const runtime = new SimRuntime({
    nodeId: 'n1',
    schedule,
    random: newSeededRandom(1),
    rates: CALM_RATES,
    world: {
      violation: (message) => problems.push(message),
      reached: () => undefined,
      isCrashLooping: () => false,
    },
  })
  const run = (ms: number): void => {
    const untilMs = schedule.nowMs + ms
    while (schedule.step(untilMs));
  }
  const operate = (kind: OperationKind, of = TASK): void => {
    runtime.operate({ kind, task: of }, () => answered.push(kind))
  }
  const hang = (ms: number): void => {
    runtime.hungUntilMs = schedule.nowMs + ms
  }
  operate('prepare')
  run(1_000)
  return { runtime, answered, problems, run, operate, hang }
}

test('a start that a hang delayed completes after the hang', () => {
  const { runtime, answered, run, operate, hang } = newRuntime()
  hang(10_000)
  operate('start')

  run(9_000)
  expect(runtime.listRunning()).toEqual([])
  run(2_000)

  expect(answered).toEqual(['prepare', 'start'])
  expect(runtime.listRunning()).toEqual([TASK])
})

test('a running container without a task counts as started', () => {
  const { runtime } = newRuntime()

  runtime.addOrphan('orphan')

  expect([runtime.wasStarted('orphan'), runtime.wasStarted(TASK.id)]).toEqual([true, false])
})

test.each([
  ['goes on', (): void => undefined],
  ['was healed', ({ runtime }: ReturnType<typeof newRuntime>) => runtime.heal()],
  ['is followed by a shorter one', ({ hang }: ReturnType<typeof newRuntime>) => hang(0)],
])('a start delayed by a hang is cancelled when its daemon dies, if the hang %s', (_, end) => {
  const host = newRuntime()
  const { runtime, answered, problems, run, operate, hang } = host
  hang(10_000)
  operate('start')
  run(1_000)

  end(host)
  runtime.abandon()
  // Act as the restarted daemon, which finds the unstarted container and stops it.
  operate('stop')
  run(20_000)

  expect(answered).toEqual(['prepare', 'stop'])
  expect(runtime.listRunning()).toEqual([])
  expect(problems).toEqual([])
})

test('a start that the runtime has begun completes without its daemon', () => {
  const { runtime, run, operate } = newRuntime()
  operate('start')

  runtime.abandon()
  run(1_000)

  expect(runtime.listRunning()).toEqual([TASK])
})

test('a template that managers accepted and no agent can expand is a violation', () => {
  const { run, operate, problems } = newRuntime()
  const hostname = '{{.Service.Name}}#{{.Task.Slot}}'

  operate('start', task({ id: 't1', spec: { container: { image: 'web:1', hostname } } }))
  run(1_000)

  expect(problems.join()).toMatch(/^G2: n1 cannot start task t1: ContainerSpec.Hostname: /)
})
