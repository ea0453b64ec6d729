/**
 * `tsswarm swarm …`. The init, join, leave and join-token commands are also available at the top
 * level. Flags, API calls and messages match Docker's, but hints refer to tsswarm commands. The
 * server chooses the defaults for omitted flags, even for `init`.
 */

import { RESTORED_LABEL, SWARM_NAME_LABEL } from '../../lib/docker/swarm-name.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  compact,
  flagAt,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { listPausedTokens } from '../backup/paused-tokens.ts'
import { PRODUCTION_FLAGS, PRODUCTION_NAMES } from '../backup/production-flags.ts'
import { type Client, retryOnConflict } from '../client.ts'
import {
  type CommandSpec,
  type FlagSpec,
  type Flags,
  nameOfFlag,
  readFlag,
  type World,
} from '../command.ts'
import { confirmIfInteractive, YES_FLAG } from '../confirm.ts'
import { inGroups } from '../help-groups.ts'
import { Prompt } from '../prompt.ts'
import { applyLogDriver } from '../service/log-driver.ts'
import { parseChoice, parseCount, parseDuration, parseInteger } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { EXTERNAL_CA_FLAG, readExternalCas } from './external-ca.ts'
import { printNodeWarnings } from './info.ts'
import { caCommand } from './swarm-ca.ts'
import { reconnectCommand } from './swarm-reconnect.ts'

/** The first address of the ingress network's default subnet. */
const INGRESS_ADDRESS = '10.0.0.0'

const AVAILABILITY_FLAG: FlagSpec = {
  flags: '--availability <STATE>',
  help: 'Node availability: active, pause or drain (default active)',
}

const LISTEN_FLAG: FlagSpec = {
  flags: '--listen-addr <ADDR>',
  help: "Listen address: IP[:PORT] (default: the daemon's --listen address)",
}

export const ADDRESS_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--advertise-addr <ADDR>',
    help: 'Address that other nodes use to reach this node: IP[:PORT] or interface',
  },
  LISTEN_FLAG,
  {
    flags: '--data-path-addr <ADDR>',
    help: 'IP or interface for overlay traffic (default: the address other nodes see)',
  },
  AVAILABILITY_FLAG,
]

const SETTING_FLAGS: readonly FlagSpec[] = [
  { flags: '--name <NAME>', help: 'Name of the swarm in its notifications' },
  {
    flags: '--autolock',
    help: 'Require the unlock key when a manager starts (--autolock=false turns this off)',
  },
  {
    flags: '--encrypt-networks',
    help: 'Encrypt all overlay networks (default: if the first node has a public address)',
  },
  { flags: '--cert-expiry <DURATION>', help: 'Validity period of node certificates' },
  EXTERNAL_CA_FLAG,
  { flags: '--dispatcher-heartbeat <DURATION>', help: 'Time between agent heartbeats' },
  { flags: '--max-snapshots <N>', help: 'Number of old Raft snapshots to keep besides the newest' },
  { flags: '--snapshot-interval <N>', help: 'Number of log entries between Raft snapshots' },
  { flags: '--task-history-limit <N>', help: 'Number of finished tasks to keep per slot' },
  {
    flags: '--log-driver <DRIVER>',
    help: 'Default log driver for new tasks: json-file, local, syslog, gelf, fluentd, journald or none',
  },
  {
    flags: '--log-opt <KEY=VALUE>',
    help: 'Option for the default log driver, such as max-size=10m',
    isList: true,
  },
]

/** Flags for network settings that can only be chosen when the swarm is created. */
const NETWORK_FLAGS: readonly FlagSpec[] = [
  {
    flags: '--default-addr-pool <SUBNET>',
    help: 'Address pool for network subnets (default 10.0.0.0/8)',
    isList: true,
  },
  {
    flags: '--default-addr-pool-mask-length <N>',
    help: 'Prefix length of each subnet from the pool (default 24)',
  },
  { flags: '--data-path-port <PORT>', help: 'UDP port for overlay traffic (default 4789)' },
]

const INIT_GROUPS = {
  'This node': '*-addr availability',
  'Mirrors and backups': PRODUCTION_NAMES.join(' '),
  Networks: 'default-addr-* data-path-port',
  Security: 'autolock encrypt-networks cert-expiry external-ca',
  Managers: 'name dispatcher-heartbeat max-snapshots snapshot-interval force-new-cluster',
  Tasks: 'task-history-limit log-*',
}

