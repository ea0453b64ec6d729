/**
 * Tests the commands with the production API: their output, effects and errors. The simulated swarm
 * has two nodes and starts tasks immediately (`test/backend.ts`).
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { at, type Json, type JsonObject, listAt, numberAt, textAt } from '../lib/json/json.ts'
import { SMALL_WORLD, TestBackend } from '../test/backend.ts'
import { node } from '../test/build.ts'
import { CliSwarm, runCli, ScriptedDaemon } from '../test/cli-world.ts'

let swarm: CliSwarm

beforeEach(async () => {
  swarm = await CliSwarm.start()
})

afterEach(() => swarm.close())

const NO_BACKUPS =
  "swarm: nothing is backed up yet: run 'tsswarm swarm update --backup-to s3:HOST/BUCKET'\n"

describe('swarm', () => {
  test('init prints how to join; a second one is refused', async () => {
    const fresh = await CliSwarm.start(
      new TestBackend(undefined, { state: 'inactive', isManager: false }),
    )

    const first = await fresh.run('init', '--advertise-addr', '10.0.0.1', '--availability', 'drain')
    const second = await fresh.run('swarm', 'init')

    expect(first).toEqual({
      code: 0,
      err: NO_BACKUPS,
      out: [
        'Swarm initialized: current node (node1) is now a manager.',
        '',
        'To add a worker to this swarm, run the following command:',
        '',
        '    tsswarm join --token SWMTKN-1-root-worker 10.0.0.1:2377',
        '',
        "To add a manager to this swarm, run 'tsswarm join-token manager' and follow the instructions.",
        '',
        '',
      ].join('\n'),
    })
    expect(fresh.backend.calls[0]).toMatchObject({
      advertiseAddr: '10.0.0.1',
      availability: 'drain',
    })
    expect(second).toMatchObject({ code: 1, err: expect.stringMatching(/already part of a swarm/) })
    await fresh.close()
  })

  test.each([
    ['without a route to the default subnet', '10.0.0.0/24', [], ''],
    ['where managers chose another subnet', '10.1.0.0/24', [], 'so the ingress network uses 10.1.'],
    ['with routes to all subnets', '10.0.0.0/24', ['it overlaps'], 'WARNING: it overlaps: choose'],
  ])('init on a node %s', async (_what, Subnet, Warnings, wanted) => {
    const daemon = await ScriptedDaemon.start(({ call }) => ({
      body: call === 'GET /networks/ingress' ? { IPAM: { Config: [{ Subnet }] }, Warnings } : 'n1',
    }))

    const { code, err } = await daemon.run(['init'])

    expect(code).toBe(0)
    expect(err).toContain(wanted)
    expect(err.includes('tsswarm init --default-addr-pool SUBNET')).toBe(wanted !== '')
    await daemon.close()
  })

  test('init sends only the given settings', async () => {
    const fresh = await CliSwarm.start(
      new TestBackend(undefined, { state: 'inactive', isManager: false }),
    )

    await fresh.run('init', '--task-history-limit', '-1', '--cert-expiry', '48h', '--json')

    expect(fresh.backend.calls[0]).toMatchObject({
      spec: { taskHistoryLimit: -1, nodeCertExpiryMs: 172_800_000, heartbeatPeriodMs: 2_000 },
    })
    await fresh.close()
  })

  test('init --force-new-cluster keeps the settings', async () => {
    const fresh = await CliSwarm.start(
      new TestBackend(undefined, { state: 'inactive', isManager: false }),
    )

    const refused = await fresh.run('init', '--force-new-cluster', '--task-history-limit', '3')
    const forced = await fresh.run('init', '--force-new-cluster', '--advertise-addr', '10.0.0.1')

    expect(refused).toMatchObject({
      code: 125,
      err: expect.stringContaining('--task-history-limit cannot be used with --force-new-cluster'),
    })
    expect(forced).toMatchObject({ code: 0, out: expect.stringContaining('is now a manager') })
    expect(fresh.backend.calls).toMatchObject([{ forceNewCluster: true }])
    await fresh.close()
  })

  test('join prints the role of the token', async () => {
    const fresh = await CliSwarm.start(
      new TestBackend(undefined, { state: 'inactive', isManager: false }),
    )

    const result = await fresh.run('join', '--token', 'SWMTKN-1-x', '10.0.0.1:2377')

    expect(result).toEqual({ code: 0, err: '', out: 'This node joined a swarm as a worker.\n' })
    expect(fresh.backend.calls[0]).toMatchObject({
      remoteAddrs: ['10.0.0.1:2377'],
      joinToken: 'SWMTKN-1-x',
    })
    await fresh.close()
  })

  test.each([['init'], ['join', '--token', 'SWMTKN-1-x', '10.0.0.1:2377']])(
    '%s prints what the host lacks',
    async (...words) => {
      const warnings = ['the kernel has no VXLAN']
      const fresh = await CliSwarm.start(
        new TestBackend(undefined, { state: 'inactive', isManager: false, warnings }),
      )

      const result = await fresh.run(...words)

      const err = `WARNING: the kernel has no VXLAN\n${words[0] === 'init' ? NO_BACKUPS : ''}`
      expect(result).toMatchObject({ code: 0, err })
      await fresh.close()
    },
  )

  test('leave requires --force on a manager', async () => {
    const refused = await swarm.run('leave')

    expect(refused).toMatchObject({ code: 1, err: expect.stringContaining('You are attempting') })
    expect((await swarm.run('leave', '--force')).out).toBe('Node left the swarm.\n')
  })

  test('join-token shows and rotates', async () => {
    const before = await swarm.run('join-token', '-q', 'worker')
    const rotated = await swarm.run('join-token', '--rotate', 'worker')
    const after = await swarm.run('join-token', '-q', 'worker')

    expect(before.out).toBe('SWMTKN-1-root-worker\n')
    expect(rotated.out).toContain('Successfully rotated worker join token.\n\nTo add a worker')
    expect(rotated.out).toContain(`--token ${after.out.trim()} 10.0.0.1:2377`)
    expect(after.out).not.toBe(before.out)
    expect(await swarm.json('join-token', 'manager')).toEqual({
      Role: 'manager',
      Token: 'SWMTKN-1-root-manager',
    })
  })

  test('ca --rotate creates a new root and shows the progress of the nodes', async () => {
    const [old, made] = [{ TrustRoot: 'old' }, { TrustRoot: 'new' }]
    let looks = 0
    const daemon = await ScriptedDaemon.start(({ call }) => {
      if (call === 'GET /nodes')
        return {
          body: [made, looks++ > 0 ? made : old].map((TLSInfo) => ({ Description: { TLSInfo } })),
        }
      const CAConfig = { NodeCertExpiry: 7, ForceRotate: 2 }
      return { body: { Version: { Index: 5 }, Spec: { CAConfig }, TLSInfo: made } }
    })

    const { code, out } = await daemon.run(['swarm', 'ca', '--rotate'])

    const sent = daemon.asked.find(({ call }) => call.startsWith('POST'))
    expect(sent?.call).toBe('POST /swarm/update?version=5')
    expect(sent?.body).toEqual({
      CAConfig: { NodeCertExpiry: 7, ForceRotate: 3, SigningCACert: '' },
    })
    expect(code).toBe(0)
    expect(out.split('\n')).toEqual([
      expect.stringMatching(/^desired root digest: sha256:11507a0e/),
      'rotated TLS certificates: 2 out of 2 nodes',
      'rotated CA certificates: 1 out of 2 nodes',
      'rotated CA certificates: 2 out of 2 nodes',
      'new',
      '',
    ])
    for (const flag of ['--ca-cert=x', '--quiet', '--detach'])
      expect((await daemon.run(['swarm', 'ca', flag])).err).toContain(
        'can only be used with --rotate',
      )
    expect((await daemon.run(['swarm', 'ca', '--rotate', '--ca-key=/dev/null'])).err).toContain(
      '--ca-key and --external-ca need --ca-cert',
    )
    await daemon.close()
  })

  test('autolock shows and rotates the unlock key', async () => {
    const own = await CliSwarm.start(new TestBackend())
    const findKey = async (): Promise<string> => (await own.run('swarm', 'unlock-key', '-q')).out

    const updated = await own.run('swarm', 'update', '--autolock')
    const key = await findKey()
    expect(updated.out).toMatch(/^Swarm updated\.\nTo unlock a manager of this swarm/)
    expect(updated.out).toContain(`\n    ${key}\n`)
    const rotated = await own.run('swarm', 'unlock-key', '--rotate')
    expect(rotated.out).toContain('Successfully rotated manager unlock key.\n\nTo unlock')
    expect(rotated.out).toContain(await findKey())
    expect(await findKey()).not.toBe(key)

    const current = (await findKey()).trim()
    own.backend.node = { ...own.backend.node, state: 'locked', isManager: false }
    const wrong = await runCli(own.host, ['swarm', 'unlock'], { stdin: key })
    expect(wrong).toMatchObject({
      code: 1,
      err: 'Error response from daemon: invalid key provided\n',
    })
    // The simulated user types a stray character after the unlock key, and deletes it with
    // backspace.
    const unlocked = await runCli(own.host, ['swarm', 'unlock'], { answer: `${current}x\x7f\r` })
    expect(unlocked).toMatchObject({ code: 0, out: 'Enter unlock key: \n' })
    await own.run('swarm', 'update', '--autolock=false')
    expect((await own.run('swarm', 'unlock-key')).err).toBe('no unlock key is set\n')
    await own.close()
  })

  test('ca shows the root, and without autolock there is no unlock key', async () => {
    const root = '-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n'
    const daemon = await ScriptedDaemon.start(() => ({ body: { TLSInfo: { TrustRoot: root } } }))

    expect(await daemon.run(['swarm', 'ca'])).toEqual({ code: 0, err: '', out: root })
    expect((await swarm.run('swarm', 'unlock-key')).err).toBe('no unlock key is set\n')
    const unlock = await runCli(swarm.host, ['swarm', 'unlock'], { stdin: 'SWMKEY-1-x\n' })
    expect(unlock).toMatchObject({ code: 1, err: expect.stringContaining('not locked') })
    await daemon.close()
  })

  test('swarm update changes only the given settings', async () => {
    await swarm.run('swarm', 'update', '--task-history-limit', '9')
    await swarm.run('swarm', 'update', '--max-snapshots', '3', '--snapshot-interval', '5000')
    await swarm.run('swarm', 'update', '--log-driver', 'local', '--log-opt', 'max-size=9m')
    await swarm.run('swarm', 'update', '--log-opt', 'max-file=2')
    const { out } = await swarm.run('swarm', 'update', '--dispatcher-heartbeat', '3s')

    expect(out).toBe('Swarm updated.\n')
    const cluster = at(await swarm.json('info'), 'Swarm', 'Cluster', 'Spec')
    expect(numberAt(cluster, 'Orchestration', 'TaskHistoryRetentionLimit')).toBe(9)
    expect(numberAt(cluster, 'Dispatcher', 'HeartbeatPeriod')).toBe(3e9)
    expect(numberAt(cluster, 'Raft', 'SnapshotInterval')).toBe(5_000)
    expect(numberAt(cluster, 'Raft', 'KeepOldSnapshots')).toBe(3)
    expect(numberAt(cluster, 'Raft', 'LogEntriesForSlowFollowers')).toBe(500)
    expect(at(cluster, 'TaskDefaults')).toEqual({
      LogDriver: { Name: 'local', Options: { 'max-size': '9m', 'max-file': '2' } },
    })
  })

  test('info and version', async () => {
    const { out } = await swarm.run('info')

    expect(out).toMatch(/Swarm: active\n NodeID: +node1\n Is Manager: +true\n/)
    expect(out).toMatch(/ Default Address Pool: +10\.0\.0\.0\/8\n[\s\S]* {2}Election Tick: +10\n/)
    expect(out).toContain(' Manager Addresses:\n  10.0.0.1:2377\n')
    expect((await swarm.run('info', '-f', '{{.Swarm.LocalNodeState}}')).out).toBe('active\n')
    expect((await swarm.run('version', '-f', '{{.Server.ApiVersion}}')).out).toBe('1.55\n')
    expect((await swarm.run('version')).out).toMatch(/^Client: tsswarm\n[\s\S]*\nServer:\n/)
  })

  test('on a worker, the daemon’s error message is printed', async () => {
    swarm.backend.node = { ...swarm.backend.node, isManager: false }

    expect(await swarm.run('node', 'ls')).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringMatching(/^Error response from daemon: This node is not a swarm manager/),
    })
  })
})

describe('node', () => {
  test('ls prints a table', async () => {
    expect((await swarm.run('node', 'ls')).out).toBe(
      [
        'ID        HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION',
        'node1 *   alpha      Ready     Active         Leader           0.1.0',
        'node2     beta       Ready     Active                          0.1.0',
        '',
      ].join('\n'),
    )
  })

  test.each([
    [['-q'], 'node1\nnode2\n'],
    [['--filter', 'role=manager', '-q'], 'node1\n'],
    [['--format', '{{.Hostname}} {{.Self}}'], 'alpha true\nbeta false\n'],
    [
      ['--format', 'table {{.ID}}\\t{{.Status}}'],
      'ID        STATUS\nnode1     Ready\nnode2     Ready\n',
    ],
  ])('ls %s', async (flags, out) => {
    expect(await swarm.run('node', 'ls', ...flags)).toEqual({ code: 0, err: '', out })
  })

  test('ls --format raw prints a field per line, and only the ID with --quiet', async () => {
    const raw = await swarm.run('node', 'ls', '--format', 'raw', '--filter', 'role=worker')

    expect(raw.out).toBe(
      'node_id: node2\nhostname: beta\nstatus: Ready\navailability: Active\nmanager_status: \n\n',
    )
    expect((await swarm.run('node', 'ls', '-q', '--format', 'raw')).out).toBe(
      'node_id: node1\nnode_id: node2\n',
    )
  })

  test('ls defaults to the format in Docker’s config.json', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    const ls = (...flags: readonly string[]) =>
      runCli(swarm.host, ['node', 'ls', ...flags], { env: { DOCKER_CONFIG: folder } })
    writeFileSync(join(folder, 'config.json'), '{"nodesFormat": "{{.Hostname}}"}')

    const own = await ls()
    const given = [await ls('--format', '{{.ID}}'), await ls('-q')]
    writeFileSync(join(folder, 'config.json'), 'nonsense')
    const broken = await ls()

    rmSync(folder, { recursive: true })
    expect(own).toEqual({ code: 0, err: '', out: 'alpha\nbeta\n' })
    expect(given.map(({ out }) => out)).toEqual(['node1\nnode2\n', 'node1\nnode2\n'])
    expect(broken.out).toMatch(/^ID +HOSTNAME/)
    expect(broken.err).toBe(
      `WARNING: ${join(folder, 'config.json')} is not valid JSON: line 1, column 1: unexpected "n"\n`,
    )
  })

  test('ls --format json prints an object per line, --json an array', async () => {
    const { out } = await swarm.run('node', 'ls', '--format', 'json')

    expect(
      out
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line)),
    ).toMatchObject([
      { ID: 'node1', Self: true, ManagerStatus: 'Leader' },
      { ID: 'node2', Self: false, ManagerStatus: '' },
    ])
    expect(listAt(await swarm.json('node', 'ls')).map((node) => at(node, 'Spec', 'Role'))).toEqual([
      'manager',
      'worker',
    ])
  })

  test('inspect prints found objects and fails for missing ones', async () => {
    const { code, out, err } = await swarm.run('node', 'inspect', 'self', 'nobody', 'beta')

    expect(code).toBe(1)
    expect(JSON.parse(out)).toMatchObject([{ ID: 'node1' }, { ID: 'node2' }])
    expect(out).toMatch(/^\[\n {4}\{\n {8}"ID"/)
    expect(err).toBe('Error response from daemon: node nobody not found\n')
    expect((await swarm.run('node', 'inspect', '-f', '{{.Spec.Role}}', 'node2')).out).toBe(
      'worker\n',
    )
    expect((await swarm.run('node', 'inspect', '--pretty', 'self')).out).toContain('Hostname: ')
  })

  test('update sets availability, role and labels', async () => {
    const args = ['--availability', 'drain', '--label-add', 'z=a', '--label-add', 'y', 'beta']

    expect((await swarm.run('node', 'update', ...args)).out).toBe('beta\n')
    await swarm.run('node', 'update', '--label-rm', 'y', 'beta')

    const [node] = listAt(await swarm.json('node', 'inspect', 'beta'))
    expect(at(node, 'Spec')).toMatchObject({ Availability: 'drain', Labels: { z: 'a' } })
  })

  test('promote and demote print their results, and continue after an error', async () => {
    const promoted = await swarm.run('node', 'promote', 'beta', 'nobody', 'alpha')

    expect(promoted).toEqual({
      code: 1,
      out: 'Node beta promoted to a manager in the swarm.\nNode alpha is already a manager.\n',
      err: 'Error response from daemon: node nobody not found\n',
    })
    expect((await swarm.run('node', 'demote', 'beta')).out).toBe(
      'Manager beta demoted in the swarm.\n',
    )
  })

  test('rm is refused for a node that is up, unless forced', async () => {
    expect((await swarm.run('node', 'rm', 'beta')).code).toBe(1)
    expect((await swarm.run('node', 'rm', '--force', 'beta')).out).toBe('beta\n')
    expect((await swarm.run('node', 'ls', '-q')).out).toBe('node1\n')
  })

  test('ps lists the tasks of this node, of others, and fails for unknown ones', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'web', '--replicas', '4', 'img')

    const own = await swarm.run('node', 'ps', '--format', '{{.Name}} {{.Node}}')
    const others = await swarm.run('node', 'ps', '-q', 'beta', 'nobody')

    expect(own.out.trim().split('\n')).toHaveLength(2)
    expect(own.out).toMatch(/^web\.\d alpha\n/)
    expect(others.code).toBe(1)
    expect(others.out.trim().split('\n')).toHaveLength(2)
  })
})

describe('service', () => {
  test('create waits and prints its progress line by line', async () => {
    const { code, out } = await swarm.run('service', 'create', '--name', 'web', 'nginx:1.27')

    expect(code).toBe(0)
    const id = textAt(listAt(await swarm.json('service', 'ls'))[0], 'ID')
    expect(out).toBe(
      [
        id,
        'overall progress: 1 out of 1 tasks',
        '1/1: running',
        'verify: Waiting to verify that tasks are stable...',
        'verify: Service web converged',
        '',
      ].join('\n'),
    )
  })

  test('create redraws its progress on a terminal', async () => {
    const args = ['service', 'create', '--name', 'web', 'nginx:1.27']
    const { out } = await runCli(swarm.host, args, { columns: 60 })

    const lines = out.split('\n')
    expect(lines[1]).toBe('\x1b[2Koverall progress: 1 out of 1 tasks')
    expect(lines[2]?.startsWith('\x1b[2K\x1b[32m1/1: running   [===')).toBe(true)
    expect(stripVTControlCharacters(lines[2] ?? '')).toHaveLength(59)
    expect(out).toContain('\x1b[3A\x1b[2Koverall progress')
    expect(out).toContain('verify: Waiting 3 seconds')
  })

  test('create -q and --json wait without progress, and --detach does not wait', async () => {
    const quiet = await swarm.run('service', 'create', '-q', '--name', 'a', 'img')
    const json = await swarm.run('service', 'create', '--json', '--name', 'b', 'img')
    const detached = await swarm.run('service', 'create', '-d', '--name', 'c', 'img')

    for (const text of [quiet.out, `${JSON.parse(json.out).ID}\n`, detached.out])
      expect(text).toMatch(/^[0-9a-z]{25}\n$/)
  })

  test('errors of the daemon are printed unchanged, with exit code 1', async () => {
    const bad = [
      ['--name', '-x', 'img'],
      ['--constraint', 'nonsense', 'img'],
      ['-p', '80:80', 'img'],
      ['--limit-memory', '1k', 'img'],
      ['IMG'],
    ]
    for (const flags of bad)
      expect(await swarm.run('service', 'create', '-d', ...flags)).toMatchObject({
        code: 1,
        out: '',
        err: expect.stringMatching(/^Error response from daemon: \S.+\n$/),
      })
  })

  test('ls prints a table sorted by name', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'web10', 'nginx:1.27')
    await swarm.run(
      'service',
      'create',
      '-d',
      '--name',
      'web9',
      '--mode',
      'global',
      '-l',
      'a=b',
      'x',
    )

    expect(
      (await swarm.run('service', 'ls')).out.replaceAll(/^[0-9a-z]{12}/gm, '############'),
    ).toBe(
      [
        'ID             NAME      MODE         REPLICAS   IMAGE        PORTS',
        '############   web9      global       2/2        x            ',
        '############   web10     replicated   1/1        nginx:1.27   ',
        '',
      ].join('\n'),
    )
    const labels = await swarm.run('service', 'ls', '--format', '{{.Label "a"}}|{{.Labels}}')
    expect(labels.out).toBe('b|a=b\n|\n')
    expect((await swarm.run('service', 'ls', '-q', '--filter', 'name=web1')).out).toMatch(
      /^[0-9a-z]{12}\n$/,
    )
  })

  test('ps shows history under the newest task of a slot', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'web', '--replicas', '2', 'nginx:1')
    await swarm.run('service', 'update', '-d', '--image', 'nginx:2', 'web')

    const format = '{{.Name}}|{{.Image}}|{{.DesiredState}}|{{.CurrentState}}'
    const { out } = await swarm.run('service', 'ps', '--format', format, 'web')

    expect(out).toBe(
      [
        'web.1|nginx:2|Running|Running less than a second ago',
        ' \\_ web.1|nginx:1|Shutdown|Shutdown less than a second ago',
        'web.2|nginx:2|Running|Running less than a second ago',
        ' \\_ web.2|nginx:1|Shutdown|Shutdown less than a second ago',
        '',
      ].join('\n'),
    )
    const running = ['--filter', 'desired-state=running', '--filter', 'node=self']
    expect((await swarm.run('service', 'ps', '-q', ...running, 'web')).out).toMatch(/^\w{12}\n$/)
  })

  test('ps prints found services and names missing ones', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'web', 'img')

    const { code, out, err } = await swarm.run('service', 'ps', 'web', 'nothing')

    expect([code, err]).toEqual([1, 'no such service: nothing\n'])
    expect(out).toMatch(
      /^ID +NAME +IMAGE +NODE +DESIRED STATE +CURRENT STATE +ERROR +PORTS\n\w{12} +web\.1/,
    )
  })

  test('ps and inspect --pretty print only the error if nothing is found', async () => {
    expect(await swarm.run('service', 'ps', 'no')).toMatchObject({ out: '', code: 1 })
    expect(await swarm.run('node', 'ps', 'no')).toMatchObject({ out: '', code: 1 })
    expect(await swarm.run('service', 'inspect', '--pretty', 'no')).toMatchObject({ out: '' })
  })

  test('inspect --pretty names networks, limits, kernel parameters and the log driver', async () => {
    await swarm.run('network', 'create', 'front')
    const flags = ['--network', 'front', '--ulimit', 'nofile=10:20', '--sysctl', 'kernel.msgmax=1']
    const log = ['--log-driver', 'local', '--log-opt', 'max-size=1m']
    await swarm.run('service', 'create', '-d', '--name', 'web', ...flags, ...log, 'img')

    const { out } = await swarm.run('service', 'inspect', '--pretty', 'web')

    expect(out).toContain('SysCtls:\n kernel.msgmax: 1\nUlimits:\n nofile: 10:20\n')
    expect(out).toMatch(/Log Driver:\n Name: +local\n LogOpts:\n {2}max-size: 1m\n/)
    expect(out).toMatch(/\nNetworks: +front\n/)
  })

  test('ps shows the progress of a task’s image pull', async () => {
    const status = { State: 'preparing', Message: 'preparing: 60 % of 500 MB pulled' }
    const daemon = await ScriptedDaemon.start(({ call }) => {
      if (call === 'GET /services/web') return { body: { ID: 's1', Spec: { Name: 'web' } } }
      return { body: call.startsWith('GET /tasks') ? [{ ID: 't1', Status: status }] : [] }
    })

    const { out } = await daemon.run(['service', 'ps', '--format', '{{.CurrentState}}', 'web'])

    expect(out).toBe('Preparing (60 % of 500 MB pulled)\n')
    await daemon.close()
  })

  test('ps --json includes names that the API does not provide', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'web', 'img')

    const [task] = listAt(await swarm.json('service', 'ps', 'web'))

    expect(task).toMatchObject({ Name: 'web.1', NodeName: expect.stringMatching(/alpha|beta/) })
  })

  test('scale scales several services and waits for them', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'a', 'img')
    await swarm.run('service', 'create', '-d', '--name', 'b', '--mode', 'global', 'img')

    const { code, out, err } = await swarm.run('service', 'scale', 'a=3', 'b=2', 'c=1')

    expect(code).toBe(1)
    expect(out).toMatch(/^a scaled to 3\noverall progress: 3 out of 3 tasks\n/)
    expect(err).toBe(
      'b: scale can only be used with replicated or replicated-job mode\nError response from daemon: service c not found\n',
    )
    expect((await swarm.run('service', 'ls', '--format', '{{.Replicas}}')).out).toBe('3/3\n2/2\n')
  })

  test('scale uses the last number if a service is named twice', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'a', 'img')

    expect((await swarm.run('service', 'scale', '-d', 'a=3', 'a=2')).out).toBe('a scaled to 2\n')
  })

  test('update waits too, and rm removes', async () => {
    await swarm.run('service', 'create', '-d', '--name', 'web', 'img')

    const updated = await swarm.run('service', 'update', '--force', 'web')
    const removed = await swarm.run('service', 'rm', 'web', 'web')

    expect(updated.out).toMatch(
      /^web\noverall progress: 1 out of 1 tasks\n[\s\S]*converged\nservice web: verified\n$/,
    )
    expect(removed).toEqual({
      code: 1,
      out: 'web\n',
      err: 'Error response from daemon: service web not found\n',
    })
  })

  test('inspect shows defaults, pretty or by a template', async () => {
    const flags = [
      ...['--limit-memory', '64m', '--mount', 'type=tmpfs,target=/t', '-e', 'A=1'],
      ...['--health-cmd', 'true', '--health-timeout', '5s'],
    ]
    await swarm.run('service', 'create', '-d', '--name', 'web', ...flags, 'img', 'sh', '-c', 'x')

    const [service] = listAt(await swarm.json('service', 'inspect', 'web'))
    const pretty = await swarm.run('service', 'inspect', '--pretty', 'web')

    expect(numberAt(service, 'Spec', 'UpdateConfig', 'Parallelism')).toBe(1)
    expect(pretty.out).toContain('\nContainerSpec:\n Image:             img\n')
    expect(pretty.out).toContain('\n Limits:\n  Memory: 64MiB\n')
    expect(pretty.out).toContain('\nHealthcheck:\n Test:    CMD-SHELL true\n Timeout: 5s\n')
    expect(pretty.out).not.toMatch(/:\n\n|\n\n.*:/)
    const both = await swarm.run('service', 'inspect', '--pretty', '-f', 'x', 'web')
    expect([both.code, both.err]).toEqual([
      125,
      expect.stringContaining('--format is incompatible'),
    ])
  })
})

describe('progress', () => {
  const service = (status: JsonObject): Json => ({
    ID: 'abc',
    Version: { Index: 1 },
    Spec: { Name: 'web', Mode: { Replicated: { Replicas: 1 } } },
    UpdateStatus: status,
  })

  test('a paused update is exit code 1, on stderr', async () => {
    const daemon = await ScriptedDaemon.start(({ call }) =>
      call.startsWith('GET /services')
        ? { body: service({ State: 'paused', Message: 'update paused due to failure' }) }
        : { body: [] },
    )

    const { code, err } = await daemon.run(['service', 'update', '--force', 'web'])

    expect([code, err]).toEqual([1, 'service update paused: update paused due to failure\n'])
    await daemon.close()
  })

  test('the wait survives an election, but not a longer outage', async () => {
    let failures = 20
    const daemon = await ScriptedDaemon.start(({ call }) => {
      if (call.startsWith('POST')) return { status: 201, body: { ID: 'abc' } }
      failures -= 1
      if (failures >= 0) return { status: 503, body: { message: 'the swarm has no leader' } }
      return { body: call.startsWith('GET /services') ? service({ State: 'completed' }) : [] }
    })
    const args = ['service', 'create', '-q', '--no-resolve-image', 'img']

    expect((await daemon.run(args)).err).toBe('')
    failures = 1_000_000
    expect(await daemon.run(args)).toMatchObject({
      code: 1,
      err: 'Error response from daemon: the swarm has no leader\n',
    })
    await daemon.close()
  })

  test('Ctrl-C ends only the wait and says so, with exit code 0', async () => {
    const daemon = await ScriptedDaemon.start(({ call }) =>
      call.startsWith('GET /services') ? { body: service({}) } : { body: [] },
    )

    const args = ['service', 'update', '--force', 'web']
    const { code, out } = await daemon.run(args, { onSleep: (interrupt) => interrupt() })

    expect(code).toBe(0)
    expect(out).toMatch(
      /Operation continuing in background\.\nUse `tsswarm service ps web` to check progress\.\n$/,
    )
    expect(daemon.calls.at(-3)).toBe('GET /services/abc')
    expect(daemon.calls).toContain('GET /tasks?filters={"service":["abc"],"_up-to-date":["true"]}')
    await daemon.close()
  })
})

describe('config and secret', () => {
  test('are created from a file or standard input, listed, shown and removed', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    writeFileSync(join(folder, 'app.conf'), 'key = 1\n')

    const config = await swarm.run('config', 'create', '-l', 'a=b', 'app', join(folder, 'app.conf'))
    const secret = await runCli(swarm.host, ['secret', 'create', 'token', '-'], { stdin: 's3cret' })

    rmSync(folder, { recursive: true })
    expect(config.out).toMatch(/^[0-9a-z]{25}\n$/)
    expect((await swarm.run('config', 'inspect', '--pretty', 'app')).out).toMatch(
      /Data:\nkey = 1\n/,
    )
    expect((await swarm.run('config', 'ls')).out).toMatch(
      /^ID +NAME +CREATED +UPDATED\n[0-9a-z]{25} +app +.* ago +.* ago\n$/,
    )
    const shown = await swarm.run('secret', 'inspect', secret.out.trim())
    expect(shown.out).not.toContain(Buffer.from('s3cret').toString('base64'))
    expect((await swarm.run('secret', 'ls')).out).toMatch(/^ID +NAME +DRIVER +CREATED +UPDATED\n/)
    expect((await swarm.run('secret', 'ls', '--format', '{{.Name}}')).out).toBe('token\n')
    expect(await swarm.run('secret', 'rm', 'token', 'token')).toMatchObject({
      code: 1,
      out: 'token\n',
    })
  })

  test('are added to services by name, and cannot be removed while in use', async () => {
    for (const name of ['key-1', 'key-2'])
      await runCli(swarm.host, ['secret', 'create', name, '-'], { stdin: name })
    await runCli(swarm.host, ['config', 'create', 'Motd', '-'], { stdin: 'hello' })
    const given = ['--secret', 'source=key-1,target=key', '--config', 'Motd'] as const
    const change = ['--secret-rm', 'key-1', '--secret-add', 'source=key-2,target=key'] as const

    const missing = await swarm.run('service', 'create', '--secret', 'key', 'a')
    await swarm.run('service', 'create', '--name', 'web', ...given, 'a')
    const inUse = await swarm.run('secret', 'rm', 'key-1')
    await swarm.run('service', 'update', ...change, '--config-rm', 'Motd', 'web')

    expect(missing).toMatchObject({
      code: 1,
      err: expect.stringContaining('secret not found: key'),
    })
    expect(inUse.err).toContain("secret 'key-1' is in use by the following service: web")
    const shown = await swarm.run('service', 'inspect', '--pretty', 'web')
    expect(shown.out).toMatch(/Secrets:\n +key: +key-2\n/)
    expect(shown.out).not.toContain('Motd')
    expect((await swarm.run('secret', 'rm', 'key-1')).code).toBe(0)
  })

  test('can get new data, another type of data, or new labels', async () => {
    const pipe = (stdin: string, ...args: readonly string[]) => runCli(swarm.host, args, { stdin })
    await pipe('v1', 'config', 'create', '-l', 'a=1', '--template-driver', 'golang', 'app', '-')

    const replaced = await pipe('v2', 'config', 'update', '--label-add', 'b=2', 'app', '-')
    const labelled = await swarm.run('config', 'update', '--label-rm', 'a', 'app')
    const plain = await pipe('{{', 'config', 'update', '--template-driver', '', 'app', '-')

    expect(replaced.out).toMatch(/^[0-9a-z]{25}\n$/)
    expect(labelled.out).toBe(replaced.out)
    expect(plain.code).toBe(0)
    const [spec] = JSON.parse((await swarm.run('config', 'inspect', 'app')).out)
    expect(spec).toMatchObject({ Spec: { Labels: { b: '2' }, Data: 'e3s=' } })
    expect(spec.Spec.Templating).toBeUndefined()
    expect(await swarm.run('config', 'update', 'app')).toMatchObject({
      code: 125,
      err: expect.stringContaining('nothing to change: specify a file'),
    })
    expect((await pipe('', 'config', 'update', 'app', '-')).err).toContain('larger than 0')
  })

  test('a missing file and terminal input are usage errors, but a duplicate name is not', async () => {
    expect((await swarm.run('config', 'create', 'a', '/nowhere')).code).toBe(125)
    const typed = await runCli(swarm.host, ['secret', 'create', 'a'], { answer: 'x\n' })
    expect(typed.err).toContain('standard input is a terminal')
    const create = () => runCli(swarm.host, ['config', 'create', 'a', '-'], { stdin: 'x' })
    await create()
    expect((await create()).code).toBe(1)
  })
})

describe('network', () => {
  test('is created, listed, shown and removed', async () => {
    const made = await swarm.run(
      'network',
      'create',
      '--subnet',
      '10.9.0.0/24',
      '--label',
      'of=web',
      'front',
    )
    await swarm.run(
      'service',
      'create',
      '--name',
      'web',
      '--network',
      'name=front,alias=www',
      'nginx',
    )

    expect(made.out).toMatch(/^[0-9a-z]{25}\n$/)
    expect((await swarm.run('network', 'ls', '-f', 'name=front')).out).toMatch(
      /^NETWORK ID +NAME +DRIVER +SCOPE\n[0-9a-z]{12} +front +overlay +swarm\n$/,
    )
    expect((await swarm.run('network', 'inspect', '--pretty', '-v', 'front')).out).toMatch(
      /Subnets: +10\.9\.0\.0\/24\nLabels:\n of: +web\n[\s\S]*Services:\n web: +10\.9\.0\.2\n/,
    )
    expect((await swarm.run('network', 'rm', 'front')).err).toContain('in use by service web')
    await swarm.run(
      'service',
      'update',
      '-d',
      '--network-rm',
      'front',
      '--endpoint-mode',
      'dnsrr',
      'web',
    )
    const spec = '{{json .Spec.TaskTemplate.Networks}} {{.Spec.EndpointSpec.Mode}}'
    expect((await swarm.run('service', 'inspect', '-f', spec, 'web')).out).toBe('null dnsrr\n')
    expect((await swarm.run('network', 'rm', 'front')).out).toBe('front\n')
  })

  test('a subnet that overlaps with a route of a node gives a warning', async () => {
    const nodes = [node({ id: 'node1', description: { routes: ['10.9.0.0/16'] } })]
    const own = await CliSwarm.start(new TestBackend({ ...SMALL_WORLD, nodes }))

    const made = await own.run('network', 'create', '--subnet', '10.9.1.0/24', 'front')

    expect(made).toMatchObject({ code: 0, out: expect.stringMatching(/^[0-9a-z]{25}\n$/) })
    expect(made.err).toMatch(/^WARNING: network "front" \(10.9.1.0\/24\) overlaps with .*\(node1\)/)
    expect((await own.run('network', 'inspect', '--pretty', 'front')).out).toMatch(/Warnings: +net/)
    await own.close()
  })

  test('errors for incompatible flags name the cause', async () => {
    const lost = await swarm.run('network', 'create', '--gateway', '10.9.0.1', 'a')

    expect(lost.err).toContain('no matching subnet for "10.9.0.1"')
    expect((await swarm.run('network', 'create', '--ipam-driver', 'x', 'a')).err).toContain(
      'an overlay network cannot use "x"',
    )
  })

  test('a macvlan network is created from a config-only one, as in Docker', async () => {
    const subnet = ['--subnet', '192.168.100.0/24', '--ip-range', '192.168.100.64/26'] as const
    const parent = ['-o', 'parent=eth0.100'] as const
    await swarm.run('network', 'create', '--config-only', ...subnet, ...parent, 'lan-config')
    const made = ['--scope', 'swarm', '--config-from', 'lan-config', '--attachable'] as const
    await swarm.run('network', 'create', '-d', 'macvlan', ...made, 'lan')

    const columns = '{{.Name}} {{.Driver}} {{.Scope}}'
    const { out } = await swarm.run('network', 'ls', '-f', 'name=lan', '--format', columns)
    expect(out).toBe('lan macvlan swarm\nlan-config null local\n')
    expect((await swarm.run('network', 'rm', 'lan', 'lan-config')).out).toBe('lan\nlan-config\n')
  })
})

describe('volume', () => {
  test('is created, listed, shown and removed', async () => {
    const options = ['-o', 'type=nfs', '--opt', 'device=:/', '-o', 'o=addr=nas,rw'] as const
    await swarm.run('volume', 'create', ...options, '--label', 'of=web', 'shared')

    const unnamed = await swarm.run('volume', 'create')
    const refused = await swarm.run('volume', 'create', '--group', 'a')

    expect(unnamed.out).toMatch(/^[0-9a-f]{64}\n$/)
    expect(refused.err).toContain('--group is a Docker flag that is not supported yet')
    expect((await swarm.run('volume', 'ls', '-f', 'name=shared')).out).toBe(
      'DRIVER    VOLUME NAME\nlocal     shared\n',
    )
    expect(
      (await swarm.run('volume', 'ls', '--format', '{{.Size}} {{.Label "of"}}')).out,
    ).toContain('N/A web\n')
    expect((await swarm.run('volume', 'inspect', '--pretty', 'shared')).out).toMatch(
      /Labels:\n of: +web\nOptions:\n device: +:\/\n o: +addr=nas,rw\n type: +nfs\n/,
    )
    expect(await swarm.run('volume', 'rm', 'shared', 'shared')).toEqual({
      code: 1,
      out: 'shared\n',
      err: 'Error response from daemon: get shared: no such volume\n',
    })
    expect((await swarm.run('volume', 'rm', '--force', 'shared')).code).toBe(0)
  })

  test('prune asks first, and keeps named and used volumes', async () => {
    for (const name of ['used', 'named']) await swarm.run('volume', 'create', name)
    const unnamed = (await swarm.run('volume', 'create')).out
    await swarm.backend.volumes.refer('used', 't1')

    const cancelled = await runCli(swarm.host, ['volume', 'prune'], { answer: 'n\n' })
    const asked = await runCli(swarm.host, ['volume', 'prune'], { answer: 'y\n' })
    const all = await swarm.run('volume', 'prune', '-a', '-f')

    expect(cancelled).toMatchObject({ code: 1, out: '' })
    expect(cancelled.err).toMatch(
      /anonymous local volumes .+\[y\/N\] volume prune has been cancelled\n$/s,
    )
    expect(asked.out).toBe(`Deleted Volumes:\n${unnamed}\nTotal reclaimed space: 4.096kB\n`)
    expect(all.out).toBe('Deleted Volumes:\nnamed\n\nTotal reclaimed space: 4.096kB\n')
  })
})

describe('before something is destroyed', () => {
  test.each([
    ['network prune', '--force'],
    ['volume prune', '--force'],
    ['network rm ingress', '--force'],
    ['volume rm gone', '--yes'],
    ['secret rm gone', '--yes'],
    ['leave --force', '--yes'],
  ])('%s prompts on a terminal, unless %s is given', async (command, flag) => {
    const at = await CliSwarm.start()
    await at.run('network', 'create', '-d', 'overlay', '--ingress', 'ingress')
    await runCli(at.host, ['secret', 'create', 'gone', '-'], { stdin: 'x' })
    await at.run('volume', 'create', 'gone')
    const run = (answer: string, ...more: readonly string[]) =>
      runCli(at.host, [...command.split(' '), ...more], { answer })

    const refused = await run('\n')
    const agreed = await run('n\n', flag)
    await at.close()

    expect(refused).toMatchObject({ code: 1, out: '' })
    expect(refused.err).toMatch(/^WARNING! .+\[y\/N\] .+ has been cancelled\n$/s)
    expect(agreed).toMatchObject({ code: 0, err: '' })
  })

  test.each(['volume rm nosuch', 'secret rm nosuch', 'network rm nosuch'])(
    '%s reports a missing object without asking for confirmation',
    async (command) => {
      const { code, err } = await runCli(swarm.host, command.split(' '), { answer: 'n\n' })

      expect(code).toBe(1)
      expect(err).toMatch(/^Error response from daemon: .*(?:not found|no such volume)\n$/)
    },
  )

  test('without a terminal there is no prompt, and --force is required where Docker would prompt', async () => {
    await swarm.run('volume', 'create', 'piped')

    const prune = await runCli(swarm.host, ['volume', 'prune'], { stdin: 'y\n' })
    const remove = await runCli(swarm.host, ['volume', 'rm', 'piped'], { stdin: 'n\n' })

    expect(prune).toEqual({
      code: 1,
      out: '',
      err: 'volume prune asks for confirmation before it removes anything, and standard input is not a terminal: add --force\n',
    })
    expect(remove).toEqual({ code: 0, out: 'piped\n', err: '' })
  })
})
