/**
 * Tests how Compose keys are converted to API specs. An unsupported key must cause an error that
 * gives its line.
 */
import { describe, expect, test } from 'vitest'
import { loadProject } from '../../lib/compose/project.ts'
import { SERVICE_KEYS } from '../../lib/compose/schema.ts'
import { at, type Json, textAt } from '../../lib/json/json.ts'
import { mapProject, type StackObjects } from './map-project.ts'
import { SERVICE_RULES } from './map-service.ts'
import { formatNotes, type Notes } from './mapping.ts'

type Mapped = { readonly objects: StackObjects; readonly notes: readonly string[] }

function map(text: string, files: Readonly<Record<string, string>> = {}): Mapped {
  const all = new Map(Object.entries({ 'compose.yaml': text, ...files }))
  const read = (path: string): Uint8Array | undefined => {
    const content = all.get(path.replace('/p/', ''))
    return content === undefined ? undefined : new TextEncoder().encode(content)
  }
  const project = loadProject(
    {
      folder: '/p',
      files: [],
      variableFiles: [],
      profiles: [],
      name: 'shop',
      environment: new Map([['TOKEN', 'abc']]),
    },
    read,
  )
  const notes: Notes = new Map()
  return { objects: mapProject({ project, stack: 'shop', notes, read }), notes: formatNotes(notes) }
}

function mapWeb(keys: string): Json {
  const web = `services:\n  web:\n    image: nginx\n    ${keys}\n`
  return map(`${web}  worker: { image: nginx }\nvolumes: { data: }\n`).objects.Services[0]
}

const CONTAINER = 'TaskTemplate.ContainerSpec'

test.each([
  ['tag', 'tag'],
  ["'>=1.2 <2'", '>=1.2 <2'],
  ['{ version: ^1.2, interval: 5m, rollback: false }', '^1.2,interval=5m0s,rollback=false'],
])('x-tsswarm.follow: %s becomes the label %s', (value, label) => {
  expect(at(mapWeb(`x-tsswarm: { follow: ${value} }`), 'Labels', 'tsswarm.follow')).toBe(label)
})

test.each([
  ['build: .', 'remove build or follow'],
  ['deploy: { labels: { tsswarm.follow: tag } }', 'says the same'],
])('x-tsswarm.follow is refused beside %s', (key, message) => {
  expect(() => mapWeb(`${key}\n    x-tsswarm: { follow: tag }`)).toThrow(message)
})

test('every key of the specification has a rule', () => {
  expect(Object.keys(SERVICE_RULES).sort()).toEqual(Object.keys(SERVICE_KEYS).sort())
})

