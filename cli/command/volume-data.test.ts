/**
 * Tests the commands for volumes that have a home, with the production API and control loops. The
 * nodes finish one job each time that a command sleeps (`test/volume-world.ts`).
 */
import { afterEach, describe, expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { at, type Json, listAt, parseJson } from '../../lib/json/json.ts'
import type { VolumeJob, VolumeReport } from '../../proto/gen/volumes.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { node, secret, type World } from '../../test/build.ts'
import { type CliOptions, type CliResult, CliSwarm, runCli } from '../../test/cli-world.ts'
import { reportJobs, withVolumeSupport, withVolumes } from '../../test/volume-world.ts'

const WORLD: World = { ...SMALL_WORLD, secrets: [secret({ id: 'key' })] }
const TO = '--backup-to /backups --password-secret key'
const DESTINATION = { Repository: '/backups', PasswordSecret: 'key' }

let swarm: CliSwarm
afterEach(() => swarm.close())

type Options = CliOptions & { readonly report?: (job: VolumeJob) => Partial<VolumeReport> }

function run(line: string, options: Options = {}): Promise<CliResult> {
  const words = line.split(' ').map((word) => (word === "''" ? '' : word))
  return runCli(swarm.host, words, {
    onSleep: () => reportJobs(swarm.backend, options.report),
    ...options,
  })
}

async function succeed(line: string): Promise<string> {
  const { code, out, err } = await run(line)
  expect(code, err).toBe(0)
  return out
}

async function getStatus(name = 'data'): Promise<Json> {
  return listAt(await swarm.json('volume', 'status', name))[0]
}

async function start(world: World): Promise<void> {
  swarm = await CliSwarm.start(new TestBackend(world))
}

/** Starts a swarm in which the service `db` has the volume `data` on `beta`. */
async function startDatabase(more = ''): Promise<void> {
  await start(withVolumeSupport(WORLD, { node2: ['data'] }))
  await succeed(
    `service create -d --name db --no-resolve-image --mount src=data,dst=/d ${more}postgres`,
  )
  reportJobs(swarm.backend)
}

function setState(id: string, state: 'down' | 'ready'): void {
  const { nodes, timeMs } = swarm.backend.store.view()
  const object = node({ ...nodes.get(id), status: { state }, stateSinceMs: timeMs + 12_000 })
  swarm.backend.commit([{ kind: 'update', table: 'nodes', object }])
}

const lastLine = (text: string): string => text.trimEnd().split('\n').at(-1) ?? ''

describe('status', () => {
  test('lists the volumes with a home and those that only nodes report', async () => {
    const { volumes = [] } = withVolumes(WORLD)
    const forgotten = volumes.map((each) => ({
      ...each,
      isForgotten: each.name.startsWith('blog'),
    }))
    await start({
      ...withVolumeSupport(WORLD, { node1: ['cache'], node2: ['cache'] }),
      volumes: forgotten,
    })

    expect((await succeed('volume status')).split('\n').map((line) => line.split(/ {2,}/))).toEqual(
      [
        ['NAME', 'HOME', 'SIZE', 'USERS', 'STANDBYS', 'LAST BACKUP', 'AT RISK', 'STATE', 'NOTES'],
        ['cache', '(alpha,beta)', 'all data', 'per-node', ''],
        ['shop_busy', 'alpha', 'all data', 'moving', ''],
        ['shop_files', 'alpha', 'beta (4s)', 'at most 4s', 'ready', '1 warning'],
        [''],
      ],
    )
    expect(await succeed('volume status -q')).toBe('cache\nshop_busy\nshop_files\n')
    expect(await succeed('volume status shop_busy --format {{.Home}}')).toBe('alpha\n')
    expect(await succeed('__complete -- volume move shop_f')).toBe('shop_files\t\n')
  })

  test('shows the details of a volume whose home is down, and reports a missing one', async () => {
    await start(withVolumes(WORLD))
    setState('node1', 'down')

    const { code, out, err } = await run('volume status none shop_files')

    expect([code, err]).toEqual([1, 'Error response from daemon: volume none not found\n'])
    expect(out).toMatchInlineSnapshot(`
      "Name:      shop_files
      State:     home-down
      Home:      alpha (down)
      Snapshots: true
      Users:     none
      Outlook:
       If the home dies now: you lose at most 4s of writes; you must promote the standby on beta
       Going back:           no backup
      Problems:
       volume shop_files lives on alpha, which is down:
        start that node, or switch to its standby with 'tsswarm volume promote shop_files'
       beta keeps an old copy (1) of volume shop_files, which may hold writes that the current copy lacks:
        switch to it with 'tsswarm volume adopt shop_files beta --copy 1', or delete it with 'tsswarm volume discard shop_files beta --copy 1'
      Standbys:
       beta: the copy is 4s old
      Old copies:
       copy 1 on beta: diverged 2023-11-14 22:13 UTC, kept until you discard it
      Settings:
       Standbys: 1
       Backup:
        To:              /repository-of-shop
        Password secret: key
      "
    `)
  })
})

describe('move', () => {
  test('shows each step, waits for the task, and says where the old copy is', async () => {
    await startDatabase()

    expect(await succeed('volume move data alpha')).toMatchInlineSnapshot(`
      "data: copying to alpha
      data: copying the rest to alpha
      data: setting up
      db: Waiting to verify that tasks are stable...
      db: Service db converged
      Volume data moved from beta to alpha. Its tasks were stopped for 20s. The old copy is kept on beta until 2023-11-15 22:13 UTC.
      "
    `)
    expect(await succeed('service ps db -f desired-state=running --format {{.Node}}')).toBe(
      'alpha\n',
    )
    expect(await succeed('volume status data')).toMatch(/copy 1 on beta: moved .* UTC, kept until/)
  })

  test('redraws the bytes on a terminal', async () => {
    await startDatabase()
    const bytes = [2 ** 20, 2 ** 21]
    const report = (): Partial<VolumeReport> => {
      const next = bytes.shift()
      return next === undefined ? {} : { state: 'running', bytes: next, totalBytes: 2 ** 22 }
    }

    const { out } = await run('volume move data node1', {
      columns: 80,
      report: (job) => (job.isOfOperation ? report() : {}),
    })

    expect(out).toMatch(/data: copying to alpha: 1MiB of 4MiB.*\[1A.*2MiB of 4MiB/s)
  })

  test('takes the volumes of the same task along, and prints only JSON if asked', async () => {
    await startDatabase('--mount src=wal,dst=/w ')

    expect(parseJson(await succeed('volume move wal alpha --json'))).toMatchObject({
      Name: 'wal',
      Kind: 'move',
      Volumes: ['wal', 'data'],
      To: { Node: 'alpha' },
    })
  })

  test('fails with the cause, and the home stays', async () => {
    await startDatabase()

    const result = await run('volume move data alpha', {
      report: ({ isOfOperation }) =>
        isOfOperation ? { state: 'failed', error: 'the disk is full' } : {},
    })

    expect(result).toMatchObject({
      code: 1,
      err: 'the move of volume data failed: alpha: the disk is full\n',
    })
    expect(await succeed('volume status --format {{.Home}}')).toBe('beta\n')
    expect(await succeed('volume status data')).toContain('move failed: alpha: the disk is full')
  })

  test.each([
    [5, 0, ''],
    [1_000, 1, 'cannot follow the operation'],
  ])('after %i polls without a leader exits with %i', async (polls, code, message) => {
    await startDatabase()
    const { backend } = swarm
    const read = backend.read.bind(backend)
    let slept = 0
    backend.read = (consistency) =>
      slept > 0 && slept <= polls
        ? Promise.reject(new SwarmError('unavailable', 'no leader'))
        : read(consistency)

    const result = await run('volume move data alpha', {
      onSleep: () => (++slept > polls ? reportJobs(backend) : undefined),
    })

    expect([result.code, result.err.split(',')[0]]).toEqual([code, message])
  })

  test('goes on after -d and after Ctrl-C, until it is cancelled', async () => {
    await startDatabase()

    for (const flags of [' -d', '']) {
      const { code, out } = await run(`volume move data alpha${flags}`, {
        onSleep: (interrupt) => interrupt(),
      })
      expect([code, lastLine(out)]).toEqual([
        0,
        'Use `tsswarm volume status data` to check progress.',
      ])
      expect(at(await getStatus(), 'State')).toBe('moving')
      expect(await succeed('volume cancel data')).toContain('The move was cancelled')
      expect(await getStatus()).toMatchObject({ State: 'ready', Home: { Node: 'beta' } })
    }
  })

  test('waits for the task although an earlier update has completed', async () => {
    await startDatabase()
    await succeed('service update -d --env-add A=1 db')
    expect(await succeed('service inspect db --format {{.UpdateStatus.State}}')).toBe('completed\n')
    let hasMoved = false
    const onSleep = (): void => {
      if (hasMoved) return
      reportJobs(swarm.backend)
      hasMoved = [...swarm.backend.store.view().volumes.by('home', 'node1')].length > 0
      if (!hasMoved) return
      setState('node1', 'down')
      swarm.backend.play()
    }

    const { code, err } = await run('volume move data alpha', { onSleep })

    expect(code).toBe(1)
    expect(err).toContain('Volume data moved from beta to alpha, but its tasks do not run')
  })
})

test.each([
  'volume adopt shop_files beta --copy 1',
  'volume discard shop_files',
  'volume forget --force shop_files',
  'volume import --replace shop_files /tmp',
  'volume promote --force shop_files',
])('without a terminal, "%s" needs --yes', async (line) => {
  await start(withVolumes(WORLD))
  const { index } = swarm.backend.store.view()

  expect(await run(line)).toMatchObject({ code: 1, err: expect.stringContaining('add --yes') })
  expect(swarm.backend.store.view().index).toBe(index)
})

describe('promote', () => {
  test('loses nothing while the home is up', async () => {
    await start(withVolumes(WORLD))

    const { out } = await run('volume promote shop_files', { answer: 'n' })

    expect(out).toMatch(/^alpha is up, .* nothing is lost/)
    expect(lastLine(out)).toContain('moved from alpha to beta')
  })

  test.each([
    [{ answer: 'n' }, '', 'alpha'],
    [{ answer: 'y' }, '', 'beta'],
    [{ answer: 'n' }, ' --yes', 'beta'],
    [{}, '', 'alpha'],
    [{}, ' --accept-loss shop_files', 'beta'],
  ])('with %j%s shows the loss, and leaves the home on %s', async (options, flags, home) => {
    await start(withVolumes(WORLD))
    setState('node1', 'down')

    const { out } = await run(`volume promote shop_files${flags}`, options)

    expect(out.split('\n')[0]).toBe(
      'The copy of volume shop_files on beta is 4s old. It lacks at most 4s of writes, and all that alpha may write from now on.',
    )
    expect(out.includes('The old copy is kept on alpha until you discard it.')).toBe(
      home === 'beta',
    )
    expect(at(await getStatus('shop_files'), 'Home', 'Node')).toBe(home)
  })

  test('takes another standby after a failure', async () => {
    const world = withVolumes({ ...WORLD, nodes: [...(WORLD.nodes ?? []), node({ id: 'node3' })] })
    const volumes = (world.volumes ?? []).map((volume) => ({
      ...volume,
      standbys: volume.standbys.flatMap((each) => [each, { ...each, nodeId: 'node3' }]),
    }))
    await start({ ...world, volumes })
    setState('node1', 'down')
    const report = () => ({ state: 'failed', error: 'the standby copy is missing' }) as const

    const first = await run('volume promote -y shop_files', { report })
    const second = await run('volume promote -y shop_files')

    expect([first.code, second.code], second.err).toEqual([1, 0])
    expect([first.out, second.out]).toEqual(
      ['beta', 'node3'].map((name) => expect.stringContaining(`shop_files on ${name} is`)),
    )
  })

  test('names the nodes that have a copy', async () => {
    await start(withVolumes(WORLD))

    expect((await run('volume promote shop_files alpha')).err).toContain('which has one on beta')
    expect((await run('volume promote shop_busy')).err).toContain('no standby has a copy')
  })
})

describe('set', () => {
  const ALL = `--standbys 1 --interval 5s --size 1g ${TO} --backup-interval 1d --backup-at 03:30 --keep-last 2 --backup-command dump --backup-service db`
  const schedule = { Every: 864e11, At: 126e11 }
  const method = { Command: ['/bin/sh', '-c', 'dump'], Service: 'db' }
  const rest = { Destination: DESTINATION, Keep: { Last: 2 } }
  const copies = { Standbys: 1, Interval: 5e9, Size: 2 ** 30 }
  const Backup = { ...rest, ...schedule, ...method }

  test.each([
    ['--keep-old 0', { ...copies, KeepOld: 0, Backup }],
    ['--standbys 0', { Backup }],
    ['--standbys 0 --snapshots', { Snapshots: true, Size: 2 ** 30, Backup }],
    ['--size 0 --interval 0 --no-backup', { Standbys: 1 }],
    ['--backup-interval 0', { ...copies, Backup: { ...rest, ...method } }],
    ['--backup-stop', { ...copies, Backup: { ...rest, ...schedule, Stop: true } }],
    [
      "--backup-command '' --keep-last 0",
      { ...copies, Backup: { Destination: DESTINATION, ...schedule } },
    ],
    [
      '--backup-command ["a","b"] --keep-daily 7',
      { ...copies, Backup: { ...Backup, Command: ['a', 'b'], Keep: { Last: 2, Daily: 7 } } },
    ],
    ['--standbys 0 --no-backup --per-node', { PerNode: true }],
  ])('%s changes only what it names', async (flags, settings) => {
    await start(withVolumeSupport(WORLD))
    expect((await run(`volume update data ${ALL}`)).err).toContain('does not exist yet')

    expect(await succeed(`volume update data ${flags}`)).toBe('data\n')

    expect(at(await getStatus(), 'Settings')).toEqual(settings)
  })

  test.each(['data', 'new'])('keeps a change to %s that comes after its read', async (name) => {
    await startDatabase()
    const { backend } = swarm
    const write = backend.write.bind(backend)
    backend.write = async (...request) => {
      backend.write = write
      await succeed(`volume update ${name} --keep-old 1h`)
      return write(...request)
    }

    await succeed(`volume update ${name} ${TO}`)

    expect(at(await getStatus(name), 'Settings')).toEqual({
      KeepOld: 36e11,
      Backup: { Destination: DESTINATION },
    })
  })

  test('warns that a declaration replaces the settings', async () => {
    await startDatabase('--mount src=cache,dst=/c,volume-per-node ')

    expect((await run('volume update cache --per-node=false')).err).toContain(
      'declares the settings',
    )
    expect(await run('volume update data --keep-old 1h')).toEqual({
      code: 0,
      out: 'data\n',
      err: '',
    })
  })
})

test.each([
  ['update shop_busy', 125, 'name a setting'],
  ['update shop_busy --keep-last 2', 125, 'add --backup-to'],
  ['update shop_busy --backup-to /b', 125, 'add --password-secret'],
  ['update shop_files --no-backup --backup-stop', 125, 'cannot be combined'],
  ['update shop_files --backup-at 24:00', 125, 'a time like 03:00'],
  ['update shop_files --interval 1s', 1, 'at least 5s'],
  ['move shop_files gamma', 1, 'node gamma not found'],
  ['backup shop_busy', 125, 'has no repository'],
  ['backup shop_files --stop --command x', 125, 'leave out --stop'],
  ['restore shop_files', 1, 'add --replace'],
  ["restore shop_files --backup ''", 125, 'must not be empty'],
  ["discard shop_files ''", 125, 'must not be empty'],
  ['forget --yes shop_files', 1, 'may exist nowhere else'],
  ['discard shop_files alpha', 1, 'no old copy on alpha'],
  ['adopt shop_files beta --empty --copy 1', 125, 'cannot be combined'],
])('volume %s is refused', async (line, code, message) => {
  await start(withVolumes(WORLD))
  const { index } = swarm.backend.store.view()

  expect(await run(`volume ${line}`)).toMatchObject({ code, err: expect.stringContaining(message) })
  expect(swarm.backend.store.view().index).toBe(index)
})

describe('backups', () => {
  test('a backup names its id, and a restore makes a new volume from it', async () => {
    await startDatabase()
    await succeed(`volume update data ${TO}`)

    expect(lastLine(await succeed('volume backup data --stop'))).toMatch(
      /^Volume data was backed up as 1a2b3c4d\. Its tasks were stopped for \w+\.$/,
    )
    expect(lastLine(await succeed('volume restore data --as copy --node alpha'))).toBe(
      'Volume copy was restored on alpha from backup 1a2b3c4d.',
    )
    expect(lastLine(await succeed('volume restore data --replace'))).toContain(
      'kept on beta until you discard it',
    )
    expect((await run('volume adopt data beta')).err).toContain('add --copy 1 for the old copy')
    expect(lastLine(await succeed('volume adopt -y data beta --copy 1'))).toContain('switched')
  })

  test.each(['restore data --as copy --node alpha', 'move data alpha'])(
    '%s succeeds only when the new home has the copy in place',
    async (line) => {
      await startDatabase()
      await succeed(`volume update data ${TO}`)
      await succeed('service scale -d db=0')

      const result = await run(`volume ${line}`, {
        report: ({ isOfOperation, nodeId }) =>
          isOfOperation || nodeId !== 'node1' ? {} : { state: 'failed', error: 'it is in use' },
      })

      expect(result).toMatchObject({ code: 1, err: expect.stringContaining('alpha: it is in use') })
    },
  )

  test.each([
    ['', { last: 1 }],
    [' --to /other', undefined],
  ])('backup%s applies the retention only to its own repository', async (flags, keep) => {
    await startDatabase()
    await succeed(`volume update data ${TO} --keep-last 1 --backup-stop`)

    await succeed(`volume backup data -d${flags}`)

    const [volume] = swarm.backend.store.view().volumes.list()
    expect(volume?.operation?.backup).toMatchObject({ keep, stop: true })
  })
})

describe('copies', () => {
  test('adopt switches to an old copy, and reports a claim that fails', async () => {
    await start(withVolumes(WORLD))

    expect(lastLine(await succeed('volume adopt -y shop_files beta --copy 1'))).toContain(
      'switched to the copy on beta',
    )
    const failed = await run('volume adopt -y blog_files beta', {
      report: ({ kind }) => (kind === 'claim' ? { state: 'failed', error: 'it is gone' } : {}),
    })
    expect(failed).toMatchObject({ code: 1, err: expect.stringContaining('beta: it is gone') })
  })

  test.each([
    'discard shop_files beta',
    'discard shop_files --copy 1',
    'forget shop_files --force',
  ])('%s asks first', async (line) => {
    await start(withVolumes(WORLD))
    const countCopies = () => {
      for (const _ of ['copy', 'tidy', 'tidy again']) reportJobs(swarm.backend)
      return swarm.backend.store.view().volumes.get('shop1')?.copies.length ?? 0
    }

    expect((await run(`volume ${line}`, { answer: 'n' })).err).toMatch(/will delete .* on beta/)
    expect(countCopies()).toBe(1)
    expect((await run(`volume ${line}`, { answer: 'y' })).code).toBe(0)
    expect(countCopies()).toBe(0)
  })
})

describe('nodes', () => {
  test.each([
    ['', 'volume data will move to another node'],
    [
      '--constraint node.hostname==beta ',
      "volume data cannot move, because the constraints of service db exclude alpha; its tasks stop by the drain's deadline",
    ],
  ])('a drain of the home of a service %ssays what happens', async (flags, err) => {
    await startDatabase(flags)

    expect(await run('node update --availability drain beta')).toEqual({
      code: 0,
      out: 'beta\n',
      err: `${err}\n`,
    })
  })

  test('a drain says that an unused volume stays', async () => {
    await startDatabase()
    await succeed('service rm db')

    expect((await run('node update --availability drain beta')).err).toContain('volume data stays')
  })

  test('rm names each volume that only the node has, and --force does not accept that', async () => {
    await start(withVolumeSupport(WORLD, { node1: ['both'], node2: ['data', 'both', 'notes'] }))
    await succeed('service create -d --name db --no-resolve-image --mount src=data,dst=/d postgres')
    setState('node2', 'down')

    for (const line of ['node rm beta', 'node rm --force beta'])
      expect(await run(line)).toMatchObject({
        code: 1,
        err: expect.stringMatching(
          /beta has the only copy of volume data .*only copy of volume notes.* --accept-loss data --accept-loss notes\n$/,
        ),
      })
    expect(await run('node rm --accept-loss data --accept-loss notes beta')).toEqual({
      code: 0,
      out: 'beta\n',
      err: expect.stringMatching(/^volume data had its home on beta: .*\n$/),
    })
  })

  test.each([false, true])(
    'rm --force of a node that is up moves its volumes (unused: %s)',
    async (isUnused) => {
      await startDatabase()
      if (isUnused) await succeed('service rm db')
      const removal = run('node rm --force beta')
      const isRemoved = () => swarm.backend.store.view().nodes.get('node2') === undefined

      await expect.poll(() => reportJobs(swarm.backend) ?? isRemoved(), { interval: 1 }).toBe(true)

      expect((await removal).code).toBe(0)
      expect(await getStatus()).toMatchObject({ State: 'ready', Home: { Node: 'alpha' } })
    },
  )
})

describe('declarations', () => {
  const getDeclared = async (): Promise<Json> =>
    at(listAt(await swarm.json('service', 'inspect', 'db'))[0], 'Spec', 'Volumes')

  test('a mount declares its volume, and an update changes only what it names', async () => {
    await startDatabase('--mount src=cache,dst=/c,volume-per-node ')
    expect(await succeed('service inspect --pretty db')).toContain(
      'Volumes:\n cache:\n  Per node: true\n',
    )

    await succeed(
      'service update -d --mount-add src=cache,dst=/c,ro --mount-add src=data,dst=/d,volume-external db',
    )
    expect(await getDeclared()).toEqual([
      { Source: 'cache', Settings: { PerNode: true } },
      { Source: 'data', External: true },
    ])
    await succeed(
      'service update -d --mount-rm /c --mount-add src=data,dst=/d,volume-external=false db',
    )
    expect(await getDeclared()).toBeUndefined()
  })

  test.each(['dst=/c,volume-per-node', 'type=bind,src=/a,dst=/c,volume-external'])(
    '--mount %s is refused',
    async (mount) => {
      await start(WORLD)

      expect((await run(`service create --mount ${mount} app`)).code).toBe(125)
    },
  )

  test('waiting for volumes cannot be turned off', async () => {
    await start(withVolumeSupport(WORLD))

    await succeed('swarm update --wait-for-volumes')
    const { code, err } = await run('swarm update --wait-for-volumes=false')

    expect([code > 0, err]).toEqual([true, expect.stringContaining('without its data')])
    expect(await succeed('info')).toMatch(/Wait For Volumes: +true/)
  })

  test('a mirror and backups can be ended before a volume has them', async () => {
    await start(withVolumeSupport(WORLD))

    await succeed('volume update later --mirrors 0 --no-backup')

    const [volume] = swarm.backend.store.view().volumes.list()
    expect(volume?.stated?.off).toEqual(['mirrors', 'backup'])
  })
})
