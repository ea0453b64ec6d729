/** Tests that a migration counts as done only if it has ended with 0, and runs only when a file asks for it. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { emptyStackRollback } from '../../../proto/gen/control.ts'
import { emptyNetworkAttachment, emptyNetworkSpec } from '../../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../../proto/gen/types.ts'
import { CheckpointSwarm } from '../../../test/checkpoint-swarm.ts'
import type { Wanted } from '../../../test/volume-swarm.ts'
import { newFacts } from '../../problems/facts.ts'
import { findDeploymentProblems } from '../../problems/routing/deployments.ts'
import { findServiceProblems } from '../../problems/services.ts'
import { listRevisions } from '../stacks.ts'
import { judgeRestart } from '../survival/restart.ts'
import type { Survey } from '../survival/survey.ts'
import { listStackHistory } from './stack-history.ts'

const NAME = 'shop_migrate'
const ONCE: Wanted = { mounts: [], task: { restart: { condition: 'none' } } }

class Shop extends CheckpointSwarm {
  readonly #migrate: Wanted

  constructor(migrate = ONCE) {
    super()
    this.#migrate = migrate
    const spec = {
      ...emptyNetworkSpec,
      driver: 'overlay',
      annotations: { name: 'net', labels: new Map() },
    }
    this.send({ kind: 'networkCreate', networkCreate: { spec } })
    this.protect().open({ db: {} })
    this.setAvailability('n1', 'pause')
  }

  ship(image: string, end?: 'complete' | 'failed'): this {
    this.deploy(image, { db: { image: 'v1' }, migrate: this.#migrate })
    this.pass(4_000)
    if (end === undefined) return this
    this.exit(NAME, end)
    this.pass(2 * MINUTE_MS)
    return this
  }

  host(): string {
    return defined(this.running(NAME)[0], 'the run').nodeId
  }

  runs(): readonly string[] {
    return this.starts.flatMap((each) => /^migrate (\w+)/.exec(each)?.[1] ?? [])
  }

  problems(): readonly string[] {
    const facts = newFacts(this.view, this.wallMs)
    return [...findServiceProblems(facts), ...findDeploymentProblems(facts)]
      .filter(({ check }) => check === 'services')
      .map(({ title, cause }) => `${title}: ${cause}`)
  }

  idleness(): string | undefined {
    const subject = { service: this.service(NAME), tasks: this.tasks(NAME), running: [] }
    return judgeRestart({ nodes: [] } as unknown as Survey, subject)[0]?.survival?.text
  }
}

describe.each([
  ['a one-time service', ONCE],
  ['a job', { ...ONCE, mode: 'job' }],
] as const)('%s whose host loses power', (_, wanted) => {
  test.each([0, 2 * MINUTE_MS])('after %i ms fails its deployment, and runs at the next', (ms) => {
    const shop = new Shop(wanted).ship('v1', 'complete').ship('v2')
    shop.pass(ms)
    const host = shop.host()
    shop.turn(host, 'down')
    shop.pass(5 * MINUTE_MS)

    const failed = listRevisions(shop.view, 'shop').find(({ revision }) => revision === 3)
    expect(failed?.verification?.reason).toContain(`node ${host} is down`)
    expect(listStackHistory(shop, 'shop').find(({ number }) => number === 3)?.result).toBe('failed')
    expect(shop.idleness()).not.toBe('has finished')
    expect(shop.runs()).toEqual(['v1', 'v2'])
    expect(shop.ship('v2', 'complete').runs()).toEqual(['v1', 'v2', 'v2'])
  })
})

test('a first run that is cut short after its verification is reported, and runs at the next deployment', () => {
  const shop = new Shop().ship('v1')
  shop.pass(MINUTE_MS)
  shop.turn(shop.host(), 'down')
  shop.pass(5 * MINUTE_MS)

  expect(listStackHistory(shop, 'shop')[0]?.result).toBe('failed')
  expect(shop.problems()).toEqual([expect.stringContaining('nobody has seen the program end')])
  expect(shop.ship('v1', 'complete').runs()).toEqual(['v1', 'v1'])
  expect(listRevisions(shop.view, 'shop')[0]?.verification?.state).toBe('passed')
})

test.each([
  ['no restarts', { condition: 'none' }, 1],
  ['no attempts left', { condition: 'on-failure', maxAttempts: 1 }, 2],
] as const)(
  'a server that is down with %s starts at the next deployment',
  (_, restart, crashes) => {
    const ports = [
      { ...emptyPortConfig, publishMode: 'host', publishedPort: 81, targetPort: 80 },
    ] as const
    const shop = new Shop({ mounts: [], task: { restart }, spec: { endpoint: { ports } } }).ship(
      'v1',
    )
    for (let count = 0; count < crashes; count++) {
      shop.pass(5 * MINUTE_MS)
      shop.exit(NAME, 'failed')
    }
    shop.pass(5 * MINUTE_MS)
    expect(shop.running(NAME)).toEqual([])

    shop.ship('v1').pass(MINUTE_MS)
    const started = shop.running(NAME).map(({ id }) => id)
    shop.ship('v1').pass(MINUTE_MS)

    expect(started).toHaveLength(1)
    expect(shop.running(NAME).map(({ id }) => id)).toEqual(started)
  },
)

test.each([true, false])('a drain does not repeat a run (it ends in time: %s)', (ends) => {
  const shop = new Shop().ship('v1', 'complete').ship('v2')
  shop.setAvailability(shop.host(), 'drain')
  shop.pass(10_000)
  if (ends) shop.exit(NAME, 'complete')
  shop.pass((ends ? 1 : 65) * MINUTE_MS)

  expect(shop.runs()).toEqual(['v1', 'v2'])
  const { verification } =
    listRevisions(shop.view, 'shop').find((each) => each.revision === 3) ?? {}
  expect(verification?.state).toBe(ends ? 'passed' : 'failed')
})

test('a finished run is no problem', () => {
  expect(new Shop().ship('v1', 'complete').problems()).toEqual([])
})

test('the last good file does not run again, although it names its network', () => {
  const shop = new Shop({
    ...ONCE,
    task: { ...ONCE.task, networks: [{ ...emptyNetworkAttachment, target: 'net' }] },
  })
  shop.ship('v1', 'complete').ship('v2', 'failed').ship('v1')

  expect(shop.runs()).toEqual(['v1', 'v2'])
})

test('after two failed tries, the last good file does not run and the failed one does', () => {
  const shop = new Shop().ship('v1', 'complete')
  shop.ship('v2', 'failed').ship('v2', 'failed').ship('v1').ship('v2')

  expect(shop.runs()).toEqual(['v1', 'v2', 'v2', 'v2'])
})

test('a file does not run again after its rollback was undone', () => {
  const shop = new Shop().ship('v1', 'complete').ship('v2', 'complete')
  for (const revision of [2, 3]) {
    const stackRollback = { ...emptyStackRollback, name: 'shop', revision }
    shop.send({ kind: 'stackRollback', stackRollback })
    shop.pass(MINUTE_MS)
  }

  expect(shop.ship('v2').runs()).toEqual(['v1', 'v2'])
})

test('going back after a failed run passes, and leaves no problem', () => {
  const shop = new Shop({ ...ONCE, mounts: ['data'] })
  shop.setAvailability('n1', 'active')
  shop.ship('v1', 'complete')
  const goodMs = shop.wallMs
  shop.ship('v2', 'failed').rewind(goodMs)
  shop.pass(2 * MINUTE_MS)

  expect(shop.service(NAME).verification).toMatchObject({ change: 'restore', state: 'passed' })
  expect(shop.problems()).toEqual([])
})
