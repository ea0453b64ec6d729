/** Tests what `doctor` and `volume status` say about losses, with the production API. */
import { afterEach, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { at, listAt, parseJson } from '../../lib/json/json.ts'
import { emptyVolumeSettings } from '../../proto/gen/specs.ts'
import {
  type BackupStatus,
  emptyBackupStatus,
  emptyKeptCopy,
  emptyStandby,
  emptySwarmVolume,
  emptyVolumeOutcome,
  type SwarmVolume,
} from '../../proto/gen/volumes.ts'
import { SMALL_WORLD, TestBackend, WALL_MS } from '../../test/backend.ts'
import { service, task, type World } from '../../test/build.ts'
import { CliSwarm, runCli } from '../../test/cli-world.ts'
import { backupTo, volumeMount } from '../../test/volume-swarm.ts'
import { withVolumeSupport, withVolumes } from '../../test/volume-world.ts'

type Part = Partial<SwarmVolume>

const DATA = { ...emptySwarmVolume, id: 'v', name: 'data', nodeId: 'node1', epoch: 1 }
const STANDBY: Part = {
  standbys: [{ ...emptyStandby, nodeId: 'node2', snapshot: 's', takenWallMs: WALL_MS - 4_100 }],
}

let swarm: CliSwarm
afterEach(() => swarm.close())

async function start(world: World): Promise<void> {
  swarm = await CliSwarm.start(new TestBackend({ ...withVolumeSupport(SMALL_WORLD), ...world }))
}

function saved(part: Partial<BackupStatus> = {}): Part {
  const times = { succeededWallMs: WALL_MS - HOUR_MS, oldestWallMs: WALL_MS - 6.9 * DAY_MS }
  return { backups: { ...emptyBackupStatus, ...times, count: 7, checkedWallMs: 1, ...part } }
}

const BARE = '1 volume has no second copy or safe backup'
const WEEK = '7 backups, the oldest from 6 days ago'
const PROMOTE =
  'you lose at most 5s of writes; you must recover the managers, and promote the standby on beta'
const RESTORE = 'you lose at most 1h of writes; you must restore the backup'

test.each<[string, Part, string, string, string]>([
  ['nothing', {}, 'you lose all data', 'no backup', BARE],
  ['a standby', STANDBY, PROMOTE, 'no backup', '1 volume has no safe backup'],
  ['backups', saved(), RESTORE, WEEK, ''],
  [
    'backups at a former destination',
    { ...saved({ repository: '/old' }), settings: { ...emptyVolumeSettings, backup: backupTo() } },
    RESTORE,
    `${WEEK}, at the former destination: a restore needs --from`,
    '',
  ],
  ['both', { ...STANDBY, ...saved() }, PROMOTE, WEEK, ''],
  ['untried backups', saved({ checkedWallMs: 0 }), RESTORE, `${WEEK}; no restore was tried`, ''],
  ['live backups', saved({ method: 'live' }), `${RESTORE}, whose files were changing`, WEEK, ''],
  [
    'backups on its own disk',
    saved({ place: 'own-disk' }),
    'you lose all data, because',
    WEEK,
    BARE,
  ],
  ['damaged backups', saved({ checkError: 'x' }), 'you lose all data, because', 'unknown', BARE],
  [
    'only empty backups',
    saved({ isEmpty: true, count: 0, oldestWallMs: 0 }),
    'you lose all data',
    'no backup',
    BARE,
  ],
  [
    'a standby, and backups that have found no data yet',
    {
      ...STANDBY,
      ...saved({ isEmpty: true, count: 0, oldestWallMs: 0, repository: '' }),
      settings: { ...emptyVolumeSettings, ...STANDBY.settings, backup: backupTo() },
    },
    PROMOTE,
    'no backup with data',
    '',
  ],
  [
    'a cache',
    { settings: { ...emptyVolumeSettings, perNode: true } },
    'each node',
    'no backup',
    '',
  ],
])('doctor answers both questions for a volume with %s', async (_, part, loss, reach, gap) => {
  await start({ volumes: [{ ...DATA, ...part }] })

  const { out } = await swarm.run('doctor')

  expect(out).toContain(`\n  data on alpha\n    If the home dies now: ${loss}`)
  expect(out).toContain(`\n    Going back: ${reach}`)
  expect(out).toMatch(new RegExp(`problems?${gap && `, (but|and) ${gap}`}\n$`))
  expect((await swarm.run('volume', 'status', 'data')).out).toContain(loss)
})

test('doctor prints the worst of 1,000 volumes, and has all in its JSON', async () => {
  const volumes = Array.from({ length: 1_000 }, (_, n) => ({
    ...DATA,
    id: `v${n}`,
    name: `v${n}`,
    hindrance: 'it is stuck',
    copies: [{ ...emptyKeptCopy, nodeId: 'node2', reason: 'diverged' as const }],
    ...(n === 777 ? {} : saved()),
  }))
  await start({ volumes })

  const { out } = await swarm.run('doctor')
  const [first] = listAt(parseJson((await swarm.run('doctor', '--json')).out))

  expect(out).toMatch(/^volumes\n {2}v777 on alpha\n.*and 980 more/ms)
  expect(out.split('\n').length).toBeLessThan(150)
  expect(listAt(first, 'Volumes')).toHaveLength(1_000)
  expect(at(listAt(first, 'Volumes')[0], 'Outlook')).toMatchObject({
    Protection: 'backup',
    Loss: 36e11,
  })
})

async function examineWith(...flags: readonly string[]): Promise<string> {
  const { code, out, err } = await swarm.run('token', 'create', 'ci', ...flags)
  expect(code, err).toBe(0)
  const env = { TSSWARM_TOKEN: out }
  return (await runCli(swarm.host, ['doctor'], { env })).out
}

test('a token for one stack gets the answers for its volumes only', async () => {
  await start(withVolumes(SMALL_WORLD))

  const out = await examineWith('--role', 'view', '--stack', 'shop')

  expect(out).toMatch(/shop_busy on alpha.*shop_files on alpha/s)
  expect(out).toContain(`no node examined, no problem, but ${BARE}`)
  expect(out).not.toContain('blog')
})

test('a token that may not read volumes is told that they were not examined', async () => {
  await start(withVolumes(SMALL_WORLD))
  await swarm.run('role', 'create', 'nodes', '--allow', 'node:read')

  const out = await examineWith('--role', 'nodes')

  expect(out).toMatch(/the volumes were not examined\n$/)
  expect(out).not.toContain('shop')
})

test.each([
  ['/lib', ['/lib/data'], 'PROBLEM'],
  ['/lib/', ['/lib/data/'], 'PROBLEM'],
  ['/lib/dat', ['/lib/data'], 'warning'],
  ['/lib/data/old', ['/lib/data'], 'warning'],
  ['/lib//data/', ['/lib/data'], undefined],
  ['/lib/data', ['/lib/data', '/config'], undefined],
])('a mount at %s of an image with the volumes %j: %s', async (target, imageVolumes, result) => {
  const spec = { container: { mounts: [volumeMount('data', { target })] } }
  const status = { state: 'running', container: { startedMs: 1, imageVolumes } } as const
  await start({
    services: [service({ id: 'db', spec: { task: spec } })],
    tasks: [task({ serviceId: 'db', nodeId: 'node1', spec, status })],
    volumes: [{ ...DATA, ...STANDBY, ...saved(), users: [{ serviceId: 'db', slot: 0 }] }],
  })

  const { out } = await swarm.run('doctor')

  expect(/(\w+) +volumes: volume data does not hold \/lib\/data /.exec(out)?.[1]).toBe(result)
  for (const text of ['you lose all of /lib/data', 'no backup of /lib/data', 'a mount that misses'])
    expect(out.includes(text), text).toBe(result !== undefined)
})

test('a VOLUME that a job leaves unused does not put its volume at risk', async () => {
  const spec = { container: { mounts: [volumeMount('data', { target: '/m' })] } }
  const container = { startedMs: 1, imageVolumes: ['/lib/data'] }
  const status = { state: 'complete', container } as const
  await start({
    services: [service({ id: 'db', spec: { task: spec } })],
    tasks: [task({ serviceId: 'db', nodeId: 'node1', spec, status, jobIteration: 1 })],
    volumes: [{ ...DATA, ...STANDBY, ...saved(), users: [{ serviceId: 'db', slot: 0 }] }],
  })

  expect((await swarm.run('volume', 'status')).out).not.toContain('all data')
})

test('the status lists each kind of copy, and states only real bounds', async () => {
  const copies = [
    { isFound: true, isNewer: true },
    { isOfStandby: true },
    { isDiscarded: true },
  ].map((part, n) => ({
    ...emptyKeptCopy,
    nodeId: 'node2',
    epoch: n + 2,
    reason: 'diverged' as const,
    sinceWallMs: WALL_MS,
    ...part,
  }))
  const base = {
    ...emptyVolumeOutcome,
    fromNodeId: 'node2',
    toNodeId: 'node1',
    endedWallMs: WALL_MS,
  }
  const outcomes = [
    { ...base, kind: 'promote' },
    { ...base, kind: 'promote', ageMs: 21_001, isBound: true },
    { ...base, cause: 'shutdown' },
  ] as const
  await start({ volumes: [{ ...DATA, copies, outcomes }] })

  const { out } = await swarm.run('volume', 'status', 'data')

  expect(
    out.slice(out.indexOf('Old copies')).replaceAll('2023-11-14 22:13 UTC', 'T').split('\n'),
  ).toEqual([
    'Old copies:',
    ' copy 2 on beta: may be newer than the current copy, found T, kept until you discard it',
    ' copy 3 on beta: kept from a standby T, kept until you discard it',
    ' copy 4 on beta: diverged T, being deleted',
    'History:',
    ' T  switched to an older copy on alpha, and lost an unknown amount of writes',
    ' T  switched to an older copy on alpha, and lost at most 22s of writes',
    ' T  moved from beta to alpha (the host was shutting down)',
    '',
  ])
})
