/** Tests each claim of the table of services, and that the command for a weakness removes it. */
import { Command } from 'commander'
import { expect, onTestFinished, test } from 'vitest'
import { judgeServices } from '../../manager/model/survival/survival.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyBackupSchedule } from '../../proto/gen/backup-schedule.ts'
import { emptyVolumeSupport, type VolumeSupport } from '../../proto/gen/objects.ts'
import { emptyProduction, emptyProductionUpdate } from '../../proto/gen/production.ts'
import { emptyJobSchedule } from '../../proto/gen/schedules.ts'
import {
  emptyNetworkAttachment,
  emptyServiceDependency,
  emptyVolumeSettings,
  type Mount,
} from '../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { emptyBackupStatus, emptyVolumeMirror } from '../../proto/gen/volumes.ts'
import type { ProtectionJson } from '../../rules/api/protection.ts'
import { TestBackend, WALL_MS } from '../../test/backend.ts'
import { storeWith } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { buildOf, digestOfBuild } from '../../test/held-images.ts'
import {
  host,
  IN_PRODUCTION,
  NIGHTLY,
  PLAIN,
  SAFE,
  SHOP,
  type Shop,
  shopWorld,
} from '../../test/survival-world.ts'
import { volumeMount } from '../../test/volume-swarm.ts'
import { addCommand } from '../command.ts'
import { loadAll } from '../command-list.ts'
import { formatProtection } from './protection.ts'

function judge(view: View, isScoped = false): ProtectionJson {
  const sight = { wallMs: WALL_MS, isScoped, seesSwarmBackups: !isScoped }
  return judgeServices(view, [...view.services.list()], sight)
}

const judgeShop = (shop: Shop, isScoped = false): ProtectionJson =>
  judge(storeWith(shopWorld(shop)).view(), isScoped)
const mounting = (part: Partial<Mount>): Shop => ({
  spec: { task: { container: { mounts: [volumeMount('data', part)] } } },
})
const publishing = (part: Partial<PortConfig>): Shop => ({
  spec: { endpoint: { ports: [{ ...emptyPortConfig, publishMode: 'ingress', ...part }] } },
})
const routedAndPublishing = (part: Partial<PortConfig>): Shop => ({
  spec: {
    ...publishing({ publishedPort: 8080, ...part }).spec,
    annotations: { labels: new Map([...SHOP, ['tsswarm.route', 'a.example.com:80']]) },
  },
})
const ROUTED = 'yes, restarts elsewhere, but DNS does not follow | nothing |  | a.example.com,'
const FLOAT = 'route update --floating-address ADDRESS'
const reserving = (gib: number) => ({
  task: { resources: { reservations: { memoryBytes: gib * 2 ** 30 } } },
})
const asWorker = (number: number) => host(number, { member: undefined, spec: { role: 'worker' } })
const withOthers = (part: Parameters<typeof host>[1]) => [host(1), host(2, part), host(3, part)]
const withHome = (volumeSupport: Partial<VolumeSupport>) => [
  host(1, {
    description: {
      volumeSupport: { ...emptyVolumeSupport, mirrors: true, restic: true, ...volumeSupport },
    },
  }),
  host(2),
  host(3),
]

const PINNED = { task: { placement: { constraints: ['node.hostname == h1'] } } }
const STOP_FIRST = { update: { order: 'stop-first' } } as const
const ONE_MANAGER = [host(1), asWorker(2), asWorker(3)]
const PUBLIC = [host(1), host(2, { status: { addr: '203.0.113.2' } }), host(3)]
const BUILT = { task: { container: { image: `shop:7@${digestOfBuild(1)}` } } }
const BUILDER = host(1, { description: { loadedImages: [buildOf(1)] } })
const NO_MIRRORS = withOthers({
  description: { volumeSupport: { ...emptyVolumeSupport, btrfs: true, rsync: true } },
})
const POSTGRES = { targetPort: 5432, publishedPort: 15432 }
const JOB = {
  kind: 'replicatedJob',
  replicatedJob: { maxConcurrent: 1, totalCompletions: 1 },
} as const
const SAVED = {
  ...PLAIN,
  settings: { ...emptyVolumeSettings, backup: NIGHTLY },
  backups: SAFE.backups,
}
const NEW = {
  ...SAFE,
  backups: { ...emptyBackupStatus, scheduledWallMs: WALL_MS, succeededWallMs: WALL_MS },
}
const REDIS = { ...SAFE, database: 'Redis' }