describe('keys of a service', () => {
  test.each<readonly [string, string, Json]>([
    ['command: echo "a b"', `${CONTAINER}.Args`, ['echo', 'a b']],
    ['entrypoint: []\n    command: a b', `${CONTAINER}.Command`, ['a', 'b']],
    ['entrypoint: ""\n    command: a b', `${CONTAINER}.Args`, undefined],
    ['entrypoint: [""]\n    command: a b', `${CONTAINER}.Command`, ['a', 'b']],
    ['dns_search: ""\n    dns: ""\n    dns_opt: [""]', `${CONTAINER}.DNSConfig`, undefined],
    ['group_add: ["", audio, 7]', `${CONTAINER}.Groups`, ['audio', '7']],
    ['memswap_limit: 0', 'TaskTemplate.Resources', undefined],
    ['memswap_limit: "0"\n    mem_limit: 1g', 'TaskTemplate.Resources.SwapBytes', undefined],
    [
      'platform: arm64',
      'TaskTemplate.Placement.Platforms',
      [{ OS: 'linux', Architecture: 'arm64' }],
    ],
    ['memswap_limit: -1', 'TaskTemplate.Resources', undefined],
    ['memswap_limit: 0\n    mem_limit: 1g', 'TaskTemplate.Resources.SwapBytes', undefined],
    ['container_name: a.b', 'TaskTemplate.Networks.0.Aliases', ['web', 'a.b']],
    ['tmpfs: ""', `${CONTAINER}.Mounts`, undefined],
    [
      'tmpfs: /run:ro,exec,noexec',
      `${CONTAINER}.Mounts`,
      [{ Type: 'tmpfs', Target: '/run', ReadOnly: true }],
    ],
    [
      'tmpfs: /data:mode=755,uid=1009,gid=7',
      `${CONTAINER}.Mounts.0.TmpfsOptions`,
      {
        Mode: 0o755,
        Options: [
          ['uid', '1009'],
          ['gid', '7'],
        ],
      },
    ],
    ['entrypoint: [a]', `${CONTAINER}.Command`, ['a']],
    ['environment: { B: 2, A: , TOKEN: }', `${CONTAINER}.Env`, ['A', 'B=2', 'TOKEN=abc']],
    ['tmpfs: /run', `${CONTAINER}.Mounts`, [{ Type: 'tmpfs', Target: '/run' }]],
    [
      'tmpfs: ["/run:size=64m,mode=1770,exec"]',
      `${CONTAINER}.Mounts.0.TmpfsOptions`,
      { SizeBytes: 67_108_864, Mode: 0o1770, Options: [['exec']] },
    ],
    [
      'volumes: ["data:/d:ro"]',
      `${CONTAINER}.Mounts`,
      [
        {
          Type: 'volume',
          Source: 'shop_data',
          Target: '/d',
          ReadOnly: true,
          VolumeOptions: { Labels: { 'com.docker.stack.namespace': 'shop' } },
        },
      ],
    ],
    ['volumes: ["/srv/a:/d"]', `${CONTAINER}.Mounts.0.BindOptions`, { CreateMountpoint: true }],
    [
      'volumes: [{ type: bind, source: /a, target: /b }]',
      `${CONTAINER}.Mounts.0.BindOptions`,
      undefined,
    ],
    ['devices: ["/dev/fuse"]', `${CONTAINER}.Devices`, [{ PathOnHost: '/dev/fuse' }]],
    ['gpus: all', `${CONTAINER}.Devices`, [{ PathOnHost: 'nvidia.com/gpu=all' }]],
    [
      'deploy: { resources: { reservations: { devices: [{ capabilities: [gpu], count: 2 }] } } }',
      `${CONTAINER}.Devices`,
      [{ PathOnHost: 'nvidia.com/gpu=0' }, { PathOnHost: 'nvidia.com/gpu=1' }],
    ],
    ['privileged: true', `${CONTAINER}.Privileged`, true],
    ['shm_size: 1g', `${CONTAINER}.ShmSize`, 2 ** 30],
    [
      'ulimits: { nofile: { soft: 1, hard: 2 } }',
      `${CONTAINER}.Ulimits`,
      [{ Name: 'nofile', Soft: 1, Hard: 2 }],
    ],
    [
      'sysctls: { net.core.somaxconn: 1024 }',
      `${CONTAINER}.Sysctls`,
      { 'net.core.somaxconn': '1024' },
    ],
    ['extra_hosts: ["db=10.0.0.1"]', `${CONTAINER}.Hosts`, ['10.0.0.1 db']],
    [
      'healthcheck: { test: "true", interval: 1m30s }',
      `${CONTAINER}.Healthcheck`,
      { Test: ['CMD-SHELL', 'true'], Interval: 90e9 },
    ],
    ['healthcheck: { disable: true }', `${CONTAINER}.Healthcheck`, { Test: ['NONE'] }],
    ['pid: host', `${CONTAINER}.PidMode`, 'host'],
    ['storage_opt: { size: 10G }', `${CONTAINER}.StorageOpt`, { size: '10G' }],
    [
      'security_opt: ["no-new-privileges:true"]',
      `${CONTAINER}.Privileges`,
      { NoNewPrivileges: true },
    ],
    ['stop_grace_period: 90s', `${CONTAINER}.StopGracePeriod`, 90e9],
    ['labels: { a: b }', `${CONTAINER}.Labels`, { a: 'b', 'com.docker.stack.namespace': 'shop' }],
    [
      'ports: ["127.0.0.1:5432:5432"]',
      'EndpointSpec.Ports',
      [
        {
          Protocol: 'tcp',
          TargetPort: 5432,
          PublishedPort: 5432,
          PublishMode: 'ingress',
          Address: '127.0.0.1',
        },
      ],
    ],
    ['network_mode: host', 'TaskTemplate.Networks', [{ Target: 'host' }]],
    ['network_mode: none', 'TaskTemplate.Networks', [{ Target: 'none' }]],
    ['cpuset: 0-3', 'TaskTemplate.Resources.CpusetCpus', '0-3'],
    ['cpus: 1.5', 'TaskTemplate.Resources.Limits.NanoCPUs', 1.5e9],
    ['cpu_quota: 50000', 'TaskTemplate.Resources.Limits.NanoCPUs', 5e8],
    ['pids_limit: 100', 'TaskTemplate.Resources.Limits.Pids', 100],
    ['mem_limit: 512m', 'TaskTemplate.Resources.Limits.MemoryBytes', 2 ** 29],
    ['{ mem_limit: 1g, memswap_limit: 3g }', 'TaskTemplate.Resources.SwapBytes', 2 ** 31],
    [
      'restart: on-failure:3',
      'TaskTemplate.RestartPolicy',
      { Condition: 'on-failure', MaxAttempts: 3 },
    ],
    ['restart: unless-stopped', 'TaskTemplate.RestartPolicy.Condition', 'any'],
    ['scale: 3', 'Mode', { Replicated: { Replicas: 3 } }],
    ['deploy: { mode: global }', 'Mode', { Global: {} }],
    ['deploy: { mode: replicated-job }', 'Mode.ReplicatedJob.TotalCompletions', 1],
    [
      'deploy: { update_config: { order: start-first } }',
      'UpdateConfig',
      { Parallelism: 1, Order: 'start-first' },
    ],
    ['deploy: { labels: { a: b } }', 'Labels.a', 'b'],
    [
      'platform: linux/arm64',
      'TaskTemplate.Placement.Platforms',
      [{ OS: 'linux', Architecture: 'arm64' }],
    ],
    ['x-tsswarm: { max_unavailable: 1 }', 'DisruptionBudget', { MaxUnavailable: 1 }],
    [
      'x-tsswarm: { placement: { anti_affinity: [web, x] } }',
      'TaskTemplate.Placement.Affinities',
      [
        { Service: 'shop_web', Anti: true },
        { Service: 'x', Anti: true },
      ],
    ],
    [
      'x-tsswarm: { disconnect: { lost_after: 30s } }',
      'TaskTemplate.Disconnect',
      { LostAfter: 30e9 },
    ],
  ])('%s', (keys, path, expected) => {
    const text = keys.startsWith('{') ? keys.slice(1, -1).trim().replace(', ', '\n    ') : keys
    const found = path
      .split('.')
      .reduce<Json>((json, name) => at(json, name) ?? item(json, name), mapWeb(text))

    expect(found).toEqual(expected)
  })

  test.each([
    ['cgroup_parent: x', 'cgroup_parent'],
    ['network_mode: container:x', '"container:x" is not supported'],
    ['ports: ["8000-8010:80"]', 'the range 8000-8010'],
    ['pre_start: [{ command: a, per_replica: true }]', 'a hook runs once for the whole service'],
    ['post_start: [{ command: a }]', 'hooks are not run yet'],
    ['dns_search: ["a b"]', '"a b" is not one word'],
    ['entrypoint: []', 'an empty entrypoint'],
    ['restart: maybe', '"maybe" is not a restart policy'],
    ['links: ["worker:web"]', 'the alias "web" also means another service'],
    ['volumes: [{ type: image, source: a, target: /b }]', 'mounts of type image'],
    ['deploy: { mode: global, replicas: 2 }', 'a global service has one task on each node'],
    ['memswap_limit: 1g', 'it needs mem_limit'],
    ['gpus: [{ driver: cdi }]', 'cdi needs the names'],
    [
      'deploy: { resources: { reservations: { devices: [{ capabilities: [tpu], count: 1 }] } } }',
      'devices with the capabilities tpu',
    ],
  ])('%s is refused with its line', (keys, reason) => {
    expect(() => mapWeb(keys)).toThrow(/^compose\.yaml:4: services\.web/)
    expect(() => mapWeb(keys)).toThrow(reason)
  })
})

