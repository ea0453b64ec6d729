/** Tests the flags of `swarm update` and `init` for mirrors and backups, with the real API. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { getBackupSchedule } from '../../manager/model/backup-schedule.ts'
import { getProduction } from '../../manager/model/production.ts'
import { emptyVolumeSupport } from '../../proto/gen/objects.ts'
import { node } from '../../test/build.ts'
import { type CliOptions, type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { advanceBackup } from '../../test/stored-backups.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { readRecoveryFile } from './recovery-file.ts'

const ON = 'swarm update --production --backup-to s3:s3.test/shop'
const KEYS = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'key' }
const KEY_LINES = 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key\n'
const TERMINAL = {
  makeRaw: () => () => undefined,
  size: () => ({ width: 80, height: 24 }),
  onResize: () => () => undefined,
}

let world: TokenWorld
let cli: CliSwarm
let home: string
let file: string
let backupError: string

beforeEach(async () => {
  world = new TokenWorld()
  cli = await CliSwarm.start(world.backend)
  home = mkdtempSync(join(tmpdir(), 'tsswarm-production-'))
  file = join(home, '.local/share/tsswarm/recovery/swarm-cluster1.txt')
  backupError = ''
})

afterEach(async () => {
  await cli.close()
  rmSync(home, { recursive: true })
})

function run(line: string, { env = KEYS, ...options }: CliOptions = {}): Promise<CliResult> {
  return runCli(cli.host, line.replaceAll('~', home).split(' '), {
    ...options,
    env: { ...env, HOME: home },
    onSleep: () => advanceBackup(world.backend, backupError),
  })
}

const stored = () => getProduction(world.backend.store.view())

test('it asks, tests the typed keys, writes a private file and waits for a backup', async () => {
  const makeRaw = vi.fn(() => () => undefined)
  const terminal = { ...TERMINAL, makeRaw }

  const { code, out, err } = await run(ON, { env: {}, answer: 'y\nid\nkey\n', terminal })

  expect([code, out]).toEqual([0, expect.stringContaining('volumes are backed up to s3:s3.test')])
  expect(makeRaw).toHaveBeenCalledTimes(2)
  expect(err).toContain('WARNING: beta: ')
  expect(world.backend.storedBackups.probed).toContain(`s3:s3.test/shop ${KEY_LINES}`)
  expect(stored().timezone).toBe(new Intl.DateTimeFormat().resolvedOptions().timeZone)
  expect(getBackupSchedule(world.backend.store.view()).succeeded).toBeDefined()
  expect(statSync(file).mode & 0o777).toBe(0o600)
  expect(readRecoveryFile(file)).toMatchObject({
    swarmId: 'cluster1',
    repository: `s3:s3.test/shop/tsswarm-${stored().id}/swarm`,
    credentials: KEY_LINES,
  })
  expect((await run('info')).out).toMatch(/Production: +true/)
})

test.each<[string, number, string, CliOptions?]>([
  [`${ON} --plan`, 0, '', { env: {} }],
  [ON, 125, 'no terminal to ask: add --yes'],
  [ON, 1, 'cancelled', { answer: 'n\n' }],
  [`${ON} --json`, 125, 'cannot ask'],
  [`${ON} -y`, 125, 'no terminal to ask for the keys', { env: {}, stdin: 'id\nkey\n' }],
  [`${ON} -y`, 1, 'refused the S3 keys', { env: { ...KEYS, AWS_ACCESS_KEY_ID: 'wrong' } }],
  [`${ON} -y --recovery-file ~/none/file`, 125, 'its folder is missing'],
  [`${ON} -y --recovery-file ~`, 125, 'no intact recovery file'],
  [`${ON} -y --timezone Mars/Olympus`, 125, 'is unknown'],
  [`${ON} -y --autolock`, 125, 'run two commands'],
  ['swarm update --production --backup-to s3://bucket -y', 125, 'must be s3:HOST/BUCKET'],
  ['swarm update --production --backup-to sftp:me@nas:/b -y', 125, 'needs --credentials-file'],
  ['swarm update --production --recovery-file ~/file -y', 125, 'add --backup-to'],
  ['swarm update --backup-to /backups --autolock', 125, 'run two commands'],
  ['swarm update --autolock --plan', 125, 'only be used with --production'],
  ['backup recovery-file', 1, 'has no repository'],
])('%s changes nothing, and exits with %i: %s', async (line, code, message, options = {}) => {
  expect(await run(line, options)).toMatchObject({ code, err: expect.stringContaining(message) })
  expect(stored().isOn).toBe(false)
})

test('the API itself stores no wrong key', async () => {
  const body = { BackupTo: 's3:s3.test/shop', Credentials: btoa('wrong') }

  expect((await world.admin('POST /tsswarm/v1/production', body)).status).toBe(400)
  expect(world.backend.store.view().secrets.size).toBe(0)
})

test('only named keys replace the stored ones, and the file follows', async () => {
  await run(`${ON} -y --timezone Asia/Tokyo`)
  const { password } = readRecoveryFile(file)
  writeFileSync(join(home, 'keys'), Buffer.from('\uFEFFAWS_ACCESS_KEY_ID=new\r\n', 'utf16le'))

  const same = await run('swarm update --production -y', {
    env: { ...KEYS, AWS_ACCESS_KEY_ID: 'other' },
  })
  expect(readRecoveryFile(file).credentials).toBe(KEY_LINES)
  const { err } = await run('swarm update --production -y --credentials-file ~/keys')
  const { out } = await run('swarm update --production -y --json')

  expect([same.err, err].map((each) => each.includes('replace your copies'))).toEqual([false, true])
  expect(JSON.parse(out)).toMatchObject({ RecoveryFile: file })
  expect(readRecoveryFile(file)).toMatchObject({ password, credentials: 'AWS_ACCESS_KEY_ID=new\n' })
  expect(stored().timezone).toBe('Asia/Tokyo')
})

test('a failed first backup fails the command, but leaves the file', async () => {
  backupError = 'the disk is full'

  expect(await run(`${ON} -y`)).toMatchObject({ code: 1, err: expect.stringContaining('is full') })
  expect(readRecoveryFile(file).swarmId).toBe('cluster1')
})

test("the file is written again by an administrator, but never over another swarm's", async () => {
  await run(`${ON} -y`)
  const other = readFileSync(file, 'utf8').replace('cluster1', 'cluster2')
  writeFileSync(join(home, 'other'), other)
  mkdirSync(join(home, '.git'))

  expect((await run('backup recovery-file ~/copy')).err).toContain('a commit or a build')
  expect(readRecoveryFile(join(home, 'copy'))).toEqual(readRecoveryFile(file))
  expect((await run('backup recovery-file ~/other')).err).toContain('another swarm (cluster2)')
  expect(readFileSync(join(home, 'other'), 'utf8')).toBe(other)
  const operator = await world.asNew({ Role: 'operator' })
  expect((await operator('POST /tsswarm/v1/backup/recovery-file', {})).status).toBe(403)
  await world.succeed('POST /tsswarm/v1/backup/recovery-file', {})
  expect(world.audited.at(-1)).toMatchObject({ Action: 'POST /tsswarm/v1/backup/recovery-file' })
})

test('--production=false turns the settings off, after a question', async () => {
  await run(`${ON} -y`)

  expect((await run('swarm update --production=false')).code).toBe(125)
  expect(stored().isOn).toBe(true)
  expect((await run('swarm update --production=false -y')).out).toContain('Swarm updated')
  expect(stored()).toMatchObject({ isOn: false, backupTo: 's3:s3.test/shop' })
})

test.each([true, false])('--backup-to alone leaves the mirrors as they are (%s)', async (isOn) => {
  await run(`swarm update --production=${isOn} -y`)

  expect((await run('swarm update --backup-to s3:s3.test/shop -y')).code).toBe(0)

  expect(stored()).toMatchObject({ isOn, backupTo: 's3:s3.test/shop' })
  expect(readRecoveryFile(file).credentials).toBe(KEY_LINES)
})

describe('init', () => {
  beforeEach(async () => {
    const { backend } = world
    await world.succeed('POST /tsswarm/v1/production', {})
    const inside = backend.node
    backend.node = { ...inside, state: 'inactive', isManager: false }
    backend.init = async () => {
      backend.node = inside
      return inside.nodeId
    }
  })

  test.each<[string, CliOptions, boolean, string]>([
    ['', { stdin: '/backups\n' }, true, ''],
    ['', { answer: '\n' }, true, ''],
    ['', { answer: 'sftp:me@nas:/b\n/backups\n' }, true, '/backups'],
    [
      '',
      { answer: 's3:s3.test/shop\nid\nkey\n', env: {}, terminal: TERMINAL },
      true,
      's3:s3.test/shop',
    ],
    [' --production', {}, true, ''],
    [' --production=false', {}, false, ''],
    [' --production=false --backup-to /backups', {}, false, '/backups'],
  ])(
    'init%s with %j has mirrors: %s, and backups in "%s"',
    async (flags, options, isOn, backupTo) => {
      const { code, err } = await run(`init${flags}`, options)

      expect(code, err).toBe(0)
      expect(stored()).toMatchObject({ isOn, backupTo })
      expect(err.includes("'tsswarm swarm update --backup-to")).toBe(backupTo === '')
      expect(existsSync(file)).toBe(backupTo !== '')
    },
  )

  test('says what the host lacks, and so does doctor', async () => {
    const [known] = world.backend.store.view().nodes.list()
    const description = { ...known?.description, volumeSupport: emptyVolumeSupport }
    world.backend.commit([
      { kind: 'update', table: 'nodes', object: node({ ...known, description }) },
    ])
    const lacks =
      /no mirrors and checkpoints, because .* install qemu.*no backups, because .* lacks restic/s

    expect(await run('init')).toMatchObject({ code: 0, err: expect.stringMatching(lacks) })
    expect((await run('doctor --json')).out).toMatch(lacks)
  })

  test.each([
    ['--backup-to s3://bucket', 'must be s3:HOST/BUCKET'],
    ['--backup-to s3:s3.test/shop', 'no terminal to ask for the keys'],
    ['--backup-to /backups --recovery-file ~/none/file', 'its folder is missing'],
    ['--force-new-cluster --production=false', 'the swarm keeps its settings'],
  ])('%s creates no swarm', async (flags, message) => {
    expect((await run(`init ${flags}`, { env: {} })).err).toContain(message)
    expect(world.backend.node.state).toBe('inactive')
  })

  test('with wrong keys says that the swarm runs without backups', async () => {
    const env = { ...KEYS, AWS_ACCESS_KEY_ID: 'wrong' }

    const { code, err } = await run('init --backup-to s3:s3.test/shop', { env })

    expect([code, err]).toEqual([
      1,
      expect.stringMatching(/refused the S3 keys.*The swarm is running/s),
    ])
  })
})
