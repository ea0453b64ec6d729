/** Tests the commands for scheduled backups with the real API and handler, and who may use them. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { listBackupRows } from '../../api/dashboard/backup-rows.ts'
import { listBackupEvents } from '../../api/events/backup-events.ts'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { getCluster } from '../../manager/ca/ca.ts'
import { getBackupSchedule, toRestoredSchedule } from '../../manager/model/backup-schedule.ts'
import { findBackupProblems } from '../../manager/problems/backups.ts'
import { newFacts } from '../../manager/problems/facts.ts'
import { describeProblem } from '../../manager/problems/problem.ts'
import {
  type BackupRunResult,
  type BackupSchedule,
  type BackupScheduleChange,
  emptyBackupRunResult,
} from '../../proto/gen/backup-schedule.ts'
import { member } from '../../test/api-client.ts'
import { WALL_MS } from '../../test/backend.ts'
import { type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'

const PATH = '/tsswarm/v1/backup-schedule'
const TO = ['--to', '/backups', '--password-secret', 'key']
const SUCCESS = { snapshot: 'cccc3333', bytes: 3 << 20 }

let world: TokenWorld
let cli: CliSwarm
let folder: string

beforeEach(async () => {
  world = new TokenWorld()
  await world.succeed('POST /secrets/create', { Name: 'key', Data: btoa('a password') })
  cli = await CliSwarm.start(world.backend)
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-schedule-'))
})

afterEach(async () => {
  await cli.close()
  rmSync(folder, { recursive: true })
})

function schedule(...flags: readonly string[]): Promise<CliResult> {
  return cli.run('backup', 'update', ...flags)
}

function stored(): BackupSchedule {
  return getBackupSchedule(world.backend.store.view())
}

function write(body: BackupScheduleChange['body']): void {
  void world.backend.write({ kind: 'backupScheduleChange', backupScheduleChange: { body } })
}

/** Does what the leader's runner would do next. */
function advance(part: Partial<BackupRunResult>): void {
  const { id = '', nodeId } = stored().run ?? {}
  if (nodeId === '')
    write({ kind: 'begin', begin: { nodeId: 'node1', runnerId: 'r', followsChange: false } })
  else write({ kind: 'end', end: { id, result: { ...emptyBackupRunResult, ...part } } })
}

function backUpNow(result: Partial<BackupRunResult>): Promise<CliResult> {
  return runCli(cli.host, ['backup', 'run'], { onSleep: () => advance(result) })
}

function findings(wallMs = WALL_MS): readonly string[] {
  const found = findBackupProblems(newFacts(world.backend.store.view(), wallMs))
  return found.map((each) => `${each.severity}: ${describeProblem(each)}`)
}

