/**
 * Tests how `service create` and `service update` turn their flags into service specs. Also checks
 * that the real API code accepts the resulting specs.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { at, isObject, type Json, setAt } from '../../lib/json/json.ts'
import { CliSwarm, ScriptedDaemon } from '../../test/cli-world.ts'

const BARE: Json = {
  Labels: {},
  TaskTemplate: { ContainerSpec: { Image: 'img' } },
  Mode: { Replicated: { Replicas: 1 } },
}
const CONTAINER = ['TaskTemplate', 'ContainerSpec']
const RESTART = { Condition: 'any', Delay: 5e9 }
const UPDATE = {
  Parallelism: 1,
  Delay: 0,
  Monitor: 5e9,
  MaxFailureRatio: 0,
}

type Row = readonly [readonly string[], readonly (readonly [readonly string[], Json])[]]

const CREATE: readonly Row[] = [
  [[], []],
  [['--name', 'web'], [[['Name'], 'web']]],
  [['--replicas', '0'], [[['Mode', 'Replicated', 'Replicas'], 0]]],
  [
    ['--mode', 'replicated-job'],
    [[['Mode'], { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } }]],
  ],
  [
    ['--mode', 'replicated-job', '--replicas', '7'],
    [[['Mode'], { ReplicatedJob: { MaxConcurrent: 7, TotalCompletions: 7 } }]],
  ],
  [
    ['--mode', 'replicated-job', '--replicas', '7', '--max-concurrent', '2'],
    [[['Mode'], { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 7 } }]],
  ],
  [['--mode', 'global-job'], [[['Mode'], { GlobalJob: {} }]]],
  [['--mode', 'global'], [[['Mode'], { Global: {} }]]],
  [['-l', 'a=1', '--label', 'b'], [[['Labels'], { a: '1', b: '' }]]],
  [['--container-label', 'c=2'], [[[...CONTAINER, 'Labels'], { c: '2' }]]],
  [
    ['-e', 'A=1', '--env', 'B=x=y'],
    [
      [
        [...CONTAINER, 'Env'],
        ['A=1', 'B=x=y'],
      ],
    ],
  ],
  [
    ['--entrypoint', `sh -c 'a b'`],
    [
      [
        [...CONTAINER, 'Command'],
        ['sh', '-c', 'a b'],
      ],
    ],
  ],
  [['-u', '1000:1000'], [[[...CONTAINER, 'User'], '1000:1000']]],
  [['-w', '/srv'], [[[...CONTAINER, 'Dir'], '/srv']]],
  [['--hostname', 'h'], [[[...CONTAINER, 'Hostname'], 'h']]],
  [['--read-only'], [[[...CONTAINER, 'ReadOnly'], true]]],
  [['--init'], [[[...CONTAINER, 'Init'], true]]],
  [['--rebalance'], [[['TaskTemplate', 'Placement', 'Rebalance'], true]]],
  [
    ['-t', '--interactive'],
    [
      [[...CONTAINER, 'TTY'], true],
      [[...CONTAINER, 'OpenStdin'], true],
    ],
  ],
  [
    ['--log-driver', 'local', '--log-opt', 'max-size=20m', '--log-opt', 'max-file=3'],
    [
      [
        ['TaskTemplate', 'LogDriver'],
        { Name: 'local', Options: { 'max-size': '20m', 'max-file': '3' } },
      ],
    ],
  ],
  [
    ['--log-opt', 'max-size=20m'],
    [[['TaskTemplate', 'LogDriver'], { Options: { 'max-size': '20m' } }]],
  ],
  [['--privileged'], [[[...CONTAINER, 'Privileged'], true]]],
  [
    [
      ...['--security-opt', 'no-new-privileges:true', '--security-opt', 'apparmor=unconfined'],
      ...['--security-opt', 'seccomp=unconfined'],
    ],
    [
      [
        [...CONTAINER, 'Privileges'],
        {
          NoNewPrivileges: true,
          AppArmor: { Mode: 'disabled' },
          Seccomp: { Mode: 'unconfined' },
        },
      ],
    ],
  ],
  [['--pid', 'host', '--ipc', 'private'], [[[...CONTAINER, 'PidMode'], 'host']]],
  [['--shm-size', '1g'], [[[...CONTAINER, 'ShmSize'], 2 ** 30]]],
  [['--storage-opt', 'size=1g'], [[[...CONTAINER, 'StorageOpt'], { size: '1073741824' }]]],
  [['--storage-opt', ''], []],
  [['--cpuset-cpus', '0'], [[['TaskTemplate', 'Resources'], { CpusetCpus: '0' }]]],
  [
    [
      ...['--device', '/dev/a', '--device', '/dev/b:r', '--device', '/dev/c:/dev/d:rw'],
      ...['--device', '/dev/e:/dev/f', '--device', 'nvidia.com/gpu=0:1'],
    ],
    [
      [
        [...CONTAINER, 'Devices'],
        [
          { PathOnHost: '/dev/a' },
          { PathOnHost: '/dev/b', CgroupPermissions: 'r' },
          { PathOnHost: '/dev/c', PathInContainer: '/dev/d', CgroupPermissions: 'rw' },
          { PathOnHost: '/dev/e', PathInContainer: '/dev/f' },
          { PathOnHost: 'nvidia.com/gpu=0:1' },
        ],
      ],
    ],
  ],
  [['--stop-signal', 'SIGINT'], [[[...CONTAINER, 'StopSignal'], 'SIGINT']]],
  [['--stop-grace-period', '1m'], [[[...CONTAINER, 'StopGracePeriod'], 60e9]]],
  [['--cap-add', 'net_admin'], [[[...CONTAINER, 'CapabilityAdd'], ['CAP_NET_ADMIN']]]],
  [['--cap-drop', 'ALL'], [[[...CONTAINER, 'CapabilityDrop'], ['ALL']]]],
  [
    ['--host', 'db:10.0.0.1', '--host', 'six:[::1]'],
    [
      [
        [...CONTAINER, 'Hosts'],
        ['10.0.0.1 db', '::1 six'],
      ],
    ],
  ],
  [
    ['--dns', '10.0.0.2', '--dns-search', 'lan', '--dns-option', 'ndots:3'],
    [
      [
        [...CONTAINER, 'DNSConfig'],
        { Nameservers: ['10.0.0.2'], Search: ['lan'], Options: ['ndots:3'] },
      ],
    ],
  ],
  [['--group', 'audio'], [[[...CONTAINER, 'Groups'], ['audio']]]],
  [
    ['--sysctl', 'net.core.somaxconn=9'],
    [[[...CONTAINER, 'Sysctls'], { 'net.core.somaxconn': '9' }]],
  ],
  [
    ['--ulimit', 'nofile=5:6'],
    [[[...CONTAINER, 'Ulimits'], [{ Name: 'nofile', Soft: 5, Hard: 6 }]]],
  ],
  [['--ulimit', 'core=-1'], [[[...CONTAINER, 'Ulimits'], [{ Name: 'core', Soft: -1, Hard: -1 }]]]],
  [['--reach', 'swarm-ports'], [[[...CONTAINER, 'Reach'], ['swarm-ports']]]],
  [['--oom-score-adj', '-5'], [[[...CONTAINER, 'OomScoreAdj'], -5]]],
  [['--no-healthcheck'], [[[...CONTAINER, 'Healthcheck'], { Test: ['NONE'] }]]],
  [['--health-retries', '2'], [[[...CONTAINER, 'Healthcheck'], { Retries: 2 }]]],
  [
    [
      ...['--health-cmd', 'curl -f localhost || exit 1', '--health-interval', '1m'],
      ...['--health-timeout', '500ms', '--health-retries', '5', '--health-start-period', '2s'],
      ...['--health-start-interval', '1s'],
    ],
    [
      [
        [...CONTAINER, 'Healthcheck'],
        {
          Test: ['CMD-SHELL', 'curl -f localhost || exit 1'],
          Interval: 60e9,
          Timeout: 5e8,
          Retries: 5,
          StartPeriod: 2e9,
          StartInterval: 1e9,
        },
      ],
    ],
  ],
  [
    ['--mount', 'type=tmpfs,target=/t'],
    [[[...CONTAINER, 'Mounts'], [{ Type: 'tmpfs', Target: '/t' }]]],
  ],
  [
    ['--limit-cpu', '0.5', '--limit-memory', '64m', '--limit-pids', '100'],
    [[['TaskTemplate', 'Resources', 'Limits'], { NanoCPUs: 5e8, MemoryBytes: 2 ** 26, Pids: 100 }]],
  ],
  [
    ['--limit-memory', '64m', '--memory-swap', '1m', '--memory-swappiness', '0'],
    [
      [
        ['TaskTemplate', 'Resources'],
        { Limits: { MemoryBytes: 2 ** 26 }, SwapBytes: 2 ** 20, MemorySwappiness: 0 },
      ],
    ],
  ],
  [
    ['--reserve-cpu', '1', '--reserve-memory', '32m'],
    [[['TaskTemplate', 'Resources', 'Reservations'], { NanoCPUs: 1e9, MemoryBytes: 2 ** 25 }]],
  ],
  [
    ['--constraint', 'node.role==worker', '--replicas-max-per-node', '2'],
    [[['TaskTemplate', 'Placement'], { Constraints: ['node.role==worker'], MaxReplicas: 2 }]],
  ],
  [
    [
      ...[
        '--placement-pref',
        'spread=node.labels.zone',
        '--placement-pref',
        'spread=node.labels.rack',
      ],
      ...['--placement-strategy', 'binpack', '--affinity', 'service=db', '--anti-affinity'],
      'service=web',
    ],
    [
      [
        ['TaskTemplate', 'Placement'],
        {
          Preferences: [
            { Spread: { SpreadDescriptor: 'node.labels.zone' } },
            { Spread: { SpreadDescriptor: 'node.labels.rack' } },
          ],
          Strategy: 'binpack',
          Affinities: [{ Service: 'db' }, { Service: 'web', Anti: true }],
        },
      ],
    ],
  ],
  [
    ['--generic-resource', 'GPU=2', '--generic-resource', 'SSD=1'],
    [
      [
        ['TaskTemplate', 'Resources', 'Reservations', 'GenericResources'],
        [
          { DiscreteResourceSpec: { Kind: 'GPU', Value: 2 } },
          { DiscreteResourceSpec: { Kind: 'SSD', Value: 1 } },
        ],
      ],
    ],
  ],
  [['--max-unavailable', '2'], [[['DisruptionBudget'], { MaxUnavailable: 2 }]]],
  [
    ['--restart-condition', 'on-failure'],
    [[['TaskTemplate', 'RestartPolicy'], { ...RESTART, Condition: 'on-failure' }]],
  ],
  [
    ['--restart-max-attempts', '3', '--restart-window', '2m', '--restart-delay', '1s'],
    [
      [
        ['TaskTemplate', 'RestartPolicy'],
        { ...RESTART, Delay: 1e9, MaxAttempts: 3, Window: 120e9 },
      ],
    ],
  ],
  [
    ['--restart-delay', '1s', '--restart-max-delay', '5m'],
    [[['TaskTemplate', 'RestartPolicy'], { ...RESTART, Delay: 1e9, MaxDelay: 300e9 }]],
  ],
  [
    ['--disconnect-lost-after', '5m', '--disconnect-keep', 'original'],
    [[['TaskTemplate', 'Disconnect'], { LostAfter: 300e9, Keep: 'original' }]],
  ],
  [['--disconnect-stop-after', '30s'], [[['TaskTemplate', 'Disconnect'], { StopAfter: 30e9 }]]],
  [['--update-delay', '10s'], [[['UpdateConfig'], { ...UPDATE, Delay: 10e9 }]]],
  [
    ['--update-failure-action', 'rollback', '--rollback-parallelism', '0'],
    [
      [['UpdateConfig'], { ...UPDATE, FailureAction: 'rollback' }],
      [['RollbackConfig'], { ...UPDATE, FailureAction: 'pause', Parallelism: 0 }],
    ],
  ],
  [
    [
      ...['--update-parallelism', '0', '--update-order', 'start-first', '--update-monitor', '1s'],
      ...['--update-failure-action', 'continue', '--update-max-failure-ratio', '0.2'],
    ],
    [
      [
        ['UpdateConfig'],
        {
          ...UPDATE,
          Parallelism: 0,
          Order: 'start-first',
          Monitor: 1e9,
          FailureAction: 'continue',
          MaxFailureRatio: 0.2,
        },
      ],
    ],
  ],
  [
    ['-p', 'target=80,published=8080,mode=host'],
    [
      [
        ['EndpointSpec'],
        {
          Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 8080, PublishMode: 'host' }],
        },
      ],
    ],
  ],
  [['--network', 'host'], [[['TaskTemplate', 'Networks'], [{ Target: 'host' }]]]],
  [['--no-resolve-image'], []],
]

function specOf(changes: Row[1]): Json {
  return changes.reduce<Json>((spec, [path, value]) => setAt(spec, path, value), BARE)
}

describe('service create', () => {
  let daemon: ScriptedDaemon
  let swarm: CliSwarm

  beforeAll(async () => {
    daemon = await ScriptedDaemon.start(() => ({ status: 201, body: { ID: 'abc' } }))
    swarm = await CliSwarm.start()
  })

  afterAll(async () => {
    await daemon.close()
    await swarm.close()
  })

  test.each(CREATE)('%s', async (flags, changes) => {
    daemon.asked.length = 0
    const args = ['service', 'create', '-d', '--no-resolve-image', ...flags, 'img']

    expect(await daemon.run(args)).toEqual({ code: 0, out: 'abc\n', err: '' })
    expect(daemon.asked.map(({ call }) => call)).toEqual(['POST /services/create'])
    expect(daemon.asked[0]?.body).toEqual(specOf(changes))
    expect(daemon.asked[0]?.headers['x-registry-auth']).toBeUndefined()
    expect(await swarm.run(...args)).toMatchObject({ code: 0, err: '' })
  })

  test('a seccomp profile is read from its file and accepted by the API', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    const file = join(folder, 'profile.json')
    const profile = '{"defaultAction":"SCMP_ACT_LOG"}'
    writeFileSync(file, profile)
    daemon.asked.length = 0
    const args = ['service', 'create', '-d', '--security-opt', `seccomp=${file}`, 'img']

    await daemon.run(args)
    const created = await swarm.run(...args)

    rmSync(folder, { recursive: true })
    expect(at(daemon.asked.at(-1)?.body, ...CONTAINER, 'Privileges')).toEqual({
      Seccomp: { Mode: 'custom', Profile: btoa(profile) },
    })
    expect(created).toMatchObject({ code: 0, err: '' })
  })

  test.each([
    ['label=disable', 'invalid --security-opt "label=disable": use seccomp=FILE'],
    ['seccomp=/no/file', 'seccomp profile /no/file cannot be read: no such file'],
  ])('--security-opt %s is refused', async (option, message) => {
    const { code, err } = await daemon.run(['service', 'create', '--security-opt', option, 'img'])

    expect(code).toBe(125)
    expect(err).toContain(message)
  })

  test('--env-file is read, and names without a value come from the environment', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    writeFileSync(join(folder, 'env'), 'A=1\nB\n')
    daemon.asked.length = 0

    await daemon.run(
      ['service', 'create', '-d', '--env-file', join(folder, 'env'), '-e', 'C', 'img'],
      { env: { B: 'b' } },
    )

    rmSync(folder, { recursive: true })
    expect(at(daemon.asked.at(-1)?.body, ...CONTAINER, 'Env')).toEqual(['A=1', 'B=b'])
  })

  test.each([
    ['A B=1', 'line 3: the variable name "A B" contains a space or tab'],
    ['A\t=1', 'line 3: the variable name "A'],
    ['=1', 'line 3 has no variable name before the "="'],
  ])('--env-file with %j is refused with the line', async (line, message) => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    writeFileSync(join(folder, 'env'), `# comment\n\n${line}\n`)

    const args = ['service', 'create', '--env-file', join(folder, 'env'), 'img']
    const { code, err } = await daemon.run(args)

    rmSync(folder, { recursive: true })
    expect(code).toBe(125)
    expect(err).toContain(message)
  })

  test('--env-file keeps quotes, comments and spaces in values, and warns of them', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    const lines = ['A="1"', 'B=2 # two', 'C=3 ', 'D=say "a#b"']
    writeFileSync(join(folder, 'env'), lines.join('\n'))

    const args = ['service', 'create', '-d', '--env-file', join(folder, 'env'), 'img']
    const { err } = await daemon.run(args)

    rmSync(folder, { recursive: true })
    expect(at(daemon.asked.at(-1)?.body, ...CONTAINER, 'Env')).toEqual(lines)
    expect(err.match(/line \d.*/g)).toEqual([
      'line 1: the value of A includes its quotes, as in Docker',
      'line 2: the value of B includes the text from "#" on, as in Docker',
      'line 3: the value of C includes the spaces at its start or end, as in Docker',
    ])
  })

  test('--with-registry-auth sends the credentials from docker login', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'tsswarm-cli-'))
    const auth = Buffer.from('me:se:cret').toString('base64')
    writeFileSync(
      join(folder, 'config.json'),
      JSON.stringify({ auths: { 'reg.io:5000': { auth } } }),
    )
    const header = async (image: string): Promise<Json> => {
      daemon.asked.length = 0
      const args = ['service', 'create', '-d', '--with-registry-auth', image]
      await daemon.run(args, { env: { DOCKER_CONFIG: folder } })
      const [text, ...others] = daemon.asked.map(({ headers }) => headers['x-registry-auth'])
      // The command also looks up the image's digest. That request must carry the same credentials
      // as the create request.
      expect(others).toEqual([text])
      return typeof text === 'string'
        ? JSON.parse(Buffer.from(text, 'base64url').toString())
        : undefined
    }

    expect(await header('reg.io:5000/team/app')).toEqual({
      username: 'me',
      password: 'se:cret',
      serveraddress: 'reg.io:5000',
    })
    expect(await header('nginx')).toBeUndefined()
    rmSync(folder, { recursive: true })
  })
})

