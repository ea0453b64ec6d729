/**
 * Simulates days of the swarm's scheduled backups: the real `BackupRunner` of three managers and the
 * real handler. Leaders change without knowing it, views lag, daemons restart, writes get lost or
 * arrive late, and backups fail.
 */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import { newSeededRandom, type SeededRandom } from '../../lib/random.ts'
import { BackupRunner } from '../../manager/backups/runner.ts'
import { handleWrite } from '../../manager/handlers.ts'
import { getBackupSchedule, isScheduleOverdue } from '../../manager/model/backup-schedule.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { newEntry } from '../../manager/store/entry.ts'
import type { View } from '../../manager/store/view.ts'
import {
  type BackupSchedule,
  type BackupScheduleChange,
  emptyBackupRunResult,
} from '../../proto/gen/backup-schedule.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import { cluster, secret, storeWith } from '../build.ts'
import { backupTo } from '../volume-swarm.ts'

const STEP_MS = 20 * SECOND_MS
const SEEDS = Array.from({ length: 20 }, (_, seed) => seed)
const destination = { repository: '/backups', passwordSecret: 'key', credentialsSecret: '' }

type Manager = {
  readonly id: string
  runner: BackupRunner
  view: View
  isLeading: boolean
  job: { readonly runId: string; readonly endMs: number } | undefined
}