const RESTARTS = 'yes, restarts elsewhere | nothing |  | '
const MIRRORED = 'yes, mirror takes over | up to 1s of unsynced writes'
const BARE = 'no: one copy of its data | all data | none | '
const UPDATE = 'service update'
const ADD = 'machine add HOST'
const MIRROR = 'volume update data --mirrors 1'
const BACK_UP = 'swarm update --backup-to REPOSITORY'
const NAMED = '--mount-add type=volume,source=shop_db-data,target=/data shop_db'

/** The row of `shop_db`, and the commands without `tsswarm`. A `!` marks a serious weakness. */
const CASES: readonly (readonly [string, Shop, string, ...string[]])[] = [
  ['one replica', {}, RESTARTS],
  ['replicas on two nodes', { on: ['h1', 'h2'] }, 'yes, other replicas | nothing'],
  ['replicas on one node', { on: ['h1', 'h1'] }, RESTARTS],
  ['no replicas', { on: [] }, 'has no replicas'],
  [
    'a task that does not run',
    { status: { state: 'preparing' } },
    'unknown: not running | unknown',
  ],
  ['a job', { spec: { mode: JOB } }, 'a job, runs once'],
  [
    'a scheduled job',
    { on: [], spec: { mode: JOB, schedule: { ...emptyJobSchedule, cron: '@daily' } } },
    'yes, next run elsewhere',
  ],
  ['one host', { nodes: [host(1)] }, 'no: only one host', 'machine add --manager HOST HOST'],
  ['one manager', { nodes: ONE_MANAGER }, 'no: no quorum left', 'node promote h2 h3'],
  ['one manager, and a task on a worker', { nodes: ONE_MANAGER, on: ['h2'] }, RESTARTS],
  [
    'one manager, and a fence on a worker',
    { nodes: ONE_MANAGER, on: ['h2'], spec: { task: { disconnect: { stopAfterMs: 10_000 } } } },
    'no: no quorum left',
    'node promote h2 h3',
  ],
  [
    'a manager that is down',
    { nodes: [host(1), host(2), host(3, { status: { state: 'down' } })] },
    'no: no quorum left',
    'machine add --manager HOST HOST',
  ],
  [
    'a constraint',
    { spec: PINNED },
    'no: its constraints',
    `${UPDATE} --constraint-rm 'node.hostname == h1' shop_db`,
  ],
  [
    'a platform of one node',
    {
      nodes: withOthers({ description: { platform: { architecture: 'arm64' } } }),
      spec: { task: { placement: { platforms: [{ os: 'linux', architecture: 'amd64' }] } } },
    },
    'no: no other node suits it',
    ADD,
  ],
  [
    'drained nodes',
    { nodes: withOthers({ spec: { availability: 'drain' } }) },
    'no: no other node is active',
    'node update --availability active h2',
  ],
  ['reservations that fit', { spec: reserving(5) }, RESTARTS],
  [
    'reservations that fit only one by one',
    {
      spec: reserving(3),
      others: [
        { key: 'x', spec: reserving(3) },
        { key: 'y', spec: reserving(4), on: ['h2', 'h3', 'h3'] },
      ],
    },
    'no: no room elsewhere',
    ADD,
    ADD,
  ],
  [
    'no restarts',
    { spec: { task: { restart: { condition: 'none' } } } },
    'no: never restarted',
    `${UPDATE} --restart-condition any shop_db`,
  ],
  [
    'a build that is being copied',
    { spec: BUILT, nodes: [BUILDER, host(2), host(3)] },
    'being set up',
  ],
  [
    'a build that cannot be copied',
    { spec: BUILT, nodes: [BUILDER, ...withOthers({ description: { imagePort: 0 } }).slice(1)] },
    'no: its image is on one node',
    `${UPDATE} --image REGISTRY/IMAGE shop_db`,
  ],
  [
    'a writable bind mount',
    mounting({ type: 'bind', source: '/srv/db' }),
    'no: data in a host folder | files in /srv/db | none',
    '!volume import shop_db-data h1:/srv/db',
  ],
  ['a socket', mounting({ type: 'bind', source: '/run/x.sock' }), RESTARTS],
  [
    'a folder to read',
    mounting({ type: 'bind', source: '/srv', readOnly: true }),
    'unknown: each host',
  ],
  [
    'a VOLUME without a mount',
    { status: { container: { imageVolumes: ['/data'] } } },
    'no: restarts empty | files in /data | none',
    `!${UPDATE} ${NAMED}`,
  ],
  ['an anonymous volume', mounting({ source: '' }), 'yes, restarts elsewhere | files in /data'],
  [
    'NFS',
    mounting({ volumeOptions: new Map([['type', 'nfs']]) }),
    'unknown: depends on its storage | unknown | unknown',
  ],
  [
    'a volume on each node',
    { ...mounting({}), on: ['h1', 'h2'] },
    "no: separate data on each node | that host's files | none",
    `!${MIRROR}`,
  ],
  [
    'a global service with a volume',
    {
      spec: { ...mounting({}).spec, mode: { kind: 'global', global: {} } },
      on: ['h1', 'h2', 'h3'],
    },
    'no: separate data on each node',
    '!volume update data --per-node',
  ],
  [
    'a declared cache',
    { volume: { ...PLAIN, users: [], settings: { ...emptyVolumeSettings, perNode: true } } },
    'yes, restarts elsewhere | its per-node files',
  ],
  ['a plain volume', { volume: PLAIN, cluster: IN_PRODUCTION }, BARE, `!${MIRROR}`, `!${BACK_UP}`],
  ['a mirror and backups', { volume: SAFE }, `${MIRRORED} | 6 days back, daily | `],
  [
    'a mirror and no restarts',
    { volume: SAFE, spec: { task: { restart: { condition: 'none' } } } },
    MIRRORED,
  ],
  [
    'a mirror whose home keeps no bound',
    { volume: SAFE, nodes: withHome({ syncsBlockFiles: false }) },
    'yes, mirror takes over | unsynced writes',
  ],
  [
    'a mirror behind a slow link',
    {
      volume: SAFE,
      nodes: withHome({ syncsBlockFiles: true, lateSyncs: new Map([['data', 4_000]]) }),
    },
    'yes, mirror takes over | up to 4s of unsynced writes',
    '',
  ],
  ['Redis', { volume: REDIS }, "yes, mirror takes over | Redis's unsaved writes"],
  [
    'Redis that syncs each write',
    {
      volume: REDIS,
      spec: { task: { container: { args: ['--appendonly', 'yes', '--appendfsync', 'always'] } } },
    },
    MIRRORED,
  ],
  [
    'a mirror that catches up, and a first backup that is due',
    {
      volume: {
        ...SAFE,
        mirror: { ...emptyVolumeMirror, nodeId: 'h2' },
        standbys: [],
        backups: { ...emptyBackupStatus, scheduledWallMs: WALL_MS },
      },
    },
    'being set up | all data, for now | being set up',
  ],
  [
    'a mirror that is down beside a free node',
    {
      volume: { ...SAFE, mirror: { ...emptyVolumeMirror, nodeId: 'h4' }, standbys: [] },
      nodes: [host(1), host(2), host(3), host(4, { status: { state: 'down' }, member: undefined })],
    },
    'no: one copy of its data | up to 1h of writes',
    '',
  ],
  [
    'a mirror on a drained node',
    { volume: SAFE, nodes: [host(1), host(2, { spec: { availability: 'drain' } }), host(3)] },
    'no: no automatic failover | up to 1s of unsynced writes',
    'node update --availability active h2',
  ],
  [
    'a mirror without a quorum',
    { volume: SAFE, nodes: ONE_MANAGER },
    'no: no quorum left | up to 1s of unsynced writes',
    'node promote h2 h3',
  ],
  [
    'only backups',
    { volume: SAVED },
    'no: one copy of its data | up to 1h of writes | 6 days',
    MIRROR,
  ],
  [
    'a standby on hosts without mirrors',
    {
      nodes: NO_MIRRORS,
      volume: {
        ...SAVED,
        settings: { ...SAVED.settings, standbys: 1 },
        standbys: SAFE.standbys,
        hasSnapshots: true,
      },
    },
    'no: no automatic failover',
    `${UPDATE} --disconnect-stop-after 10s shop_db && tsswarm volume update data --max-loss 5m`,
  ],
  [
    'a standby',
    {
      volume: {
        ...SAVED,
        settings: { ...SAVED.settings, standbys: 1 },
        standbys: SAFE.standbys,
        hasSnapshots: true,
      },
    },
    'no: no automatic failover',
    `${MIRROR} --standbys 0`,
  ],
  [
    'a failed backup',
    { volume: { ...SAFE, backups: { ...emptyBackupStatus, error: 'wrong key' } } },
    `${MIRRORED} | none`,
    'volume backup data',
  ],
  [
    'a backup of the swarm that is older than the volume',
    { volume: NEW },
    `${MIRRORED} | not of`,
    'backup run',
  ],
  [
    'the same with an address',
    { volume: NEW, cluster: { production: { ...emptyProduction, backupTo: '/b' } } },
    `${MIRRORED} | being set up`,
  ],
  [
    'backups in a swarm without one',
    { volume: SAFE, cluster: { backupSchedule: emptyBackupSchedule } },
    `${MIRRORED} | not of the swarm`,
    BACK_UP,
  ],
  [
    'backups whose password is only on the same host',
    { volume: SAVED, nodes: [host(1)], cluster: { backupSchedule: emptyBackupSchedule } },
    'no: only one host | all data | not of the swarm',
    `!${BACK_UP}`,
    'machine add --manager HOST HOST',
  ],
  [
    'protection that its user has turned off',
    {
      volume: { ...PLAIN, stated: { ...emptyVolumeSettings, off: ['mirrors', 'backup'] } },
      cluster: IN_PRODUCTION,
    },
    BARE,
    MIRROR,
    'volume update data --backup-to REPOSITORY --password-secret SECRET --backup-interval 24h --backup-stop',
  ],
  ['a plain volume without production settings', { volume: PLAIN }, BARE, MIRROR, BACK_UP],
  [
    'a plain volume from before the upgrade',
    { volume: { ...PLAIN, withheld: ['form', 'checkpoints'] }, cluster: IN_PRODUCTION },
    BARE,
    `${MIRROR} --checkpoints`,
    BACK_UP,
  ],
  [
    'a mirror without checkpoints from before the upgrade',
    {
      volume: {
        ...SAFE,
        settings: { ...emptyVolumeSettings, ...SAFE.settings, checkpoints: false },
        withheld: ['checkpoints'],
      },
      cluster: IN_PRODUCTION,
    },
    MIRRORED,
    'volume update data --checkpoints',
  ],
  [
    'a reach from before the upgrade',
    {
      spec: {
        task: { container: { reach: ['cloud-metadata', 'swarm-ports'], inheritsReach: true } },
      },
    },
    RESTARTS,
    `${UPDATE} --reach-rm cloud-metadata --reach-rm swarm-ports shop_db`,
  ],
  [
    'a database port on a public address',
    { ...publishing(POSTGRES), nodes: PUBLIC },
    `${RESTARTS}15432 on the internet`,
    `!${UPDATE} --public-ports none shop_db`,
  ],
  [
    'a private database port',
    { ...publishing({ ...POSTGRES, isPrivate: true }), nodes: PUBLIC },
    `${RESTARTS}15432 on private addresses for private clients`,
  ],
  [
    'a database port on private addresses',
    publishing(POSTGRES),
    `${RESTARTS}15432 on all addresses of the hosts`,
    `${UPDATE} --public-ports none shop_db`,
  ],
  [
    'a database port on one private address',
    { ...publishing({ ...POSTGRES, address: '10.0.0.1' }), nodes: PUBLIC },
    `${RESTARTS}15432 on 10.0.0.1`,
    `${UPDATE} --public-ports none shop_db`,
  ],
  [
    "a database on the host's network",
    {
      on: ['h2'],
      nodes: PUBLIC,
      spec: { task: { networks: [{ ...emptyNetworkAttachment, target: 'host' }] } },
      status: { container: { exposedPorts: [6379] } },
    },
    `${RESTARTS}its ports on the internet`,
    `!${UPDATE} --network-rm host shop_db`,
  ],
  [
    'a port in host mode',
    {
      spec: {
        ...publishing({ targetPort: 80, publishedPort: 8080, publishMode: 'host' }).spec,
        ...STOP_FIRST,
      },
    },
    'no: its port moves',
    `${UPDATE} --publish-rm target=80,protocol=tcp,mode=host --publish-add published=8080,target=80,protocol=tcp shop_db`,
  ],
  [
    'a route',
    {
      spec: {
        annotations: { labels: new Map([...SHOP, ['tsswarm.route', 'a.example.com:80']]) },
      },
    },
    'yes, restarts elsewhere, but DNS does not follow | nothing |  | a.example.com',
    'route update --floating-address ADDRESS',
  ],
  [
    'a plain port beside a route',
    routedAndPublishing({ targetPort: 80 }),
    `${ROUTED}8080 on all addresses of the hosts`,
    FLOAT,
    `${UPDATE} --publish-rm 80 shop_db`,
  ],
  [
    'a plain port beside a route, on a public address',
    { ...routedAndPublishing({ targetPort: 80 }), nodes: PUBLIC },
    `${ROUTED}8080 on the internet`,
    `!${UPDATE} --publish-rm 80 shop_db`,
    FLOAT,
  ],
  ['another port beside a route', routedAndPublishing({ targetPort: 22 }), ROUTED, FLOAT],
  [
    'a plain port beside a route, on one private address',
    routedAndPublishing({ targetPort: 80, address: '10.0.0.1' }),
    ROUTED,
    FLOAT,
  ],
]