describe('service update', () => {
  let daemon: ScriptedDaemon
  let conflicts = 0

  const before: Json = {
    Name: 'web',
    Labels: { a: '1', b: '2' },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'img:1',
        Args: ['x'],
        Env: ['A=1', 'B=2', 'C=3'],
        Mounts: [{ Type: 'volume', Source: 'v', Target: '/v' }],
        CapabilityDrop: ['CAP_KILL'],
        Hosts: ['10.0.0.1 db db.lan', '10.0.0.2 db', '10.0.0.3 mail'],
        Sysctls: { 'net.a': '1', 'net.b': '2' },
        Ulimits: [{ Name: 'core', Soft: 0, Hard: 0 }],
        Healthcheck: { Test: ['NONE'], Interval: 1e9 },
        Unknown: { Member: [1, null] },
      },
      Resources: {
        Reservations: {
          GenericResources: [
            { DiscreteResourceSpec: { Kind: 'GPU', Value: 2 } },
            { DiscreteResourceSpec: { Kind: 'SSD', Value: 1 } },
          ],
        },
      },
      Placement: {
        Constraints: ['node.role==worker', 'node.labels.z==a'],
        Preferences: [
          { Spread: { SpreadDescriptor: 'node.labels.a' } },
          { Spread: { SpreadDescriptor: 'node.labels.z' } },
        ],
        Affinities: [{ Service: 'db' }],
      },
      ForceUpdate: 4,
      LogDriver: { Name: 'local', Options: { 'max-size': '1m', 'max-file': '2' } },
    },
    Mode: { Replicated: { Replicas: 2 } },
    DisruptionBudget: { MaxUnavailable: 1 },
    UpdateConfig: { Parallelism: 2, Order: 'start-first' },
    EndpointSpec: {
      Mode: 'vip',
      Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 8080, PublishMode: 'host' }],
    },
  }

  beforeEach(async () => {
    conflicts = 0
    daemon = await ScriptedDaemon.start(({ call }) => {
      if (call.startsWith('GET'))
        return { body: { ID: 'abc', Version: { Index: 7 }, Spec: before } }
      conflicts -= 1
      return conflicts >= 0
        ? { status: 500, body: { message: 'rpc error: update out of sequence' } }
        : { body: { Warnings: null } }
    })
  })

  afterEach(() => daemon.close())

  async function update(...flags: readonly string[]): Promise<Json> {
    const result = await daemon.run(['service', 'update', '-d', ...flags, 'web'])
    expect(result).toEqual({ code: 0, out: 'web\n', err: '' })
    return daemon.asked.at(-1)?.body
  }

  test('sends the spec unchanged with its version if no flag is given', async () => {
    expect(await update()).toEqual(before)
    expect(daemon.calls).toEqual([
      'GET /services/web',
      'POST /services/abc/update?version=7&registryAuthFrom=spec',
    ])
  })

  const container = (name: string): readonly string[] => [...CONTAINER, name]
  const EDITS: readonly (readonly [readonly string[], readonly string[], Json])[] = [
    [['--image', 'img:2'], container('Image'), 'img:2'],
    [['--args', `sh -c 'x y'`], container('Args'), ['sh', '-c', 'x y']],
    [['--replicas', '5'], ['Mode', 'Replicated', 'Replicas'], 5],
    [['--force'], ['TaskTemplate', 'ForceUpdate'], 5],
    [
      ['--env-add', 'B=9', '--env-add', 'D=4', '--env-rm', 'A'],
      container('Env'),
      ['B=9', 'C=3', 'D=4'],
    ],
    [['--label-add', 'c=3', '--label-rm', 'a'], ['Labels'], { b: '2', c: '3' }],
    [['--container-label-add', 'x=y'], container('Labels'), { x: 'y' }],
    [
      ['--constraint-add', 'node.id!=x', '--constraint-rm', 'node.role==worker'],
      ['TaskTemplate', 'Placement', 'Constraints'],
      ['node.labels.z==a', 'node.id!=x'],
    ],
    [
      [
        '--placement-pref-rm',
        'spread=node.labels.a',
        '--placement-pref-add',
        'spread=node.labels.b',
      ],
      ['TaskTemplate', 'Placement', 'Preferences'],
      [
        { Spread: { SpreadDescriptor: 'node.labels.z' } },
        { Spread: { SpreadDescriptor: 'node.labels.b' } },
      ],
    ],
    [
      ['--affinity-rm', 'service=db', '--anti-affinity-add', 'service=db'],
      ['TaskTemplate', 'Placement', 'Affinities'],
      [{ Service: 'db', Anti: true }],
    ],
    [
      ['--generic-resource-rm', 'SSD', '--generic-resource-add', 'GPU=4'],
      ['TaskTemplate', 'Resources', 'Reservations', 'GenericResources'],
      [{ DiscreteResourceSpec: { Kind: 'GPU', Value: 4 } }],
    ],
    [
      ['--host-rm', 'db:10.0.0.2', '--host-add', 'db:10.0.0.4'],
      container('Hosts'),
      ['10.0.0.1 db db.lan', '10.0.0.3 mail', '10.0.0.4 db'],
    ],
    [['--host-rm', 'db'], container('Hosts'), ['10.0.0.3 mail']],
    [['--sysctl-rm', 'net.a', '--sysctl-add', 'net.b=3'], container('Sysctls'), { 'net.b': '3' }],
    [
      ['--ulimit-add', 'core=1', '--ulimit-add', 'nofile=2:3'],
      container('Ulimits'),
      [
        { Name: 'core', Soft: 1, Hard: 1 },
        { Name: 'nofile', Soft: 2, Hard: 3 },
      ],
    ],
    [['--dns-add', '10.0.0.9'], container('DNSConfig'), { Nameservers: ['10.0.0.9'] }],
    [['--max-unavailable', '0'], ['DisruptionBudget'], undefined],
    [['--mount-rm', '/v'], container('Mounts'), []],
    [
      ['--mount-rm', '/v', '--mount-add', 'type=tmpfs,target=/v'],
      container('Mounts'),
      [{ Type: 'tmpfs', Target: '/v' }],
    ],
    [['--limit-memory', '1g'], ['TaskTemplate', 'Resources', 'Limits'], { MemoryBytes: 2 ** 30 }],
    [
      [
        ...['--device-add', '/dev/a:r', '--device-add', '/dev/b'],
        ...['--device-rm', '/dev/old', '--device-rm', '/dev/b'],
      ],
      container('Devices'),
      [{ PathOnHost: '/dev/a', CgroupPermissions: 'r' }, { PathOnHost: '/dev/b' }],
    ],
    [['--ipc', 'private'], container('IpcMode'), undefined],
    [
      ['--log-opt', 'max-size=9m'],
      ['TaskTemplate', 'LogDriver'],
      { Name: 'local', Options: { 'max-size': '9m', 'max-file': '2' } },
    ],
    [['--log-driver', 'json-file'], ['TaskTemplate', 'LogDriver'], { Name: 'json-file' }],
    [['--log-driver', ''], ['TaskTemplate', 'LogDriver'], undefined],
    [['--security-opt', 'seccomp=default'], container('Privileges'), {}],
    [['--memory-swap', '-1'], ['TaskTemplate', 'Resources', 'SwapBytes'], -1],
    [['--memory-swap', ''], ['TaskTemplate', 'Resources', 'SwapBytes'], undefined],
    [['--restart-delay', '1s'], ['TaskTemplate', 'RestartPolicy'], { ...RESTART, Delay: 1e9 }],
    [
      ['--update-delay', '1s'],
      ['UpdateConfig'],
      { ...UPDATE, Delay: 1e9, Parallelism: 2, Order: 'start-first' },
    ],
    [['--publish-rm', '80'], ['EndpointSpec', 'Ports'], []],
    [['--read-only'], container('ReadOnly'), true],
    [['--user', ''], container('User'), ''],
    [['--stop-grace-period', '0'], container('StopGracePeriod'), 0],
    [
      ['--health-cmd', 'x', '--health-retries', '2'],
      container('Healthcheck'),
      { Test: ['CMD-SHELL', 'x'], Interval: 1e9, Retries: 2 },
    ],
    [['--health-interval', '2s'], container('Healthcheck'), { Interval: 2e9 }],
    [['--health-cmd', ''], container('Healthcheck'), { Interval: 1e9 }],
    [['--no-healthcheck'], container('Healthcheck'), { Test: ['NONE'] }],
  ]

  test.each(EDITS)('%s', async (flags, path, value) => {
    expect(await update(...flags)).toEqual(setAt(before, path, value))
  })

  test('a dropped capability can be restored', async () => {
    const spec = await update('--cap-add', 'KILL')

    expect(at(spec, ...container('CapabilityDrop'))).toEqual([])
    expect(at(spec, ...container('CapabilityAdd'))).toEqual([])
  })

  test('is repeated after a concurrent change', async () => {
    conflicts = 2
    await update('--force')

    expect(daemon.calls.filter((call) => call.startsWith('POST'))).toHaveLength(3)
    expect(daemon.calls.filter((call) => call.startsWith('GET'))).toHaveLength(3)
  })

  test('fails after several concurrent changes', async () => {
    conflicts = 100
    const result = await daemon.run(['service', 'update', '-d', 'web'])

    expect(result).toMatchObject({ code: 1, err: expect.stringContaining('out of sequence') })
  })

  test('keeps unknown fields of objects', async () => {
    const spec = await update('--image', 'img:2')

    expect(isObject(spec) && at(spec, ...container('Unknown'))).toEqual({ Member: [1, null] })
  })
})
