/**
 * Tests `machine add --production` and `machine restore` on one host. Its daemon is the real API on a
 * TestBackend, and its login answers the scripts without running them.
 */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { getCluster } from '../../manager/ca/ca.ts'
import { getBackupSchedule, toRestoredSchedule } from '../../manager/model/backup-schedule.ts'
import { toRestoredDestination } from '../../manager/model/notify/destinations.ts'
import { getProduction } from '../../manager/model/production.ts'
import { emptyProductionUpdate } from '../../proto/gen/production.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import { formatRecoveryFile } from '../../rules/data/recovery-file.ts'
import { type TestBackend, WALL_MS } from '../../test/backend.ts'
import { node } from '../../test/build.ts'
import { type CliOptions, type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { advanceBackup } from '../../test/stored-backups.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'
import { readRecoveryFile } from '../backup/recovery-file.ts'
import type { World } from '../command.ts'
import { findContext, readContexts, saveContext } from '../context/store.ts'
import { Login } from './login.ts'
import { Progress } from './progress.ts'
import {
  listMissingCopies,
  listMissingVolumes,
  newServiceWatch,
  SERVICE_PATIENCE_MS,
  waitFor,
} from './restore-wait.ts'

const FACTS = `seconds=${WALL_MS / 1_000}
system=Linux
processor=x86_64
kernel=6.1.0
hostname=alpha
libc=glibc 2.36
systemd=yes`
const RECOVERY = {
  swarmId: 'cluster1',
  context: 'shop',
  repository: '/backups',
  password: 'password',
  credentials: '',
}
const OLD = { name: 'old', nodeId: 'old1', address: 'ssh://root@old' }
const NEW = { name: 'alpha', nodeId: 'node1', address: 'ssh://new' }
const KEYS = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'key' }

let world: TokenWorld
let backend: TestBackend
let cli: CliSwarm
let home: string
let env: Readonly<Record<string, string>>
let scripts: string[]
/** The script after which the connection is lost. */
let breaksAt: string

beforeEach(async () => {
  world = new TokenWorld()
  backend = world.backend
  cli = await CliSwarm.start(backend)
  home = mkdtempSync(join(tmpdir(), 'tsswarm-restore-'))
  // There is no `ssh` in this PATH.
  env = { HOME: home, PATH: home, ...KEYS }
  scripts = []
  breaksAt = ''
  writeFileSync(join(home, 'release'), gzipSync('tsswarm-1.0.0-linux-x64/LICENSE'))
  writeFileSync(join(home, 'file'), formatRecoveryFile(RECOVERY))
  const user = { name: 'root', isRoot: true, serverIp: '10.0.0.1' }
  const nothing = async () => undefined
  const login = { name: 'new', user, run: answer, findCalledIp: nothing, close: nothing }
  vi.spyOn(Login, 'open').mockImplementation(
    async (address) => ({ ...login, address }) as unknown as Login,
  )
})

afterEach(async () => {
  vi.restoreAllMocks()
  await cli.close()
  rmSync(home, { recursive: true })
})

async function answer(what: string, _script: string, input: unknown): Promise<string> {
  scripts.push(what)
  if (what === breaksAt) throw new Error('the SSH connection is lost')
  if (what === 'the check') return `${FACTS}\ninfo=${(await send({ path: '/info' })).body}`
  return /^[A-Z]+ \//.test(what) ? JSON.stringify(await send(JSON.parse(String(input)))) : ''
}

function send({ body, more, ...call }: { path: string; body?: string; more?: object }) {
  const socketPath = cli.host.replace('unix://', '')
  const headers = { 'Content-Type': 'application/json', ...more }
  return new Promise<{ status: unknown; body: string }>((resolve) => {
    request({ ...call, socketPath, headers, agent: false }, async (reply) =>
      resolve({ status: reply.statusCode, body: await text(reply) }),
    ).end(body)
  })
}

function run(line: string, options: CliOptions = {}): Promise<CliResult> {
  const args = `machine ${line} --allow-unsigned --archive ~/release`
    .replaceAll('~', home)
    .split(' ')
  return runCli('', args, { ...options, env, onSleep: () => advanceBackup(backend) })
}

function beOutside(): void {
  backend.node = { ...backend.node, state: 'inactive', isManager: false, nodeId: '' }
}

function beInside(): void {
  backend.node = { ...backend.node, state: 'active', isManager: true, nodeId: 'node1' }
}

