/** Tests the first backup, the checks and the time limit of the swarm's own schedule. */

import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { type BackupScheduleChange, emptyBackupRunResult } from '../../proto/gen/backup-schedule.ts'
import { type BackupFacts, emptyBackupFacts } from '../../proto/gen/backups.ts'
import { emptyProductionUpdate } from '../../proto/gen/production.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import { emptyEnvEdit } from '../../proto/gen/stack-settings.ts'
import type { VolumeOrder, VolumeReport } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo } from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { findNextBackupWallMs, getBackupSchedule } from '../model/backup-schedule.ts'
import { judgeServices } from '../model/survival/survival.ts'
import { getFingerprint } from './changes.ts'
import { BackupRunner, type RunnerEffect } from './runner.ts'

class Swarm extends ListingSwarm {
  runner = new BackupRunner('n1', 'r')
  facts: Partial<BackupFacts> = {}

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const facts = order.access && { ...emptyBackupFacts, ...this.facts }
    super.finish(nodeId, order, { facts, ...said })
  }

  changeSchedule(body: BackupScheduleChange['body']): void {
    this.send({ kind: 'backupScheduleChange', backupScheduleChange: { body } })
  }

  setSchedule(part: Partial<BackupSettings> = {}): void {
    const version = getCluster(this.view).meta?.version ?? 0
    const settings = backupTo({ everyMs: DAY_MS, ...part })
    this.changeSchedule({ kind: 'update', update: { settings, version, resume: false } })
  }

  /** Carries out the runner's writes, and returns its next other effect. */
  tickRunner(): RunnerEffect | undefined {
    const effect = this.runner.tick(this.view, true, this.wallMs)
    if (effect?.kind !== 'write') return effect
    this.changeSchedule(effect.change.body)
    return this.tickRunner()
  }

  backUpIfDue(): string {
    const effect = this.tickRunner()
    if (effect?.kind !== 'start') return 'none'
    const { runId, checks, access } = effect.order
    this.runner.ended(runId, { ...emptyBackupRunResult, isChecked: checks })
    this.tickRunner()
    return `${access.repository}${checks ? ' checked' : ''}`
  }
}

test('each destination gets a backup at once, and a check then and each week', () => {
  const swarm = new Swarm()
  swarm.setSchedule()
  const made = [0, 0, 1, 6].map((days) => {
    swarm.pass(days * DAY_MS)
    return swarm.backUpIfDue()
  })

  const destination = { repository: '/other', passwordSecret: 'pw', credentialsSecret: '' }
  swarm.setSchedule({ destination })

  expect(made).toEqual(['/backups checked', 'none', '/backups', '/backups checked'])
  expect(swarm.backUpIfDue()).toBe('/other checked')
})

test('with an address, a backup follows each change once the swarm is quiet, also without production settings', () => {
  const swarm = new Swarm()
  const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/b' }
  const countIn = (seconds: number): number =>
    Array.from({ length: seconds / 5 }).filter(() => {
      swarm.pass(5_000)
      return swarm.backUpIfDue() !== 'none'
    }).length
  swarm.send({ kind: 'productionUpdate', productionUpdate })
  const made = [countIn(120)]

  swarm.held.add('backup')
  swarm.create('db')
  made.push(countIn(120))
  swarm.release()
  made.push(countIn(120))
  swarm.exit('db')
  made.push(countIn(120))
  swarm.send({ kind: 'productionUpdate', productionUpdate: emptyProductionUpdate })
  swarm.create('web', { mounts: [] })

  expect([...made, countIn(120)]).toEqual([1, 0, 1, 0, 1])
})