test.each(CASES.map(([name, shop, row, ...commands]) => ({ name, shop, row, commands })))(
  'the row and the weaknesses of $name',
  ({ shop, row, commands }) => {
    const { Services, Weaknesses } = judgeShop(shop)

    const { Survival, Loss, Backups, Open } = Services[0] ?? {}
    expect([Survival, Loss, Backups, Open].join(' | ').slice(0, row.length)).toBe(row)
    expect(
      Weaknesses.map((each) => each.Command.replace('tsswarm ', each.IsSerious ? '!' : '')),
    ).toEqual(commands)
  },
)

const FILLED: Readonly<Record<string, string>> = {
  ADDRESS: '10.0.0.99',
  REPOSITORY: '/mnt/backups',
  SECRET: 'pw',
  'REGISTRY/IMAGE': 'registry.invalid/shop:7',
}

function toWords(line: string): readonly string[] {
  const words = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word)
  return words.slice(1).map((word) => FILLED[word] ?? word)
}

/** These need SSH or real nodes, so they are only parsed. */
const PARSED = /^tsswarm (?:machine add|node promote|volume backup|volume import|backup run)/

async function parse([group, name, ...rest]: readonly string[]): Promise<void> {
  const loaded = (await loadAll()).find(({ entry }) => entry.name === group)
  const parent = new Command().enablePositionalOptions().exitOverride()
  for (const spec of loaded?.commands ?? []) addCommand(parent, spec, async () => undefined)
  await parent.parseAsync([name ?? '', ...rest], { from: 'user' })
}

