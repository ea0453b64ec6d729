/**
 * Says for each service key of the Compose schema how often a generated service has it, and with
 * which values. A key without values has the reason why it is left out. `story.ts` uses the table.
 */
import { isObject, type Json, type JsonObject, listAt, textAt } from '../../lib/json/json.ts'
import type { SeededRandom } from '../../lib/random.ts'

/** The generator reads these facts about a service when it chooses the value of a key. */
export type Draft = {
  readonly random: SeededRandom
  readonly seed: number
  readonly name: string
  readonly index: number
  /** The probe listens on this port. */
  readonly port: number
  /** These services come before this one in the file. */
  readonly earlier: readonly { readonly name: string; readonly keys: JsonObject }[]
  readonly hasJob: boolean
  /** The service has these keys so far. */
  readonly keys: JsonObject
}

export type Key = {
  readonly percent: number
  /** Returns undefined if the key does not fit the service. */
  readonly draw: (draft: Draft) => Json
}

export const JOB = 'setup'

export function pick<const T>(random: SeededRandom, values: readonly T[]): T {
  const value = values[random.integer(values.length)]
  if (value === undefined) throw new Error('there is nothing to pick')
  return value
}

/** Returns one or more of the values, and about `count` of them. */
function pickSome<const T>(random: SeededRandom, values: readonly T[], count = 1): readonly T[] {
  const sure = pick(random, values)
  return values.filter((each) => each === sure || random.integer(values.length) < count)
}

const oneOf = (percent: number, ...values: readonly Json[]): Key => ({
  percent,
  draw: ({ random }) => pick(random, values),
})

const someOf = (percent: number, ...values: readonly Json[]): Key => ({
  percent,
  draw: ({ random }) => pickSome(random, values),
})

const entriesOf = (percent: number, entries: JsonObject, count = 1): Key => ({
  percent,
  draw: ({ random }) => Object.fromEntries(pickSome(random, Object.entries(entries), count)),
})

/** Returns a key that only fits a service without the other keys. */
const without = (others: readonly string[], { percent, draw }: Key): Key => ({
  percent,
  draw: (draft) => (others.some((key) => key in draft.keys) ? undefined : draw(draft)),
})

/** A service has at most one mount from each list, because they have the same target. */
const MOUNTS: readonly (readonly Json[])[] = [
  [
    'store:/data',
    'store:/data',
    'store:/data:ro',
    { type: 'volume', source: 'store', target: '/data', volume: { nocopy: true } },
    './data:/data',
    './missing:/data',
    './empty:/data',
    '/data',
  ],
  ['other:/srv/other', './data:/srv/other', './data:/srv/other:ro', '/srv/other'],
  [
    './conf:/etc/app',
    './conf:/etc/app:ro',
    { type: 'bind', source: './conf', target: '/etc/app', read_only: true },
  ],
  ['./app.conf:/etc/app.conf', './app.conf:/etc/app.conf:ro', './private.key:/etc/app.conf:ro'],
  [
    './site:/usr/share/nginx/html',
    './site:/srv/site',
    './site:/srv/site:ro',
    'inner:/data/inner',
    { type: 'tmpfs', target: '/srv/memory', tmpfs: { size: 2_097_152 } },
  ],
]

function drawVolumes({ random }: Draft): Json {
  const mounts = pickSome(random, MOUNTS).map((choices) => pick(random, choices))
  // Docker cannot create a mount point in a read-only volume.
  return mounts.filter((each) => each !== 'inner:/data/inner' || !mounts.includes('store:/data:ro'))
}

function drawNetworkMode({ random, earlier, keys }: Draft): Json {
  const plain = pick(random, ['none', 'bridge'])
  if (random.integer(5) === 0) return plain
  const lender = earlier.at(-1)
  if (lender === undefined || lender.name === JOB || 'network_mode' in lender.keys) return undefined
  // If the lender stays down, the other service waits for it, and the host never comes to rest.
  if (lender.keys['restart'] === 'no') return undefined
  return 'scale' in keys || 'scale' in lender.keys ? undefined : `service:${lender.name}`
}