class ScheduleWorld {
  wallMs = 20_000 * DAY_MS
  faultPercent = 0
  isFailing = false
  /** The times at which a manager began a backup, by the run's id. */
  readonly starts = new Map<string, number>()
  readonly #makers = new Map<string, BackupRunner>()
  readonly #stored = new Set<string>()
  readonly #store = storeWith({
    clusters: [cluster({ clusterVersion: CLUSTER_VERSION })],
    secrets: [secret({ spec: { annotations: { name: 'key' } } })],
  })
  readonly #random: SeededRandom
  readonly #managers: readonly Manager[]
  #inFlight: BackupScheduleChange[] = []
  #leader = 0
  #runners = 0

  constructor(seed: number, everyMs: number, atMs = 0) {
    this.#random = newSeededRandom(seed)
    const view = this.#store.view()
    const settings = backupTo({ destination, everyMs, atMs })
    const version = [...view.clusters.list()][0]?.meta?.version ?? 0
    this.#write({ body: { kind: 'update', update: { settings, version, resume: false } } })
    this.#managers = ['m0', 'm1', 'm2'].map((id) => ({
      id,
      runner: this.#newRunner(id),
      view,
      isLeading: false,
      job: undefined,
    }))
  }

  get schedule(): BackupSchedule {
    return getBackupSchedule(this.#store.view())
  }

  elect(): void {
    this.#leader = (this.#leader + 1) % this.#managers.length
  }

  run(ms: number): void {
    for (const endMs = this.wallMs + ms; this.wallMs < endMs; this.wallMs += STEP_MS) {
      if (this.#isFaulty(10)) this.elect()
      if (this.#isFaulty(20))
        this.#write({ body: { kind: 'request', request: { startAgain: false } } })
      for (const manager of this.#managers) this.#step(manager)
      const late: BackupScheduleChange[] = []
      for (const change of this.#inFlight)
        if (this.#isFaulty(0.3)) late.push(change)
        else if (!this.#isFaulty()) this.#write(change)
      this.#inFlight = late
      const { succeeded } = this.schedule
      if (succeeded !== undefined && !this.#stored.has(succeeded.id))
        throw new Error(`run ${succeeded.id} counts as a backup, but none was stored`)
    }
  }

  #step(manager: Manager): void {
    if (this.#isFaulty(20)) {
      manager.runner = this.#newRunner(manager.id)
      manager.job = undefined
    }
    if (!this.#isFaulty(0.3)) {
      manager.view = this.#store.view()
      manager.isLeading = manager === this.#managers[this.#leader]
    }
    const { runner, job } = manager
    if (job !== undefined && job.endMs <= this.wallMs) {
      const error = this.isFailing || this.#isFaulty() ? 'no space' : ''
      if (error === '') this.#stored.add(job.runId)
      runner.ended(job.runId, { ...emptyBackupRunResult, error })
      manager.job = undefined
    }
    const effect = runner.tick(manager.view, manager.isLeading, this.wallMs)
    if (effect?.kind === 'write') this.#inFlight.push(effect.change)
    if (effect?.kind === 'abort') manager.job = undefined
    if (effect?.kind === 'start') {
      const { runId } = effect.order
      if (manager.job !== undefined) throw new Error(`${manager.id} makes two backups at once`)
      if ((this.#makers.get(runId) ?? runner) !== runner)
        throw new Error(`two daemons have made run ${runId}`)
      this.#makers.set(runId, runner)
      this.starts.set(runId, this.wallMs)
      manager.job = { runId, endMs: this.wallMs + (2 + this.#random.integer(4)) * STEP_MS }
    }
    if (manager.job !== undefined && !manager.isLeading)
      throw new Error(`${manager.id} goes on with a backup although it does not lead`)
  }

  #newRunner(nodeId: string): BackupRunner {
    return new BackupRunner(nodeId, `runner${++this.#runners}`)
  }

  /** The fault is `rarity` times rarer than the others. */
  #isFaulty(rarity = 1): boolean {
    return this.#random.integer(Math.round(100 * rarity)) < this.faultPercent
  }

  #write(backupScheduleChange: BackupScheduleChange): void {
    const { wallMs } = this
    const view = this.#store.view()
    const context = { now: 1_000, wallMs, random: this.#random, caller: emptyCaller, managers: [] }
    const body = { kind: 'backupScheduleChange', backupScheduleChange } as const
    try {
      const { changes } = handleWrite(view, { caller: emptyCaller, body }, context)
      this.#store.apply(view.index + 1, newEntry(changes, { timeMs: 1_000, wallMs }))
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
    }
  }
}

function listStartMinutes(world: ScheduleWorld, fromMs: number): readonly number[] {
  return [...world.starts.values()].map((ms) => Math.floor((ms - fromMs) / MINUTE_MS))
}

test.each(SEEDS)('seed %i: backups go on through faults, and are on time after them', (seed) => {
  const world = new ScheduleWorld(seed, HOUR_MS)
  world.faultPercent = 15
  world.run(DAY_MS)
  expect(world.wallMs - (world.schedule.succeeded?.startedWallMs ?? 0)).toBeLessThan(3 * HOUR_MS)

  world.faultPercent = 0
  world.run(HOUR_MS / 2)
  world.starts.clear()
  const calmMs = world.wallMs
  world.run(3 * HOUR_MS)

  expect(listStartMinutes(world, calmMs)).toEqual([30, 90, 150])
  expect(world.schedule).toMatchObject({ run: undefined, failed: undefined })
})

test('one backup makes up for all that were missed while the managers were down', () => {
  const world = new ScheduleWorld(1, DAY_MS, 3 * HOUR_MS)
  world.wallMs += 5 * DAY_MS
  const upMs = world.wallMs
  expect(isScheduleOverdue(world.schedule, upMs)).toBe(true)

  world.run(DAY_MS)

  expect(listStartMinutes(world, upMs)).toEqual([0, 180])
})

test('a failed backup is repeated with growing pauses, and is overdue after an hour', () => {
  const world = new ScheduleWorld(1, DAY_MS, HOUR_MS)
  world.run(HOUR_MS / 2)
  world.starts.clear()
  world.isFailing = true
  world.run(HOUR_MS / 2 + 59 * MINUTE_MS)
  expect(world.starts.size).toBe(3)
  expect(isScheduleOverdue(world.schedule, world.wallMs)).toBe(false)
  expect(isScheduleOverdue(world.schedule, world.wallMs + 2 * MINUTE_MS)).toBe(true)

  world.isFailing = false
  world.run(HOUR_MS)

  expect(world.schedule.failed).toBeUndefined()
  expect(isScheduleOverdue(world.schedule, world.wallMs)).toBe(false)
})

test('the next leader repeats an interrupted backup within a minute', () => {
  const world = new ScheduleWorld(1, DAY_MS, HOUR_MS)
  const dueMs = world.wallMs + HOUR_MS
  world.run(HOUR_MS + 2 * STEP_MS)

  world.elect()
  world.run(STEP_MS)
  expect(world.schedule.failed?.result?.error).toContain('the leader changed')
  world.run(HOUR_MS)

  expect(listStartMinutes(world, dueMs)).toEqual([-60, 0, 1])
  expect(world.schedule.succeeded?.nodeId).toBe('m1')
})