test.each(CASES.filter(([, , , command]) => command).map(([name, shop]) => ({ name, shop })))(
  'the commands for $name remove their weaknesses',
  async ({ shop }) => {
    const { Weaknesses } = judgeShop(shop)
    expect(Weaknesses).not.toEqual([])
    for (const { Message, Command: command } of Weaknesses) {
      if (PARSED.test(command)) {
        await parse(toWords(command))
        continue
      }
      const swarm = await CliSwarm.start(new TestBackend(shopWorld(shop)))
      onTestFinished(() => swarm.close())
      for (const words of command.split(' && ').map(toWords)) {
        if (words[0] === 'swarm') {
          // The command tests its destination on real nodes before it sends this request.
          await parse(words)
          const productionUpdate = {
            ...emptyProductionUpdate,
            onlyBackups: true,
            backupTo: words.at(-1) ?? '',
          }
          await swarm.backend.write({ kind: 'productionUpdate', productionUpdate })
          continue
        }
        const more = words[0] === 'service' ? ['--detach', '--no-resolve-image'] : []
        // The message says which flag the user adds once the files are saved.
        const flag = /Then add (--accept-loss \S+)/.exec(Message)?.[1]?.split(' ') ?? []
        if (flag[0]) expect((await swarm.run(...words, ...more)).err).toContain(flag.join(' '))
        const { code, err } = await swarm.run(...words, ...more, ...flag)
        expect(code, `${command}: ${err}`).toBe(0)
      }
      const left = judge(swarm.backend.store.view()).Weaknesses.map((each) => each.Message)
      expect(left, command).not.toContain(Message)
    }
  },
)