/** The host is in no swarm, and gets one with the defaults of a new swarm. */
async function beNew(): Promise<void> {
  await world.succeed('POST /tsswarm/v1/production', {})
  beOutside()
  backend.init = async () => {
    beInside()
    return 'node1'
  }
}

const view = () => backend.store.view()

describe('machine add', () => {
  const ADD = 'add new --context shop --backup-to s3:s3.test/shop'

  test('a wrong key leaves no swarm, and a second run ends with the file and a backup', async () => {
    await beNew()
    env = { ...env, AWS_ACCESS_KEY_ID: 'wrong' }

    const refused = await run(`${ADD} --recovery-file ~/new`)
    expect([refused.code, refused.err]).toEqual([1, expect.stringContaining('refused the S3 keys')])
    expect([backend.node.state, existsSync(join(home, 'new'))]).toEqual(['inactive', false])
    env = { ...env, ...KEYS }
    const { code, err } = await run(`${ADD} --recovery-file ~/new`)

    expect([code, err]).toEqual([0, expect.stringContaining('WARNING: with fewer than three')])
    expect(readRecoveryFile(join(home, 'new'))).toMatchObject({ context: 'shop' })
    expect(getBackupSchedule(view()).succeeded).toBeDefined()
    expect((await run(`${ADD} --recovery-file ~/new`)).code).toBe(0)
  })

  test.each<[string, CliOptions, string]>([
    ['', {}, ''],
    ['', { answer: '\n' }, ''],
    ['', { answer: 's3://bucket\n/backups\n' }, '/backups'],
    [' --production=false', { answer: '/backups\n' }, '/backups'],
    [' --production=false', {}, ''],
  ])('a new swarm%s with %j has its backups in "%s"', async (flag, options, backupTo) => {
    await beNew()

    const { code, err } = await run(`add new --context shop${flag}`, options)

    expect(code, err).toBe(0)
    expect(getProduction(view())).toMatchObject({ isOn: flag === '', backupTo })
    expect(err.includes("run 'tsswarm swarm update --backup-to")).toBe(backupTo === '')
  })

  test.each([
    [`${ADD} --recovery-file ~/file`, 'that of another swarm'],
    ['add new --context shop --production --credentials-file ~/file', 'needs --backup-to'],
    ['restore ~/release new', 'save the file as UTF-8'],
  ])('%s is refused before the installation', async (line, message) => {
    beOutside()

    expect((await run(line)).err).toContain(message)
    expect(scripts).not.toContain('the installer')
  })

  test('a swarm with services is left to swarm update, which asks', async () => {
    await world.deploy()

    expect((await run(ADD)).err).toContain("flags to 'tsswarm swarm update'")
    expect(getProduction(view()).backupTo).toBe('')
  })
})