describe('backup update', () => {
  test('is daily at first, changes only what is named, and can be turned off', async () => {
    await schedule(...TO, '--keep-daily', '7')

    expect((await schedule('--at', '04:30', '--keep-weekly', '4')).out.split('\n')).toEqual([
      'To:              /backups',
      'Password secret: key',
      'Interval:        24h0m0s',
      'At:              04:30 UTC',
      'Keep:            daily 7, weekly 4',
      "Last backup:     none yet: test the settings with 'tsswarm backup run'",
      'Next backup:     2023-11-14 22:13 UTC',
      '',
    ])
    expect((await schedule('--interval', '0')).out).toContain("only with 'tsswarm backup run'")
    expect((await schedule('--off')).out).toContain('The swarm has no scheduled backups')
    expect(findings()).toEqual([])
  })

  test('takes a time zone, a time limit and the time between checks', async () => {
    await schedule(...TO, '--timezone', 'Asia/Shanghai', '--timeout', '1m', '--check-interval', '0')
    await schedule('--at', '02:00')

    const limits = { timeoutMs: 60_000, checkEveryMs: 0 }
    expect(stored().settings).toMatchObject({ timezone: 'Asia/Shanghai', ...limits })
    await schedule('--interval', '0')
    expect(stored().settings).toMatchObject({ timezone: '', ...limits })
  })

  test.each([
    [['--interval', '1h'], '--interval needs a repository for backups: add --to'],
    [['--to', '/backups'], 'add --password-secret'],
    [['--to', 'ftp:x', '--password-secret', 'key'], 'must be /PATH'],
    [['--to', 's3:host/bucket', '--password-secret', 'key'], 'needs a secret with its credentials'],
    [['--to', '/backups', '--password-secret', 'nope'], 'secret nope does not exist'],
    [[...TO, '--interval', '5s'], 'must be at least 1m'],
    [[...TO, '--timezone', 'Mars/Olympus'], 'unknown time zone'],
    [[...TO, '--at', '02:00+08:00'], 'with its zone in --timezone'],
    [[...TO, '--off'], '--off cannot be combined with --to'],
  ])('%j is refused', async (flags, message) => {
    expect((await schedule(...flags)).err).toContain(message)
    expect(stored().settings).toBeUndefined()
  })

  test('cannot be resumed if there is none', async () => {
    expect((await cli.run('backup', 'resume')).err).toContain('no backups to resume')
  })

  test('holds on to its secret', async () => {
    await schedule(...TO)
    expect((await cli.run('secret', 'rm', 'key')).err).toContain('the backups of the swarm')

    await schedule('--off')
    expect((await cli.run('secret', 'rm', 'key')).code).toBe(0)
  })

  test('cancels a backup under way if the retention changes, but not for a new time', async () => {
    await schedule(...TO)
    await cli.run('backup', 'run', '--detach')
    advance({})

    expect((await schedule('--at', '01:00')).out).toContain('under way on alpha')
    expect((await cli.run('backup', 'run')).err).toContain('a backup of the swarm is under way')
    expect((await schedule('--keep-last', '9')).out).toContain('on alpha: it was cancelled')
  })

  test('of a restored swarm makes no backup until it is resumed, in a new series', async () => {
    await schedule(...TO)
    const { series } = stored()
    const backupSchedule = toRestoredSchedule(stored())
    const object = { ...getCluster(world.backend.store.view()), backupSchedule }
    world.backend.commit([{ kind: 'update', table: 'clusters', object }])

    expect((await cli.run('backup', 'run')).err).toContain('the backups are paused')
    expect((await schedule('--interval', '1h')).out).toContain('this swarm was restored')
    expect(stored().scheduledWallMs).toBe(0)
    expect(findings()).toEqual([expect.stringMatching(/^warning: .* paused/)])

    expect((await cli.run('backup', 'resume')).out).toContain(
      'Next backup:     2023-11-14 22:13 UTC',
    )
    expect(['', series]).not.toContain(stored().series)
  })

  test('shows the pause of a restored swarm in which only volumes have backups', async () => {
    const backupSchedule = toRestoredSchedule(stored(), true)
    const object = { ...getCluster(world.backend.store.view()), backupSchedule }
    world.backend.commit([{ kind: 'update', table: 'clusters', object }])

    expect((await cli.run('backup', 'status')).out).toContain('The backups of volumes are paused')
    expect((await cli.run('backup', 'resume')).out).not.toContain('paused')
  })
})

describe('backup run', () => {
  beforeEach(() => schedule(...TO))

  test('waits for the backup, which doctor and the dashboard then know', async () => {
    expect(findings()).toEqual(['warning: the swarm has no backup yet'])

    expect((await backUpNow(SUCCESS)).out.split('\n')).toEqual([
      'backup: waiting for the leader to begin',
      'backup: under way on alpha',
      'Backup cccc3333 (3MiB) by alpha is stored in /backups.',
      '',
    ])

    expect(findings()).toEqual([])
    expect(findings(WALL_MS + DAY_MS + HOUR_MS)).toEqual([
      'problem: the scheduled backup of the swarm is overdue',
    ])
    expect([...listBackupRows(world.backend.store.view()).values()]).toEqual([
      { Repository: '/backups', BackedUp: WALL_MS, IsRunning: false },
    ])
  })

  test.each([
    [{ error: 'no space' }, 'backup of the swarm failed on alpha: no space'],
    [{ ...SUCCESS, missingImages: 'web:1' }, 'lacks images that no registry has: web:1'],
  ])('fails for the result %j, which is a problem until the next one', async (result, message) => {
    expect(await backUpNow(result)).toMatchObject({
      code: 1,
      err: expect.stringContaining(message),
    })
    expect(findings()).toEqual([expect.stringMatching(`^problem: .*${message}`)])

    await backUpNow(SUCCESS)
    expect(findings()).toEqual([])
  })

  test('does not count for another destination', async () => {
    await backUpNow(SUCCESS)

    await schedule('--to', '/other')

    expect(findings()).toEqual(['warning: the swarm has no backup yet'])
  })

  test('causes one event for its start and one for its end', async () => {
    const events: string[] = []
    let before = getCluster(world.backend.store.view())
    world.backend.watch((_, view) => {
      for (const { action, attributes } of listBackupEvents(before, getCluster(view), (id) => id))
        events.push([action, attributes['backup'], attributes['error']].join(' ').trim())
      before = getCluster(view)
    })

    await backUpNow({ error: 'full' })
    await backUpNow(SUCCESS)
    await schedule('--at', '01:00')

    expect(events).toEqual([
      ...['backup: started', 'backup: failed  full'],
      ...['backup: started', 'backup: succeeded cccc3333'],
    ])
  })
})