test('a change to a service of a stack names the line of its Compose file', () => {
  const port = { targetPort: 80, publishedPort: 8080, publishMode: 'host' } as const
  expect(judgeShop(publishing(port)).Weaknesses[0]?.Compose).toBe(
    'services.db: remove "mode: host" from its port 80',
  )
})

test.each([
  { container: { env: ['VIRTUAL_HOST=a.example.com'] }, on: ['h2'], isMissed: true },
  { container: { labels: new Map([['traefik.enable', 'true']]) }, on: ['h2'], isMissed: true },
  { container: { labels: new Map([['traefik.enable', 'false']]) }, on: ['h2'], isMissed: false },
  { container: { env: ['VIRTUAL_HOST=a.example.com'] }, on: ['h1', 'h2'], isMissed: false },
  { container: {}, on: ['h2'], isMissed: false },
])("a proxy with Docker's socket misses a backend on $on: $isMissed", (backend) => {
  const { container, on, isMissed } = backend
  const mounts = [volumeMount('/var/run/docker.sock', { type: 'bind' })]
  const { spec } = publishing({ targetPort: 80, publishedPort: 80 })
  const others = [{ key: 'web', on, spec: { task: { container } } }]

  const found = judgeShop({
    key: 'proxy',
    spec: { ...spec, ...STOP_FIRST, task: { container: { mounts } } },
    others,
  })

  expect(found.Weaknesses.map(({ Message, Command: command }) => `${Message} ${command}`)).toEqual(
    isMissed
      ? [
          expect.stringMatching(
            /^shop_proxy cannot find shop_web.*==h1 shop_proxy && .*==h1 shop_web$/,
          ),
        ]
      : [],
  )
})