test('a key that has no effect causes one note for all services', () => {
  const { notes } = map(
    'services:\n  a: { image: x, expose: [80] }\n  b: { image: x, expose: [80] }\n',
  )

  expect(notes).toHaveLength(1)
  expect(notes[0]).toMatch(/^a, b: expose has no effect/)
})

test('a service waits for others, and becomes a job if others wait for its completion', () => {
  const { objects } = map(
    [
      'services:',
      '  web: { image: x, depends_on: { db: { condition: service_healthy, restart: true },',
      '    migrate: { condition: service_completed_successfully },',
      '    debug: { condition: service_started, required: false },',
      '    cache: { condition: service_started, required: false } } }',
      '  db: { image: x }',
      '  cache: { image: x }',
      '  migrate: { image: x }',
      '  debug: { image: x, profiles: [debug] }',
    ].join('\n'),
  )
  const [cache, , migrate, web] = objects.Services.toSorted((a, b) =>
    textAt(a, 'Name') < textAt(b, 'Name') ? -1 : 1,
  )

  expect(at(web, 'Dependencies')).toEqual([
    { Service: 'shop_cache', Condition: 'started', Optional: true },
    { Service: 'shop_db', Condition: 'healthy', Restart: true },
    { Service: 'shop_migrate', Condition: 'completed' },
  ])
  expect(at(migrate, 'Mode', 'ReplicatedJob')).toEqual({ MaxConcurrent: 1, TotalCompletions: 1 })
  expect(at(migrate, 'TaskTemplate', 'RestartPolicy')).toEqual({ Condition: 'none' })
  expect(at(cache, 'Mode')).toEqual({ Replicated: {} })
})