/** Returns the name of the service whose network namespace a service with these keys uses. */
export function findLender(keys: JsonObject): string | undefined {
  return /^service:(.+)/.exec(textAt(keys, 'network_mode'))?.[1]
}

/** These keys only fit a service with a network namespace of its own. */
export const NAMESPACE_KEYS: ReadonlySet<string> = new Set([
  'hostname',
  'extra_hosts',
  'dns_search',
  'dns_opt',
  'expose',
  'sysctls',
])

function drawNetworks({ random, seed, name, index, keys }: Draft): Json {
  const names = pickSome(random, ['default', 'front', 'back'])
  if (random.integer(2) === 0) return names
  const detailsOf = (network: string): Json =>
    network === 'back' && !('scale' in keys)
      ? { ipv4_address: `${subnetOf(seed)}.${200 + index}` }
      : { aliases: [`${name}-${network}`] }
  return Object.fromEntries(names.map((network) => [network, detailsOf(network)]))
}

/** Returns the first three parts of the addresses in the story's network `back`. */
export function subnetOf(seed: number): string {
  return `172.29.${seed % 250}`
}

function drawDependencies({ random, earlier, hasJob }: Draft): Json {
  const entries = earlier.map(({ name, keys }): readonly [string, Json] => {
    if (hasJob && name === JOB) return [name, { condition: 'service_completed_successfully' }]
    const condition = 'healthcheck' in keys ? 'service_healthy' : 'service_started'
    return [name, { condition, restart: random.integer(3) === 0 }]
  })
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}

/** When Compose copies a secret or a config, Debian's dockerd looks for the user on its own host. */
function drawUser({ random, keys }: Draft): Json {
  const user = pick(random, ['web', 'root', '1000', '1000:1000', '33', 'web:audio'])
  return hasCopies(keys) ? '33' : user
}

export function hasCopies(keys: JsonObject): boolean {
  return [...listAt(keys, 'configs'), ...listAt(keys, 'secrets')].some(isObject)
}

function drawPorts({ random, seed, index, port }: Draft): Json {
  const published = 20_000 + (seed % 1_000) * 3 + index
  return [
    pick(random, [
      `${published}:${port}`,
      `127.0.0.1:${published}:${port}`,
      { target: port, published: String(published), mode: 'host' },
    ]),
  ]
}