export const initCommand: CommandSpec = {
  name: 'init',
  summary: 'Create a swarm with this node as its manager',
  args: '',
  flags: inGroups(INIT_GROUPS, [
    ...ADDRESS_FLAGS,
    ...SETTING_FLAGS,
    ...NETWORK_FLAGS,
    ...PRODUCTION_FLAGS,
    {
      flags: '--force-new-cluster',
      help: 'Recover from a permanent loss of quorum, with this node as the only manager',
    },
  ]),
  examples: [
    'tsswarm init',
    'tsswarm init --advertise-addr 192.168.1.10',
    'tsswarm init --backup-to s3:s3.example.com/shop',
  ],
  run: async (given) => {
    const { flags, world, client } = given
    const isForced = flags.has('force-new-cluster')
    if (isForced) refuseSettings(flags)
    const protect = isForced
      ? undefined
      : (await import('../backup/new-swarm.ts')).prepareInit(given)
    const nodeId = await client.post('/swarm/init', {
      body: {
        ...addressBody(flags),
        ...(isForced
          ? { ForceNewCluster: true }
          : { ...networkBody(flags), Spec: withSettings({}, flags) }),
      },
    })
    if (!isForced) await warnOfSubnetOverlap(client, world, flags)
    if (!isForced) await noteEncryption(client, world)
    const paused = isForced ? await listPausedTokens(client).catch(() => []) : []
    if (paused.length > 0)
      world.warn(
        `The tokens ${paused.join(', ')} are paused, because this manager may have missed a removal. See their rights with 'tsswarm token ls', and confirm them with 'tsswarm token resume'.`,
      )
    printNodeWarnings(world, await client.get('/info').catch(() => undefined))
    if (flags.has('json')) world.print(JSON.stringify({ NodeID: nodeId }))
    else {
      world.print(`Swarm initialized: current node (${String(nodeId)}) is now a manager.\n`)
      await printJoinHint(client, world, { role: 'worker', nodeId: String(nodeId) })
      world.print(
        "To add a manager to this swarm, run 'tsswarm join-token manager' and follow the instructions.\n",
      )
      if (flags.has('autolock')) await printUnlockHint(client, world)
    }
    await protect?.()
  },
}

/**
 * Prints a warning in two cases:
 * - The ingress network's subnet overlaps one of the host's routes.
 * - The managers chose a non-default subnet to avoid such an overlap.
 */
async function warnOfSubnetOverlap(client: Client, world: World, flags: Flags): Promise<void> {
  const ingress = await client.get('/networks/ingress').catch(() => undefined)
  const subnet = textAt(listAt(ingress, 'IPAM', 'Config')[0], 'Subnet')
  const [overlap] = textsAt(ingress, 'Warnings')
  const remedy =
    "choose the addresses of the swarm's networks with 'tsswarm leave --force' and 'tsswarm init --default-addr-pool SUBNET'"
  if (overlap !== undefined) world.warn(`WARNING: ${overlap}: ${remedy}\n`)
  else if (
    subnet !== '' &&
    !subnet.startsWith(`${INGRESS_ADDRESS}/`) &&
    !flags.isGiven('default-addr-pool')
  )
    world.warn(
      `WARNING: this node has a route to ${INGRESS_ADDRESS}, so the ingress network uses ${subnet}. ` +
        `If your site has more networks in 10.0.0.0/8, ${remedy}\n`,
    )
}

async function noteEncryption(client: Client, world: World): Promise<void> {
  const swarm = await client.get('/swarm').catch(() => undefined)
  if (extensionsOf<'swarm'>(swarm).Spec?.EncryptNetworks)
    world.warn(
      'This swarm encrypts its networks. Open the ports 51820/udp and 51821/udp between the nodes.\n',
    )
}

function networkBody(flags: Flags): JsonObject {
  const pools = flags.list('default-addr-pool')
  const size = flags.text('default-addr-pool-mask-length')
  const port = flags.text('data-path-port')
  return compact({
    DefaultAddrPool: pools.length === 0 ? undefined : pools,
    SubnetSize: size === undefined ? undefined : parseCount(size, 'default-addr-pool-mask-length'),
    DataPathPort: port === undefined ? undefined : parseCount(port, 'data-path-port'),
  })
}