test("one backup follows a volume's first data, if the volume was empty at its first backup", () => {
  const swarm = new Swarm()
  const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/b' }
  const countIn = (minutes: number): number =>
    Array.from({ length: minutes * 4 }).filter(() => {
      swarm.pass(MINUTE_MS / 4)
      return swarm.backUpIfDue() !== 'none'
    }).length
  swarm.send({ kind: 'productionUpdate', productionUpdate })
  swarm.facts = { isEmpty: true }
  swarm.create('db')
  countIn(5)
  swarm.facts = { count: 1 }

  const made = countIn(25)

  const sight = { wallMs: swarm.wallMs, isScoped: false, seesSwarmBackups: true }
  const { Services } = judgeServices(swarm.view, [swarm.service('db')], sight)
  expect([made, Services[0]?.Backups]).toEqual([1, expect.stringMatching(/ back, hourly$/)])
})

test.each<[string, (swarm: Swarm) => unknown]>([
  [
    'a stored variable',
    (swarm) => {
      const env = { ...emptyEnvEdit, file: '.env', values: new Map([['A', '1']]) }
      const stackSettingsChange = { stack: 'shop', body: { kind: 'env', env } } as const
      swarm.send({ kind: 'stackSettingsChange', stackSettingsChange })
    },
  ],
  ['a setting of a node', (swarm) => swarm.setAvailability('n2', 'pause')],
  ['a setting of a volume', (swarm) => swarm.set({ backup: backupTo() })],
])('%s is a change that the next backup must have', (_, change) => {
  const swarm = new Swarm()
  swarm.create('db')
  const before = getFingerprint(swarm.view)

  change(swarm)

  expect(getFingerprint(swarm.view)).not.toBe(before)
})

test('the first backup gives way to a request, and a backup that hangs fails', () => {
  const swarm = new Swarm()
  swarm.setSchedule({ timeoutMs: HOUR_MS })
  swarm.tickRunner()

  swarm.changeSchedule({ kind: 'request', request: { startAgain: false } })
  expect([swarm.tickRunner()?.kind, swarm.tickRunner()?.kind]).toEqual(['abort', 'start'])
  swarm.pass(HOUR_MS)

  expect(swarm.tickRunner()).toEqual({ kind: 'abort' })
  expect(getBackupSchedule(swarm.view).failed?.result?.error).toContain('did not end within 1h')
})

test('after a failed backup of a change, the next one begins at the time that is shown', () => {
  const swarm = new Swarm()
  const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/b' }
  const untilStart = (): string => {
    for (;;) {
      swarm.pass(5_000)
      const effect = swarm.tickRunner()
      if (effect?.kind === 'start') return effect.order.runId
    }
  }
  const end = (runId: string, error: string): void => {
    swarm.runner.ended(runId, { ...emptyBackupRunResult, error })
    swarm.tickRunner()
  }
  swarm.send({ kind: 'productionUpdate', productionUpdate })
  end(untilStart(), '')
  swarm.create('web', { mounts: [] })
  end(untilStart(), 'no answer')
  const shownMs = findNextBackupWallMs(swarm.view) ?? 0

  untilStart()

  expect(Math.abs(swarm.wallMs - shownMs)).toBeLessThanOrEqual(15_000)
})

test.each([
  ['the first backup', false],
  ['the backup of a change', true],
])('%s is soon repeated after each change of the leader, with growing pauses', (_, isChange) => {
  const swarm = new Swarm()
  const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/b' }
  swarm.send({ kind: 'productionUpdate', productionUpdate })
  if (isChange) {
    swarm.backUpIfDue()
    swarm.create('web', { mounts: [] })
  }
  const countSecondsToStart = (): number => {
    let seconds = 0
    for (; swarm.tickRunner()?.kind !== 'start'; seconds += 10) swarm.pass(10_000)
    return seconds
  }
  countSecondsToStart()

  const pauses = [1, 2, 3].map((term) => {
    swarm.pass(1_000)
    swarm.runner = new BackupRunner('n2', `r${term}`)
    swarm.tickRunner()
    return [((findNextBackupWallMs(swarm.view) ?? 0) - swarm.wallMs) / 1_000, countSecondsToStart()]
  })

  expect(pauses).toEqual([10, 20, 40].map((seconds) => [seconds, seconds]))
})