describe('machine restore', () => {
  beforeEach(async () => {
    const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/backups' }
    await backend.write({ kind: 'productionUpdate', productionUpdate })
    await world.succeed('POST /tsswarm/v1/destinations', { Name: 'ops', URL: 'https://a.test/b' })
    saveContext(env, { name: 'shop', addresses: [OLD.address], machines: [OLD] })
    beOutside()
    backend.backups.restore = async () => {
      const backupSchedule = toRestoredSchedule(getBackupSchedule(view()))
      const lost = node({
        id: 'old1',
        description: { hostname: 'alpha' },
        spec: { annotations: { labels: new Map([['disk', 'ssd']]) } },
        status: { state: 'down' },
      })
      backend.commit([
        { kind: 'update', table: 'clusters', object: { ...getCluster(view()), backupSchedule } },
        { kind: 'create', table: 'nodes', object: lost },
        ...[...view().destinations.list()].map(toRestoredDestination),
      ])
      beInside()
      return 'node1'
    }
  })

  test('refuses a copy of the file from before a change of the destination', async () => {
    const folder = join(home, '.local/share/tsswarm/recovery')
    mkdirSync(folder, { recursive: true })
    const newer = formatRecoveryFile({ ...RECOVERY, repository: '/newer' })
    writeFileSync(join(folder, 'shop-cluster1.txt'), newer)

    expect((await run('restore ~/file new')).err).toContain('has the repository /newer')
    expect(scripts).toEqual([])
  })

  test('replaces the lost nodes and the context, and resumes, also after an interruption', async () => {
    breaksAt = 'GET /tsswarm/v1/volumes'
    expect((await run('restore ~/file new')).err).toContain('connection is lost')
    expect(getBackupSchedule(view()).isPaused).toBe(true)
    breaksAt = ''

    const { code, err } = await run('restore ~/file new')

    expect([code, err]).toEqual([0, expect.stringContaining('point your DNS records to 10.0.0.1')])
    expect(err).toContain('resumed the notifications to ops')
    expect(scripts.filter((each) => each.endsWith('stored-backups/restore'))).toHaveLength(1)
    expect(view().nodes.get('old1')).toBeUndefined()
    expect(view().nodes.get('node1')?.spec?.annotations?.labels.get('disk')).toBe('ssd')
    expect(getBackupSchedule(view())).toMatchObject({ isPaused: false, succeeded: {} })
    expect(readContexts(env)).toEqual({
      current: 'shop',
      contexts: [{ name: 'shop', addresses: [NEW.address], machines: [NEW] }],
    })
    expect((await run('restore ~/file new')).err).toContain('needs no restore')
  })

  test('beside the old swarm it is only a drill, and cannot become more', async () => {
    backend.backups.isAnswering = async () => true

    expect((await run('restore ~/file new')).err).toContain('still answers on alpha')
    expect((await run('restore ~/file new --drill --context shop')).err).toContain('the original')
    expect(backend.node.state).toBe('inactive')
    const drill = await run('restore ~/file new --drill')
    expect([drill.code, drill.err]).toEqual([0, expect.not.stringContaining('resumed')])
    expect((await run('restore ~/file new')).err).toContain('still answers on alpha')

    expect(getBackupSchedule(view()).isPaused).toBe(true)
    expect(readContexts(env).current).toBe('default')
    expect(findContext(env, 'shop')?.machines).toEqual([OLD])
    expect(findContext(env, 'shop-drill')?.machines).toEqual([NEW])
  })

  test('an old manager that only this computer reaches stops it before the installation', async () => {
    const info = JSON.stringify({ Name: 'old', Swarm: { Cluster: { ID: 'cluster1' } } })
    writeFileSync(join(home, 'ssh'), `#!/bin/sh\necho '${info}'`, { mode: 0o755 })

    expect((await run('restore ~/file new')).err).toContain('still answers on old')
    expect(scripts).not.toContain('the installer')
  })

  test.each([
    [{ repository: '/other' }, 'there is no repository at /other'],
    [{ swarmId: 'cluster2' }, 'has no backup of the swarm'],
    [{ context: 'blog' }, 'the context "blog" has no node of this swarm'],
  ])('a file with %j creates no swarm', async (change, message) => {
    writeFileSync(join(home, 'file'), formatRecoveryFile({ ...RECOVERY, ...change }))
    saveContext(env, { name: 'blog', addresses: ['ssh://blog'], machines: [] })

    expect((await run('restore ~/file new')).err).toContain(message)
    expect(backend.node.state).toBe('inactive')
  })

  test('a volume that does not come back fails the command, but the backups resume', async () => {
    const mounts = [{ Type: 'volume', Source: 'data', Target: '/data' }]
    beInside()
    await world.succeed('POST /services/create', specOf('shop', 'db', { Mounts: mounts }))
    const [volume] = view().volumes.list()
    const object = { ...defined(volume, 'the service has a volume'), nodeId: 'old1' }
    backend.commit([{ kind: 'update', table: 'volumes', object }])
    beOutside()

    const { code, err } = await run('restore ~/file new')

    expect([code, err]).toEqual([1, expect.stringContaining('volume data did not come back')])
    expect(getBackupSchedule(view()).isPaused).toBe(false)
  })

  test('a service that does not come back fails the command', async () => {
    beInside()
    const Placement = { Constraints: ['node.hostname==lost'] }
    await world.succeed('POST /services/create', specOf('shop', 'web', {}, { Placement }))
    beOutside()

    const { code, err } = await run('restore ~/file new')

    expect([code, err]).toEqual([1, expect.stringContaining('service shop_web is not back')])
    expect(getBackupSchedule(view()).isPaused).toBe(false)
  })

  test('a preview without its volume is named, and fails nothing', async () => {
    const Mounts = [{ Type: 'volume', Source: 'pr_data', Target: '/data' }]
    const Services = [{ Spec: specOf('pr', 'db', { Mounts }) }, { Spec: specOf('pr', 'web') }]
    beInside()
    await world.succeed('POST /tsswarm/v1/stacks/pr', { Services, ExpiresSeconds: 3_600 })
    const [volume] = view().volumes.list()
    const object = { ...defined(volume, 'the service has a volume'), nodeId: 'old1' }
    backend.commit([{ kind: 'update', table: 'volumes', object }])
    beOutside()

    const { code, out, err } = await run('restore ~/file new')

    expect([code, out + err]).toEqual([0, expect.stringContaining('preview pr is held')])
    expect(out + err).not.toContain('pr_web')
  })
})