test('long names stay distinct in a narrow table', () => {
  const others = ['mails', 'uploads'].map((end) => ({ key: `background-worker-for-${end}` }))
  const lines = formatProtection(judgeShop({ others }), 60)

  expect(lines.join('\n')).toMatch(/^….*-mails .*^….*-uploads /ms)
})

test('a service survives no better than those that it needs', () => {
  const needing = (service: string, optional = false) => ({
    dependencies: [{ ...emptyServiceDependency, service, optional }],
  })
  const calling = (...env: string[]) => ({ task: { container: { env } } })

  const { Services } = judgeShop({
    volume: PLAIN,
    others: [
      { key: 'a', spec: needing('shop_db') },
      { key: 'b', spec: needing('shop_a') },
      { key: 'c', spec: calling('URL=postgres://u:p@db:5432/x?a=b') },
      { key: 'e', spec: calling('DB_HOST=db') },
      { key: 'f', spec: { ...needing('shop_db', true), ...calling('POSTGRES_USER=db') } },
    ],
  })

  expect(Services.map(({ Survival }) => Survival)).toEqual([
    'no: needs db',
    'no: needs a',
    'no: needs db',
    'no: one copy of its data',
    'no: needs db',
    'yes, restarts elsewhere',
  ])
})

test.each([
  ['DB_HOST=postgres', 'back', 'no: needs db'],
  ['URL=postgres://u:p@Postgres:5432/x', 'back', 'no: needs db'],
  ['URL=postgres://u:cGFzcw==@db/x', 'back', 'no: needs db'],
  ['DB_HOST=postgres', 'front', 'yes, restarts elsewhere'],
])('%s on the network %s, beside a database with an alias: %s', (variable, target, expected) => {
  const alias = { ...emptyNetworkAttachment, target: 'back', aliases: ['postgres'] }
  const networks = [{ ...emptyNetworkAttachment, target }]

  const { Services } = judgeShop({
    volume: PLAIN,
    spec: { task: { networks: [alias] } },
    others: [{ key: 'app', spec: { task: { networks, container: { env: [variable] } } } }],
  })

  expect(Services[0]?.Survival).toBe(expected)
})