/** Throws if `--force-new-cluster` comes with a setting that the recovered swarm inherits. */
function refuseSettings(flags: Flags): void {
  const refused = [
    ...SETTING_FLAGS,
    ...NETWORK_FLAGS,
    ...PRODUCTION_FLAGS,
    AVAILABILITY_FLAG,
    LISTEN_FLAG,
  ]
  for (const name of refused.map(({ flags: spelling }) => nameOfFlag(spelling)))
    if (flags.isGiven(name))
      throw usageError(
        `--${name} cannot be used with --force-new-cluster: the swarm keeps its settings, change them afterwards`,
      )
}

export const joinCommand: CommandSpec = {
  name: 'join',
  summary: 'Join a swarm as a worker or manager',
  args: '<HOST:PORT>',
  flags: [
    ...ADDRESS_FLAGS,
    { flags: '--token <TOKEN>', help: "Join token, which determines the node's role" },
  ],
  examples: ['tsswarm join --token SWMTKN-1-… 192.168.1.10:2377'],
  run: async ({ args, flags, world, client }) => {
    // A token from a file may end with a carriage return, which `trim` removes.
    const token = flags.text('token')?.trim()
    if (!token) throw usageError("--token is missing: see 'tsswarm join-token worker' on a manager")
    const remote = args[0] ?? ''
    await client.post('/swarm/join', {
      body: { ...addressBody(flags), RemoteAddrs: [remote], JoinToken: token },
    })
    // A new manager's warnings come from its own copy of the state. This read waits until that copy
    // is up to date. A worker refuses it.
    await client.get('/swarm').catch(() => undefined)
    const info = await client.get('/info')
    printNodeWarnings(world, info)
    const role = flagAt(info, 'Swarm', 'ControlAvailable') ? 'manager' : 'worker'
    if (flags.has('json'))
      world.print(JSON.stringify({ NodeID: textAt(info, 'Swarm', 'NodeID'), Role: role }))
    else world.print(`This node joined a swarm as a ${role}.`)
  },
}

export const leaveCommand: CommandSpec = {
  name: 'leave',
  summary: 'Leave the swarm',
  args: '',
  flags: [
    {
      flags: '-f, --force',
      help: 'Leave even if this node is a manager, which may break the swarm',
    },
    YES_FLAG,
  ],
  examples: ['tsswarm leave', 'tsswarm leave --force'],
  run: async ({ flags, world, client }) => {
    if (flags.has('force') && world.isStdinTty && (await isLastManager(client)))
      await confirmIfInteractive(world, flags, {
        command: 'leave',
        warning:
          'This node is the last manager: all services, secrets and settings of the swarm will be lost.',
      })
    await client.post('/swarm/leave', { query: { force: flags.has('force') ? '1' : undefined } })
    world.print(flags.has('json') ? '{}' : 'Node left the swarm.')
  },
}

async function isLastManager(client: Client): Promise<boolean> {
  const info = await client.get('/info')
  return flagAt(info, 'Swarm', 'ControlAvailable') && numberAt(info, 'Swarm', 'Managers') === 1
}

export const joinTokenCommand: CommandSpec = {
  name: 'join-token',
  summary: 'Show or rotate a token for joining the swarm',
  args: '<worker|manager>',
  flags: [
    { flags: '-q, --quiet', help: 'Only display the token' },
    { flags: '--rotate', help: 'Create a new token and invalidate the old one' },
  ],
  examples: ['tsswarm join-token worker', 'tsswarm join-token --rotate -q manager'],
  run: async ({ args, flags, world, client }) => {
    const role = parseRole(args[0] ?? '')
    if (client.isSignedIn)
      throw new Error('a join token would outlive your sign-in: use SSH or a token with a secret')
    const isQuiet = flags.has('quiet') || flags.has('json')
    if (flags.has('rotate')) {
      await updateSwarm(client, { edit: (spec) => spec, rotate: role })
      if (!isQuiet) world.print(`Successfully rotated ${role} join token.\n`)
    }
    if (isQuiet) {
      const token = tokenOf(await client.get('/swarm'), role)
      world.print(flags.has('json') ? JSON.stringify({ Role: role, Token: token }) : token)
      return
    }
    const nodeId = textAt(await client.get('/info'), 'Swarm', 'NodeID')
    await printJoinHint(client, world, { role, nodeId })
  },
}

