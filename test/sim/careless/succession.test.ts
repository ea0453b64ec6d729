/**
 * Deploys random versions of a web service, while daemons are killed. A version may start slowly,
 * crash, or never listen.
 */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { listRevisions } from '../../../manager/model/stacks.ts'
import { MIGRATE_WITHIN_MS } from '../../../manager/model/succession/succession.ts'
import { getState } from '../../../manager/model/task.ts'
import { isUnderWay } from '../../../manager/model/update-status.ts'
import { emptyStackDeploy } from '../../../proto/gen/control.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { findProgram, formatProgram, type Program } from '../programs.ts'
import { Operator } from './operator.ts'
import { newDatabase, STACK } from './shop.ts'
import { PRODUCTION_SEEDS_FROM, Swarm } from './swarm.ts'

const NEVER = Number.POSITIVE_INFINITY
const STEP_MS = 250
const GOOD: Program = { listensMs: 2_000, exitsMs: NEVER }

/** One web service, and what its tasks were seen to do since the last deployment. */
class Site {
  readonly operator: Operator
  readonly #mounted: readonly string[]
  #version = 0
  /** The time for which no task that the managers send clients to has listened. */
  outageMs = 0
  /** Whether two tasks ran at the same time. */
  hasOverlapped = false
  /** Whether a task counted as running before it listened. */
  hasServedEarly = false

  constructor(seed: number, { hasVolume }: { hasVolume: boolean }) {
    const swarm = new Swarm(PRODUCTION_SEEDS_FROM + seed, undefined)
    this.operator = new Operator(swarm)
    this.#mounted = hasVolume ? ['shop_uploads'] : []
    swarm.jobFailure = 0
    for (const host of swarm.hosts) {
      host.volumes.database = ''
      host.start()
    }
    swarm.run(2_000)
    this.#send(GOOD)
    swarm.run(2 * MINUTE_MS)
  }

  get service(): Service | undefined {
    return [...this.operator.view.services.list()][0]
  }

  /** The managers roll a failed deployment back. */
  get hasNewestVersion(): boolean {
    return this.service?.spec?.task?.container?.image === `web:${this.#version}`
  }

  get tasks(): readonly Task[] {
    return [...this.operator.view.tasks.list()]
  }

  /** Deploys a version, and returns when its update has ended. */
  deploy(program: Program, { killsDaemon = false } = {}): void {
    const { swarm, random } = this.operator
    const killMs = killsDaemon ? STEP_MS * random.integer(80) : -1
    this.outageMs = 0
    this.#send(program)
    for (let ms = 0; ms < 2 * MIGRATE_WITHIN_MS; ms += STEP_MS) {
      if (ms > 30_000 && !isUnderWay(this.service?.updateStatus)) return
      const host = ms === killMs ? swarm.findHost(this.tasks.at(-1)?.nodeId) : undefined
      host?.kill()
      host?.start()
      swarm.run(STEP_MS)
      this.#check()
    }
    throw new Error(`the update has not ended: ${this.service?.updateStatus?.message}`)
  }

  #check(): void {
    const running = this.tasks.flatMap((task) => {
      const ageMs = this.operator.swarm.findHost(task.nodeId)?.runtime.findAgeMs(task.id)
      const { listensMs } = findProgram(task) ?? GOOD
      const isUp = task.desiredState === 'running' && getState(task) === 'running'
      if (ageMs === undefined) return []
      return { isUp, listens: ageMs >= listensMs }
    })
    if (!running.some(({ isUp, listens }) => isUp && listens)) this.outageMs += STEP_MS
    this.hasServedEarly ||= running.some(({ isUp, listens }) => isUp && !listens)
    this.hasOverlapped ||= running.length > 1
  }

  #send(program: Program): void {
    const shop = { names: this.#mounted, settings: undefined, stopAfterMs: 0, constraints: [] }
    const { task = emptyTaskSpec, ...rest } = newDatabase(shop, `web:${++this.#version}`)
    const container = { ...(task.container ?? emptyContainerSpec), env: [formatProgram(program)] }
    const spec: ServiceSpec = { ...rest, task: { ...task, container } }
    const stackDeploy = { ...emptyStackDeploy, name: STACK, services: [spec] }
    this.operator.send({ kind: 'stackDeploy', stackDeploy })
  }
}

test.each([1, 2, 3, 4, 5, 6])('no version takes over before it listens (seed %i)', (seed) => {
  const site = new Site(seed, { hasVolume: false })
  const { draw } = site.operator

  for (let round = 0; round < 4; round++) {
    const listensMs = draw(0, 25_000, 150_000, NEVER, NEVER)
    const exitsMs = listensMs === NEVER ? draw(0, 20_000, NEVER) : NEVER
    site.deploy({ ...GOOD, listensMs, exitsMs }, { killsDaemon: draw(true, false) })

    expect(site.hasNewestVersion).toBe(listensMs !== NEVER)
    expect(site.service?.updateStatus?.state).toBe('completed')
    expect(site).toMatchObject({ outageMs: 0, hasServedEarly: false })
  }
})

test('a version that never listens fails its update, which says why', () => {
  const site = new Site(7, { hasVolume: false })

  site.deploy({ ...GOOD, listensMs: NEVER })

  const [, failed] = listRevisions(site.operator.view, STACK)
  expect(failed?.verification?.reason).toContain('did not listen on TCP port 3000 within 5m')
  expect(site.hasNewestVersion).toBe(false)
})

test('a task that writes to a volume is stopped before its successor starts', () => {
  const site = new Site(8, { hasVolume: true })

  site.deploy({ ...GOOD, listensMs: 25_000 })

  expect(site.service?.updateStatus?.state).toBe('completed')
  expect(site).toMatchObject({ hasOverlapped: false, hasServedEarly: false })
  expect(site.outageMs).toBeGreaterThan(25_000)
})