describe('backup ls and fetch', () => {
  const other = { id: 'dddd4444', wallMs: WALL_MS, bytes: 0, swarmId: 'other' }
  const env = { TSSWARM_BACKUP_PASSWORD: 'typed' }
  const fetch = (...flags: readonly string[]): Promise<CliResult> =>
    runCli(cli.host, ['backup', 'fetch', join(folder, 'file'), ...flags], { env })
  const readFetched = (): string => readFileSync(join(folder, 'file'), 'utf8')

  test("use the schedule's password, and leave out the backups of other swarms", async () => {
    const { storedBackups } = world.backend
    storedBackups.backups = [...storedBackups.backups, other]
    await schedule(...TO)

    expect((await cli.run('backup', 'ls', '-q')).out).toBe('aaaa1111\nbbbb2222\n')
    expect((await fetch()).out).toContain('Saved backup bbbb2222 of 2023-11-14 19:26 UTC in ')

    expect(readFetched()).toBe('file bbbb2222')
    expect(new TextDecoder().decode(storedBackups.asked[0]?.password)).toBe('a password')
  })

  test('need no swarm with --from, and do not guess between swarms', async () => {
    const { storedBackups } = world.backend
    await world.backend.leave({ force: true })
    expect((await fetch()).err).toContain('knows no repository: name one with --from')
    await fetch('--from', '/backups')
    expect(readFetched()).toBe('file bbbb2222')
    expect(new TextDecoder().decode(storedBackups.asked[0]?.password)).toBe('typed')

    storedBackups.backups = [...storedBackups.backups, other]
    expect((await fetch('--from', '/backups')).err).toContain('backups of several swarms')
    await fetch('--from', '/backups', '--backup', 'aa')
    expect(readFetched()).toBe('file aaaa1111')
  })

  test('a fetch that breaks off leaves the former file', async () => {
    writeFileSync(join(folder, 'file'), 'former')
    world.backend.storedBackups.isBreaking = true

    expect((await fetch('--from', '/backups')).err).toContain('no file was written')

    expect([readdirSync(folder), readFetched()]).toEqual([['file'], 'former'])
  })

  test.each([
    [[], 'the swarm has no repository for backups: name one with --from'],
    [['--from', '/none'], 'alpha: there is no repository at /none'],
    [['--from', '/backups', '--backup', 'ff'], 'has no backup ff'],
    [['--from', 's3:host/bucket'], 'S3 needs credentials: add --credentials-file'],
    [['--from', '/backups', '--credentials-file', import.meta.filename], 'takes no credentials'],
    [['--from', 's3:host/bucket', '--credentials-file', '/none'], '/none cannot be read'],
    [['--credentials-file', '/none'], '--credentials-file needs --from'],
  ])('fetch %j is refused', async (flags, message) => {
    expect((await fetch(...flags)).err).toContain(message)
    expect(readdirSync(folder)).toEqual([])
  })
})

describe('a caller who is no administrator', () => {
  beforeEach(() => schedule(...TO))

  test('may see the schedule only without a scope, and may not use it', async () => {
    const operator = await world.asNew({ Role: 'operator' })
    const scoped = await world.asNew({ Role: 'operator', Stacks: ['shop'] })
    const posts = [
      PATH,
      `${PATH}/run`,
      '/tsswarm/v1/stored-backups/list',
      '/tsswarm/v1/stored-backups/fetch',
    ]

    expect((await operator(`GET ${PATH}`)).status).toBe(200)
    expect((await scoped(`GET ${PATH}`)).status).toBe(403)
    for (const operation of [`DELETE ${PATH}`, ...posts.map((path) => `POST ${path}`)])
      expect([operation, (await operator(operation)).status]).toEqual([operation, 403])
  })

  test('may neither replace the password nor give it to a service', async () => {
    const operator = await world.asNew({ Role: 'operator' })
    const SecretID = member(await world.succeed('GET /secrets/key'), 'ID')
    const Secrets = [{ SecretID, SecretName: 'key', File: { Name: 'key', UID: '0', GID: '0' } }]

    const replies = [
      await world.update(operator, '/secrets/key', { Name: 'key', Data: btoa('known') }),
      await operator('POST /services/create', specOf('shop', 'web', { Secrets })),
    ]

    for (const { text } of replies) expect(text).toContain('protects the backups of the swarm')
  })
})