const UPDATE_FLAGS: readonly FlagSpec[] = [
  ...SETTING_FLAGS,
  { flags: '--wait-for-volumes', help: 'Tasks always wait for their volumes; false is refused' },
]

const updateCommand: CommandSpec = {
  name: 'update',
  summary: "Update the swarm's settings",
  args: '',
  flags: [
    ...UPDATE_FLAGS,
    ...[
      ...PRODUCTION_FLAGS,
      { flags: '--plan', help: 'Only print what these flags would do' },
      YES_FLAG,
    ].map((flag) => ({ ...flag, group: 'Mirrors and backups' })),
  ],
  examples: [
    'tsswarm swarm update --backup-to s3:s3.example.com/shop',
    'tsswarm swarm update --name production',
    'tsswarm swarm update --task-history-limit 10',
    'tsswarm swarm update --log-opt max-size=10m --log-opt max-file=3',
  ],
  run: async (given) => {
    const { flags, world, client } = given
    const setting = UPDATE_FLAGS.map((flag) => nameOfFlag(flag.flags)).find(flags.isGiven)
    const protection = PRODUCTION_NAMES.find(flags.isGiven)
    if (protection !== undefined) {
      if (setting !== undefined)
        throw usageError(`--${setting} cannot be used with --${protection}: run two commands`)
      return (await import('../backup/update-production.ts')).updateProduction(given)
    }
    const stray = ['plan', 'yes'].find(flags.isGiven)
    if (stray !== undefined)
      throw usageError(`--${stray} can only be used with --production or --backup-to`)
    if (setting === undefined) throw usageError('no setting was given')
    const waits = compact({ WaitForVolumes: flags.choice('wait-for-volumes') })
    const edit = (spec: JsonObject): JsonObject => ({ ...withSettings(spec, flags), ...waits })
    await updateSwarm(client, { edit, rotate: undefined })
    if (flags.has('json')) world.print('{}')
    else {
      world.print('Swarm updated.')
      if (flags.has('autolock')) await printUnlockHint(client, world)
    }
  },
}

const unlockKeyCommand: CommandSpec = {
  name: 'unlock-key',
  summary: 'Show or rotate the key that unlocks managers',
  args: '',
  flags: [
    { flags: '-q, --quiet', help: 'Only display the key' },
    {
      flags: '--rotate',
      help: 'Create a new key (managers that are offline now still need the old one)',
    },
  ],
  examples: ['tsswarm swarm unlock-key -q', 'tsswarm swarm unlock-key --rotate'],
  run: async ({ flags, world, client }) => {
    const isQuiet = flags.has('quiet') || flags.has('json')
    if (flags.has('rotate')) {
      await updateSwarm(client, { edit: (spec) => spec, rotate: 'unlock-key' })
      if (!isQuiet) world.print('Successfully rotated manager unlock key.\n')
    }
    if (!isQuiet) {
      await printUnlockHint(client, world)
      return
    }
    const key = await findUnlockKey(client)
    world.print(flags.has('json') ? JSON.stringify({ UnlockKey: key }) : key)
  },
}

const unlockCommand: CommandSpec = {
  name: 'unlock',
  summary: 'Unlock this manager with a key read from standard input',
  args: '',
  flags: [],
  examples: ['tsswarm swarm unlock', 'tsswarm swarm unlock < key'],
  run: async ({ flags, world, client }) => {
    const key = (await new Prompt(world).askSecret('Enter unlock key: ')).trim()
    await client.post('/swarm/unlock', { body: { UnlockKey: key } })
    if (flags.has('json')) world.print('{}')
  },
}

async function findUnlockKey(client: Client): Promise<string> {
  const key = textAt(await client.get('/swarm/unlockkey'), 'UnlockKey')
  if (key === '') throw new SwarmError('not-found', 'no unlock key is set')
  return key
}

async function printUnlockHint(client: Client, world: World): Promise<void> {
  const key = await findUnlockKey(client)
  world.print(
    "To unlock a manager of this swarm after it restarts, run 'tsswarm swarm unlock' on that manager and enter this key:\n\n" +
      `    ${key}\n\n` +
      'Keep it in a password manager: without it the manager cannot be started again.\n',
  )
}