/** The keys are drawn in this order. */
export const KEYS: Readonly<Record<string, Key>> = {
  image: oneOf(100, 'plain:1', 'plain:$TAG', 'plain:$TAG', 'strict:$TAG'),
  restart: oneOf(80, 'always', 'always', 'unless-stopped', 'unless-stopped', 'on-failure', 'no'),
  scale: oneOf(6, 2),
  network_mode: { percent: 25, draw: drawNetworkMode },
  networks: without(['network_mode'], { percent: 30, draw: drawNetworks }),
  ports: without(['network_mode', 'scale'], { percent: 20, draw: drawPorts }),
  hostname: {
    percent: 20,
    draw: ({ random, name }) => pick(random, [`${name}-host`, `${name}.test`]),
  },
  container_name: without(['scale'], { percent: 15, draw: ({ seed, name }) => `${name}-${seed}` }),
  depends_on: { percent: 50, draw: drawDependencies },
  links: without(['network_mode'], {
    percent: 15,
    draw: ({ earlier, hasJob }) => {
      const other = earlier.at(-1)
      if (other === undefined || 'network_mode' in other.keys) return undefined
      return hasJob && other.name === JOB ? undefined : [`${other.name}:linked-${other.name}`]
    },
  }),
  volumes: { percent: 75, draw: drawVolumes },
  tmpfs: someOf(12, '/cache', '/run/app:size=1m,mode=1770,uid=33'),
  configs: someOf(15, 'from-file', { source: 'inline', target: '/etc/inline.conf', mode: '0440' }),
  secrets: someOf(15, 'key', { source: 'token', target: 'renamed', uid: '33', mode: '0400' }),
  // Compose copies some secrets and configs into the container.
  read_only: without(['configs', 'secrets'], oneOf(10, true)),
  environment: entriesOf(
    70,
    {
      LEVEL: '$LEVEL',
      COLOUR: `$\{UNSET:-blue}-$LEVEL`,
      PRICE: '5$$ "each"',
      EMPTY: '',
      LINES: 'one\ntwo',
      NUMBER: 8,
      BRACES: '{{name}}',
      MODE: null,
      FROM_FILE: null,
      HOME: '/tmp',
    },
    3,
  ),
  env_file: oneOf(20, 'app.env', ['app.env', { path: 'absent.env', required: false }]),
  command: oneOf(25, 'serve --level "$LEVEL and more"', ['serve', '', 'two words']),
  entrypoint: oneOf(12, '/bin/probe first', ['sh', '/bin/probe']),
  user: { percent: 25, draw: drawUser },
  group_add: someOf(8, 'wheel', 2000),
  working_dir: oneOf(12, '/tmp', '/new/folder'),
  init: oneOf(12, true, true, false),
  tty: oneOf(6, true),
  stdin_open: oneOf(6, true),
  stop_signal: oneOf(15, 'SIGINT', 'SIGUSR1', 'SIGHUP'),
  healthcheck: oneOf(6, { test: ['CMD', 'true'], interval: '4s' }),
  cap_add: someOf(8, 'NET_ADMIN', 'CAP_SYS_NICE', 'chown'),
  cap_drop: oneOf(8, ['ALL'], ['NET_RAW', 'MKNOD'], ['DAC_OVERRIDE']),
  security_opt: oneOf(8, ['no-new-privileges:true'], ['no-new-privileges']),
  sysctls: entriesOf(8, { 'net.core.somaxconn': 777, 'kernel.msgmax': '9000' }),
  ulimits: entriesOf(8, { nofile: { soft: 500, hard: 900 }, core: 0 }),
  extra_hosts: oneOf(10, ['far:192.0.2.7'], { far: '192.0.2.8' }),
  dns_search: someOf(6, 'one.test', 'two.test'),
  dns_opt: someOf(6, 'attempts:1', 'ndots:2'),
  shm_size: oneOf(8, '8m', 4_194_304),
  mem_limit: oneOf(8, '64m', '0.125g'),
  cpus: oneOf(6, 0.5, '1.5'),
  pids_limit: oneOf(6, 200),
  oom_score_adj: oneOf(6, 300),
  labels: entriesOf(10, { 'test.level': '$LEVEL', 'test.fixed': 'yes' }),
  expose: { percent: 6, draw: ({ port }) => [port] },
}

/** The keys that no story draws, by reason. Keys that a deployment always refuses are not listed. */
export const LEFT_OUT: Readonly<Record<string, readonly string[]>> = {
  'every service has the same value': ['deploy', 'stop_grace_period'],
  'a program cannot see it': [
    ...['attach', 'develop', 'isolation', 'label_file', 'logging', 'mem_reservation', 'platform'],
    ...['pull_policy', 'pull_refresh_after', 'runtime', 'userns_mode', 'cgroup'],
  ],
  'the answer depends on the machine': [
    ...['cpu_period', 'cpu_quota', 'cpuset', 'devices', 'gpus', 'mem_swappiness', 'memswap_limit'],
    ...['oom_kill_disable', 'storage_opt'],
  ],
  'it would let the probe out of its container': ['ipc', 'pid', 'privileged'],
  'it needs a server or a builder': ['build', 'dns'],
  'it only changes how the file is read': ['extends', 'profiles'],
  'it has no counterpart to compare': ['pre_start', 'x-tsswarm'],
}