test('a caller who cannot see all tasks or any node gets no claim that rests on them', () => {
  expect(judgeShop({ spec: reserving(1) }, true).Services[0]?.Survives).toBe('unknown')
  expect(judgeShop({ volume: SAFE, nodes: [] }).Services[0]).toMatchObject({
    Survives: 'unknown',
    Loses: 'unknown',
  })
})

test.each([
  ['usual', () => reserving(0.1), false],
  [
    'differently constrained',
    (at: number) => ({ task: { placement: { constraints: [`node.labels.a!=${at}`] } } }),
    true,
  ],
])('the work for 10,000 %s services on 1,000 nodes has a bound', (_, specOf, isCut) => {
  const nodes = Array.from({ length: 1_000 }, (_, at) => host(at + 1))
  const others = Array.from({ length: 9_999 }, (_, at) => ({
    key: `s${at}`,
    spec: specOf(at),
    on: [`h${(at % 1_000) + 1}`],
  }))

  const { Services, Omitted } = judgeShop({ nodes, others })

  expect([Services.length + Omitted, Omitted > 0]).toEqual([10_000, isCut])
  expect(Services.every(({ Survives }) => Survives === 'yes')).toBe(true)
})

test('the table says what the only host lacks for mirrors and backups', () => {
  const nodes = [host(1, { description: { volumeSupport: emptyVolumeSupport } })]

  const { Notes, Weaknesses } = judgeShop({ volume: SAVED, nodes, cluster: IN_PRODUCTION })

  expect(Notes.join()).toContain('install qemu-storage-daemon')
  expect(Weaknesses.map(({ Message }) => Message).join()).toContain('lacks restic: install it')
})

test('the notes name what a service may reach', () => {
  const spec = { task: { container: { reach: ['cloud-metadata'] } } }

  expect(judgeShop({ spec }).Notes.join('\n')).toContain('may reach cloud-metadata.')
})

test('the weakness of a VOLUME without a mount has the commands that save its files', () => {
  const judged = judgeShop({ status: { container: { imageVolumes: ['/data'] } } })

  expect(JSON.stringify(judged)).toMatch(
    /'tsswarm cp -a shop_db\.\S+:\/data DIR'.*'tsswarm volume import shop_db-data DIR'/,
  )
})