export const swarmCommands: readonly CommandSpec[] = [
  initCommand,
  joinCommand,
  leaveCommand,
  joinTokenCommand,
  updateCommand,
  caCommand,
  unlockKeyCommand,
  unlockCommand,
  reconnectCommand,
]

export function addressBody(flags: Flags): Readonly<Record<string, string>> {
  return {
    ListenAddr: flags.text('listen-addr') ?? '',
    AdvertiseAddr: flags.text('advertise-addr') ?? '',
    DataPathAddr: flags.text('data-path-addr') ?? '',
    Availability: parseChoice(flags.text('availability') ?? 'active', 'availability', [
      'active',
      'pause',
      'drain',
    ]),
  }
}

/** Returns the swarm's spec with the given flags applied. All other settings stay unchanged. */
function withSettings(spec: JsonObject, flags: Flags): JsonObject {
  const given = {
    Orchestration: {
      TaskHistoryRetentionLimit: readFlag(flags, 'task-history-limit', parseInteger),
    },
    Raft: {
      SnapshotInterval: readFlag(flags, 'snapshot-interval', parseCount),
      KeepOldSnapshots: readFlag(flags, 'max-snapshots', parseCount),
    },
    Dispatcher: { HeartbeatPeriod: readFlag(flags, 'dispatcher-heartbeat', parseDuration) },
    CAConfig: {
      NodeCertExpiry: readFlag(flags, 'cert-expiry', parseDuration),
      ExternalCAs: readExternalCas(flags),
    },
    EncryptionConfig: {
      AutoLockManagers: flags.isGiven('autolock') ? flags.has('autolock') : undefined,
    },
  }
  const sections = Object.entries(given)
    .map(([section, values]) => [section, compact(values)] as const)
    .filter(([, values]) => Object.keys(values).length > 0)
    .map(([section, values]) => [section, { ...objectAt(spec, section), ...values }] as const)
  const name = flags.text('name')
  // A new name also ends the mark of a restore. An empty one brings the default back.
  const naming = { [SWARM_NAME_LABEL]: name || undefined, [RESTORED_LABEL]: undefined }
  const own = compact({
    EncryptNetworks: flags.choice('encrypt-networks'),
    Labels: name === undefined ? undefined : compact({ ...objectAt(spec, 'Labels'), ...naming }),
  })
  const settings = compact({ ...spec, ...Object.fromEntries(sections), ...own })
  return objectAt(applyLogDriver(settings, flags, 'TaskDefaults'))
}

function parseRole(text: string): Role {
  if (text === 'worker' || text === 'manager') return text
  throw usageError(`unknown role "${text}": use worker or manager`)
}

type Role = 'worker' | 'manager'

function updateSwarm(
  client: Client,
  change: {
    readonly edit: (spec: JsonObject) => JsonObject
    readonly rotate: Role | 'unlock-key' | undefined
  },
): Promise<void> {
  return retryOnConflict(async () => {
    const swarm = await client.get('/swarm')
    await client.post('/swarm/update', {
      query: {
        version: String(numberAt(swarm, 'Version', 'Index')),
        rotateWorkerToken: String(change.rotate === 'worker'),
        rotateManagerToken: String(change.rotate === 'manager'),
        rotateManagerUnlockKey: String(change.rotate === 'unlock-key'),
      },
      body: change.edit(objectAt(swarm, 'Spec')),
    })
  })
}

async function printJoinHint(
  client: Client,
  world: World,
  join: { readonly role: Role; readonly nodeId: string },
): Promise<void> {
  const [node, swarm] = await Promise.all([
    client.get(`/nodes/${encodeURIComponent(join.nodeId)}`),
    client.get('/swarm'),
  ])
  const address = textAt(node, 'ManagerStatus', 'Addr')
  world.print(
    `To add a ${join.role} to this swarm, run the following command:\n\n` +
      `    tsswarm join --token ${tokenOf(swarm, join.role)} ${address}\n`,
  )
}

function tokenOf(swarm: Json, role: Role): string {
  return textAt(swarm, 'JoinTokens', role === 'worker' ? 'Worker' : 'Manager')
}