describe('the wait after a restore', () => {
  const volume = (Name: string, more: object) =>
    ({
      Name,
      State: 'ready',
      Users: [{ ServiceID: Name }],
      Settings: {},
      Standbys: [],
      Failures: [],
      Problems: [],
      ...more,
    }) as unknown as VolumeStatus
  const mirrored = (State: string) => ({
    Settings: { Mirrors: 1 },
    Standbys: [{ Mirror: { State } }],
  })
  const volumes = [
    volume('plain', {}),
    volume('unused', { State: 'home-removed', Users: [] }),
    volume('lost', { State: 'home-removed', Settings: { Mirrors: 1 } }),
    volume('coming', { State: 'restoring', Operation: { Kind: 'restore', To: { Node: 'a' } } }),
    volume('safe', mirrored('in-sync')),
    volume('copying', mirrored('catching-up')),
    volume('single', { Settings: { Standbys: 1 } }),
  ]

  test('is for used volumes, their copies, and the services that can start', () => {
    const service = (ID: string, RunningTasks: number, Mode = {}) => ({
      ID,
      Spec: { Name: ID, Mode },
      ServiceStatus: { RunningTasks, DesiredTasks: 2 },
    })
    const services = [service('up', 2), service('slow', 1), service('lost', 0)]
    const job = service('job', 0, { ReplicatedJob: {} })

    expect(listMissingVolumes(volumes)).toMatchObject([
      { name: 'lost', isMoving: false },
      { name: 'coming', isMoving: true },
    ])
    expect(listMissingCopies(volumes)).toMatchObject([
      { name: 'copying', isMoving: true },
      { name: 'single', isMoving: false },
    ])
    let nowMs = 0
    const watch = newServiceWatch({ nowMs: () => nowMs }, [])
    expect(watch([...services, job], volumes)).toMatchObject([{ name: 'up' }, { name: 'slow' }])
    nowMs = 30_000
    expect(watch([...services, job], volumes)).toMatchObject([{ name: 'slow' }])
  })

  test.each([
    ['runs', [], () => true, 30_000, []],
    ['has a route', ['web'], () => true, 90_000, []],
    ['crashes once', [], (ms: number) => ms !== 10_000, 40_000, []],
    ['keeps crashing', [], (ms: number) => ms % 20_000 !== 10_000, 190_000, ['web']],
  ])('watches a service that %s', async (_, routedIds, runs, endMs, names) => {
    let nowMs = 0
    const sleep = async (ms: number): Promise<void> => {
      nowMs += ms
    }
    const clock = { nowMs: () => nowMs, sleep } as unknown as World
    const session = { world: clock, progress: new Progress(clock, { has: () => true }) }
    const watch = newServiceWatch(clock, routedIds)
    const look = async () => {
      const ServiceStatus = { RunningTasks: Number(runs(nowMs)), DesiredTasks: 1 }
      return watch([{ ID: 'web', Spec: { Name: 'web' }, ServiceStatus }], [])
    }

    const left = await waitFor(session, { what: 'it', look, patienceMs: SERVICE_PATIENCE_MS })

    expect([nowMs, left.map(({ name }) => name)]).toEqual([endMs, names])
  })

  test('lasts while data moves, and ends for a service that keeps crashing', async () => {
    let nowMs = 0
    const sleep = async (ms: number): Promise<void> => {
      nowMs += ms
    }
    const clock = { nowMs: () => nowMs, sleep } as unknown as World
    const session = { world: clock, progress: new Progress(clock, { has: () => true }) }
    const look = async () => [{ name: 'a', text: `${nowMs % 4_000}`, isMoving: nowMs < 600_000 }]

    expect(await waitFor(session, { what: 'it', look })).toHaveLength(1)
    expect(nowMs).toBe(658_000)
  })
})