test('a service that becomes a job loses its settings for updates, with a note', () => {
  const deploy = '{ update_config: { order: start-first }, rollback_config: { monitor: 1s } }'
  const { objects, notes } = map(
    [
      'services:',
      `  migrate: { image: x, deploy: ${deploy} }`,
      `  web: { image: x, deploy: ${deploy},`,
      '    depends_on: { migrate: { condition: service_completed_successfully } } }',
    ].join('\n'),
  )
  const withKey = (key: string): readonly string[] =>
    objects.Services.filter((spec) => at(spec, key)).map((spec) => textAt(spec, 'Name'))

  expect([withKey('UpdateConfig'), withKey('RollbackConfig')]).toEqual([['shop_web'], ['shop_web']])
  expect(notes).toEqual([
    expect.stringMatching(/migrate.*deploy\.update_config has no effect/),
    expect.stringMatching(/migrate.*deploy\.rollback_config has no effect/),
  ])
})

test('pre_start hooks become jobs for which the service waits', () => {
  const { objects } = map(
    [
      'services:',
      '  web:',
      '    image: shop',
      '    command: serve',
      '    ports: ["80:80"]',
      '    environment: { A: "1", B: "2" }',
      '    depends_on: [db]',
      '    networks: { default: { aliases: [api], ipv4_address: 10.9.0.5 } }',
      '    pre_start: [{ command: migrate, environment: { B: "3" } }, { command: check, image: tools }]',
      '  db: { image: x }',
    ].join('\n'),
  )
  const [first, second, web] = objects.Services.filter((spec) =>
    textAt(spec, 'Name').startsWith('shop_web'),
  )
  const db = { Service: 'shop_db', Condition: 'started' }
  const on = (number: number): Json => ({
    Service: `shop_web-pre-start-${number}`,
    Condition: 'completed',
  })

  expect(first).toMatchObject({
    Name: 'shop_web-pre-start-1',
    Mode: { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } },
    TaskTemplate: {
      ContainerSpec: { Image: 'shop', Args: ['migrate'], Env: ['A=1', 'B=3'] },
      RestartPolicy: { Condition: 'none' },
    },
    Dependencies: [db],
  })
  expect(at(first, 'EndpointSpec')).toBeUndefined()
  expect(at(first, 'TaskTemplate', 'Networks')).toEqual([
    { Target: 'shop_default', Aliases: ['web-pre-start-1'] },
  ])
  expect(at(second, 'TaskTemplate', 'ContainerSpec', 'Image')).toBe('tools')
  expect(at(second, 'Dependencies')).toEqual([db, on(1)])
  expect(at(web, 'Dependencies')).toEqual([db, on(2)])
})

test('ignored options of networks and variants of platforms cause notes', () => {
  const { notes } = map(
    [
      'services: { a: { image: x, platform: linux/arm/v7, networks: [n] } }',
      'networks: { n: { driver: bridge, driver_opts: { mtu: "1400" } } }',
    ].join('\n'),
  )

  expect(notes).toEqual([
    expect.stringContaining('networks.n: driver bridge becomes overlay'),
    expect.stringContaining('networks.n: driver_opts has no effect'),
    expect.stringContaining('v7 is ignored'),
  ])
})

test.each([
  ['false', ['172.23.9.0/24'], ['172.23.9.2']],
  ['true', ['172.23.9.0/24', 'fd00::/64'], ['172.23.9.2', 'fd00::2']],
])('a network with enable_ipv6: %s gets the subnets %j', (isOn, subnets, addresses) => {
  const { objects, notes } = map(
    [
      'services: { a: { image: x, networks: { n: { ipv4_address: 172.23.9.2, ipv6_address: "fd00::2" } } } }',
      `networks: { n: { enable_ipv6: ${isOn}, ipam: { config: [{ subnet: 172.23.9.0/24 }, { subnet: "fd00::/64" }] } } }`,
    ].join('\n'),
  )

  const listValues = (key: string): unknown[] =>
    [
      ...JSON.stringify(objects).matchAll(new RegExp(`"${key}":("[^"]+"|\\[[^\\]]+\\])`, 'g')),
    ].flatMap(([, json = '']) => JSON.parse(json))
  expect([listValues('Subnet'), listValues('Addresses')]).toEqual([subnets, addresses])
  expect(notes).toHaveLength(isOn === 'true' ? 0 : 2)
})

test('networks, secrets and configs belong to the stack unless they are external', () => {
  const { objects } = map(
    [
      'services: { a: { image: x, networks: [front, host], secrets: [key, old], configs: [page, text] } }',
      'networks: { front: { driver_opts: { encrypted: "" } }, host: { external: true } }',
      'secrets: { key: { file: key.txt }, old: { external: true } }',
      'configs: { page: { environment: TOKEN }, text: { content: hi } }',
    ].join('\n'),
    { 'key.txt': 'secret' },
  )
  const label = { 'com.docker.stack.namespace': 'shop' }

  expect(objects.Networks).toEqual([
    {
      Name: 'shop_front',
      Driver: 'overlay',
      Scope: 'swarm',
      Options: { encrypted: '' },
      Labels: label,
    },
  ])
  expect(objects.Secrets).toEqual([{ Name: 'shop_key', Labels: label, Data: 'c2VjcmV0' }])
  expect(objects.Configs.map((config) => at(config, 'Data'))).toEqual(['YWJj', 'aGk='])
  expect(at(objects.Services[0], 'TaskTemplate', 'ContainerSpec', 'Secrets')).toEqual([
    { File: { Name: '/run/secrets/key', UID: '0', GID: '0', Mode: 0o444 }, SecretName: 'shop_key' },
    { File: { Name: '/run/secrets/old', UID: '0', GID: '0', Mode: 0o444 }, SecretName: 'old' },
  ])
  expect(at(objects.Services[0], 'TaskTemplate', 'Networks')).toEqual([
    { Target: 'shop_front', Aliases: ['a'] },
    { Target: 'host' },
  ])
})

function item(json: Json, name: string): Json {
  return Array.isArray(json) ? json[Number(name)] : undefined
}

test('a service with dots in its key gets a valid name, and keeps the key as its host name', () => {
  const text = 'services:\n  a.db: { image: x }\n  web_: { image: x, depends_on: [a.db] }\n'

  expect(map(text).objects.Services).toMatchObject([
    { Name: 'shop_a-db', TaskTemplate: { Networks: [{ Aliases: ['a.db', 'a-db'] }] } },
    { Name: 'shop_web', Dependencies: [{ Service: 'shop_a-db' }] },
  ])
})

test('two keys that result in one service are refused', () => {
  expect(() => map('services:\n  a.db: { image: x }\n  A-db: { image: x }')).toThrow(
    'compose.yaml:2: services.a.db: another service has the name shop_a-db too',
  )
})
