/**
 * Converts a Compose service to an API spec. Every key in the Compose Specification has a rule,
 * which does one of three things:
 * - It converts the key.
 * - It tells the user that the key has no effect on a cluster.
 * - It refuses the key with an error that gives the line number.
 */

import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { chooseCapabilities } from '../../lib/docker/capability-lists.ts'
import { STACK_IMAGE_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { formatServiceName, SERVICE_NAME } from '../../lib/docker/names.ts'
import { parsePlatform } from '../../lib/docker/platform.ts'
import { newRouteLabels } from '../../lib/docker/route-labels.ts'
import { CONTAINER, RESOURCES, RESTART } from '../../lib/docker/spec-paths.ts'
import { messageOf } from '../../lib/errors.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { extensionPath } from '../docker/extensions.ts'
import { toEnvValue } from './env-templates.ts'
import { isImplicitJob, mapDeploy, modeOf } from './map-deploy.ts'
import { mapNetworkMode, mapNetworks, mapPorts } from './map-endpoint.ts'
import {
  mapAutoscale,
  mapCanary,
  mapCleaner,
  mapExtensionKeys,
  mapFollow,
  mapNotify,
  mapPublicPorts,
} from './map-extension-keys.ts'
import { mapReferences } from './map-files.ts'
import { mapGpus } from './map-gpus.ts'
import { mapTmpfs, mapVolumes } from './map-mounts.ts'
import { mapSchedule } from './map-schedule.ts'
import { mapSecurityOptions } from './map-security.ts'
import {
  applyAll,
  nanoseconds,
  note,
  type Rule,
  refuse,
  type ServiceContext,
  type Setting,
  toUlimits,
  unlessEmpty,
} from './mapping.ts'
import { mapLinks } from './service-aliases.ts'

const NAME_LENGTH_MAX = 63

/** Returns a rule that copies the value of a Compose key to this path in the spec. */
const to =
  (...path: readonly string[]): Rule =>
  (value) => [[path, value]]

/** Returns a rule for a list of words. It skips empty ones, which unset variables leave behind. */
const toWords =
  (key: string, ...path: readonly string[]): Rule =>
  (value, context) => {
    const words = listAt(value).map((word) => String(word).trim())
    const index = words.findIndex((word) => /\s/.test(word))
    if (index >= 0)
      throw refuse(context, [key, String(index)], `"${words[index]}" is not one word: write a list`)
    return [[path, unlessEmpty(words.filter((word) => word !== ''))]]
  }

const toNanoseconds =
  (...path: readonly string[]): Rule =>
  (value) => [[path, nanoseconds(value)]]

const toNumber =
  (...path: readonly string[]): Rule =>
  (value) => [[path, Number(value)]]

/**
 * A conversion rule that skips a Compose key without telling the user. The rule is for keys that
 * other code handles, such as `build` and `env_file`.
 */
const ignoreSilently: Rule = () => []

const ignoreWithNote =
  (key: string, reason: string): Rule =>
  (_value, context) => {
    note(context, key, reason)
    return []
  }

const notSupported =
  (key: string, reason: string): Rule =>
  (_value, context) => {
    throw refuse(context, [key], reason)
  }

/**
 * Returns a converter for a Compose key that must keep its default value. `values` lists the ways
 * to write that default. The converter throws for any other value.
 */
const onlyDefault =
  (key: string, values: readonly string[], reason: string): Rule =>
  (value, context) => {
    if (values.includes(String(value))) return []
    throw refuse(context, [key], `"${value}" is not supported: ${reason}`)
  }

const WINDOWS = 'it only applies to Windows'
const NO_CGROUP = 'nodes set no such limits for containers'
const NAMESPACE = 'containers share namespaces only with their node: use host'

/**
 * The conversion rule for each Compose service key. A test checks the keys against the Compose
 * Specification.
 */
export const SERVICE_RULES: Readonly<Record<string, Rule>> = {
  annotations: notSupported('annotations', 'containers have labels: use labels'),
  attach: ignoreWithNote('attach', 'is for docker compose up: see tsswarm service logs'),
  blkio_config: notSupported('blkio_config', NO_CGROUP),
  // `build` adds nothing to the service's spec. `map-build.ts` handles it.
  build: ignoreSilently,
  cap_add: mapCapabilities,
  cap_drop: mapCapabilities,
  cgroup: onlyDefault('cgroup', ['private'], 'each container has its own cgroup namespace'),
  cgroup_parent: notSupported('cgroup_parent', 'nodes choose the cgroup'),
  command: mapCommand,
  configs: mapReferences('configs'),
  // `map-endpoint.ts` adds the alias.
  container_name: ignoreWithNote(
    'container_name',
    'is only a name on the networks: containers are named after their service and slot',
  ),
  cpu_count: notSupported('cpu_count', WINDOWS),
  cpu_percent: notSupported('cpu_percent', WINDOWS),
  cpu_period: mapQuota,
  cpu_quota: mapQuota,
  cpu_rt_period: notSupported('cpu_rt_period', NO_CGROUP),
  cpu_rt_runtime: notSupported('cpu_rt_runtime', NO_CGROUP),
  cpu_shares: notSupported('cpu_shares', `${NO_CGROUP}: use cpus`),
  cpus: (value) => [[[...RESOURCES, 'Limits', 'NanoCPUs'], Math.round(Number(value) * 1e9)]],
  cpuset: to(...extensionPath(...RESOURCES, 'CpusetCpus')),
  credential_spec: notSupported('credential_spec', WINDOWS),
  depends_on: mapDependencies,
  deploy: mapDeploy,
  develop: ignoreWithNote('develop', 'is for docker compose watch'),
  device_cgroup_rules: notSupported('device_cgroup_rules', 'name the devices in devices'),
  devices: (value) => [[extensionPath(...CONTAINER, 'Devices'), listAt(value).map(toDevice)]],
  dns: toWords('dns', ...CONTAINER, 'DNSConfig', 'Nameservers'),
  dns_opt: toWords('dns_opt', ...CONTAINER, 'DNSConfig', 'Options'),
  dns_search: toWords('dns_search', ...CONTAINER, 'DNSConfig', 'Search'),
  domainname: notSupported('domainname', 'write the full name in hostname'),
  entrypoint: mapEntrypoint,
  env_file: ignoreSilently,
  environment: mapEnvironment,
  expose: ignoreWithNote('expose', 'has no effect: services on a network reach all ports'),
  extends: ignoreSilently,
  external_links: notSupported('external_links', 'put both services on an external network'),
  extra_hosts: mapHosts,
  gpus: mapGpus,
  group_add: toWords('group_add', ...CONTAINER, 'Groups'),
  healthcheck: mapHealthcheck,
  hostname: to(...CONTAINER, 'Hostname'),
  image: to(...CONTAINER, 'Image'),
  init: to(...CONTAINER, 'Init'),
  ipc: mapNamespace('ipc', extensionPath(...CONTAINER, 'IpcMode')),
  isolation: onlyDefault('isolation', ['default'], WINDOWS),
  label_file: ignoreSilently,
  labels: to(...CONTAINER, 'Labels'),
  links: mapLinks,
  logging: (value) => [
    [
      ['TaskTemplate', 'LogDriver'],
      compact({ Name: at(value, 'driver'), Options: at(value, 'options') }),
    ],
  ],
  mac_address: notSupported('mac_address', 'MAC addresses are derived from IP addresses'),
  mem_limit: toNumber(...RESOURCES, 'Limits', 'MemoryBytes'),
  mem_reservation: toNumber(...RESOURCES, 'Reservations', 'MemoryBytes'),
  mem_swappiness: toNumber(...RESOURCES, 'MemorySwappiness'),
  memswap_limit: mapSwap,
  models: notSupported('models', 'nodes do not run language models'),
  network_mode: mapNetworkMode,
  networks: mapNetworks,
  oom_kill_disable: (value, context) => {
    if (value === true)
      note(context, 'oom_kill_disable', 'has no effect: set oom_score_adj to -1000 for that')
    return []
  },
  oom_score_adj: to(...CONTAINER, 'OomScoreAdj'),
  pid: mapNamespace('pid', extensionPath(...CONTAINER, 'PidMode')),
  pids_limit: (value) => [
    [[...RESOURCES, 'Limits', 'Pids'], Number(value) > 0 ? Number(value) : undefined],
  ],
  platform: mapPlatform,
  ports: mapPorts,
  post_start: notSupported('post_start', 'hooks are not run yet'),
  pre_start: checkHooks,
  pre_stop: notSupported('pre_stop', 'hooks are not run yet'),
  privileged: to(...extensionPath(...CONTAINER, 'Privileged')),
  profiles: ignoreSilently,
  provider: notSupported('provider', 'providers run on the machine that has the Compose file'),
  pull_policy: mapPullPolicy,
  pull_refresh_after: ignoreWithNote(
    'pull_refresh_after',
    'has no effect: each deployment asks the registry',
  ),
  read_only: to(...CONTAINER, 'ReadOnly'),
  restart: mapRestart,
  runtime: onlyDefault('runtime', ['runc'], 'all nodes use runc; for GPUs use gpus'),
  // `scale` sets the replica count. It is read along with the service's mode, so there is nothing
  // to do here.
  scale: ignoreSilently,
  secrets: mapReferences('secrets'),
  security_opt: mapSecurityOptions,
  shm_size: toNumber(...extensionPath(...CONTAINER, 'ShmSize')),
  stdin_open: to(...CONTAINER, 'OpenStdin'),
  stop_grace_period: toNanoseconds(...CONTAINER, 'StopGracePeriod'),
  stop_signal: to(...CONTAINER, 'StopSignal'),
  storage_opt: to(...extensionPath(...CONTAINER, 'StorageOpt')),
  sysctls: to(...CONTAINER, 'Sysctls'),
  tmpfs: mapTmpfs,
  tty: to(...CONTAINER, 'TTY'),
  ulimits: (value) => [[[...CONTAINER, 'Ulimits'], toUlimits(value)]],
  use_api_socket: notSupported('use_api_socket', 'mount the socket of the API instead'),
  user: to(...CONTAINER, 'User'),
  userns_mode: onlyDefault('userns_mode', ['host'], 'nodes do not use user namespaces'),
  uts: notSupported('uts', 'each container has its own hostname'),
  volumes: mapVolumes,
  volumes_from: notSupported('volumes_from', 'mount the same named volume in both services'),
  working_dir: to(...CONTAINER, 'Dir'),
  'x-tsswarm': mapExtensionKeys,
}

/**
 * These fields of a service's spec are lists. Several Compose keys can contribute to the same list,
 * so the contributions are concatenated.
 */
const MERGED_LISTS = [[...CONTAINER, 'Mounts'], extensionPath(...CONTAINER, 'Devices')]

export function mapService(context: ServiceContext): Json {
  const { name, service, stack } = context
  const fullName = formatServiceName(stack, name)
  if (!SERVICE_NAME.test(fullName) || fullName.length > NAME_LENGTH_MAX)
    throw refuse(
      context,
      [],
      `"${fullName}" cannot be the name of a service: use up to ${NAME_LENGTH_MAX} letters, digits, - and _`,
    )
  if (fullName !== `${stack}_${name}`)
    note(
      context,
      'the service',
      `is named ${fullName}, and other services still reach it as ${name}`,
    )
  const settings = mapOrRefuse(Object.entries(objectAt(service)), ([key, value]) => {
    if (value === null) return []
    const rule = Object.hasOwn(SERVICE_RULES, key) ? SERVICE_RULES[key] : undefined
    if (rule === undefined) throw refuse(context, [key], 'is not supported')
    return rule(value, context)
  }).flat()
  const isFor = (list: readonly string[], [path]: Setting): boolean => path.at(-1) === list.at(-1)
  const isJoined = (setting: Setting): boolean => MERGED_LISTS.some((list) => isFor(list, setting))
  const joined = MERGED_LISTS.map((list): Setting => {
    const parts = settings.filter((setting) => isFor(list, setting))
    return [list, unlessEmpty(parts.flatMap(([, value]) => listAt(value)))]
  })
  const Mode = modeOf(context)
  const bare = { Name: fullName, TaskTemplate: { ContainerSpec: {} }, Mode }
  const start = applyAll(bare, listDefaultRestart(context, Mode))
  const spec = applyAll(start, [...settings.filter((each) => !isJoined(each)), ...joined])
  const withLabels = (path: readonly string[], more: JsonObject): Setting => [
    [...path, 'Labels'],
    { ...objectAt(spec, ...path, 'Labels'), ...more, [STACK_LABEL]: stack },
  ]
  const routes = newRouteLabels(
    textsAt(service, 'x-tsswarm', 'routes'),
    (key) => at(spec, 'Labels', key) !== undefined,
  )
  return applyAll(spec, [
    [extensionPath('Schedule'), mapSchedule(context)],
    withLabels([], {
      ...routes,
      ...mapAutoscale(context),
      ...mapCanary(context),
      ...mapNotify(context),
      ...mapPublicPorts(context),
      ...mapCleaner(context),
      ...mapFollow(context),
      [STACK_IMAGE_LABEL]: textAt(service, 'image'),
    }),
    withLabels(CONTAINER, {}),
  ])
}

function mapCapabilities(_value: Json, { service }: ServiceContext): readonly Setting[] {
  const { add, drop } = chooseCapabilities({
    add: textsAt(service, 'cap_add'),
    drop: textsAt(service, 'cap_drop'),
  })
  return [
    [[...CONTAINER, 'CapabilityAdd'], unlessEmpty(add)],
    [[...CONTAINER, 'CapabilityDrop'], unlessEmpty(drop)],
  ]
}

/** A spec cannot clear the image's entrypoint, so the command replaces it, with the same effect. */
function mapEntrypoint(value: Json, context: ServiceContext): readonly Setting[] {
  const words = clearsEntrypoint(context) ? listAt(context.service, 'command') : listAt(value)
  if (words.length === 0)
    throw refuse(
      context,
      ['entrypoint'],
      'an empty entrypoint leaves nothing to run: add a command',
    )
  return [[[...CONTAINER, 'Command'], words]]
}

function clearsEntrypoint({ service }: ServiceContext): boolean {
  const words = at(service, 'entrypoint')
  return Array.isArray(words) && words.join(' ') === ''
}

function mapCommand(value: Json, context: ServiceContext): readonly Setting[] {
  if (clearsEntrypoint(context)) return []
  if (listAt(value).length === 0 && listAt(context.service, 'entrypoint').length === 0)
    throw refuse(context, ['command'], 'an empty command is not supported: set an entrypoint')
  return [[[...CONTAINER, 'Args'], unlessEmpty(listAt(value))]]
}

/**
 * Converts the environment variables. A variable without a value unsets the image's variable of the
 * same name.
 */
function mapEnvironment(value: Json): readonly Setting[] {
  const entries = Object.entries(objectAt(value))
  const variables = entries.map(([name, each]) =>
    each === null ? name : `${name}=${toEnvValue(String(each))}`,
  )
  return [[[...CONTAINER, 'Env'], variables.sort()]]
}

const DEPENDENCY_CONDITIONS: Readonly<Record<string, string>> = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
}

/**
 * Throws if a `pre_start` hook asks to run once per replica. The hooks themselves are converted in
 * `map-hooks.ts`.
 */
function checkHooks(value: Json, context: ServiceContext): readonly Setting[] {
  const index = listAt(value).findIndex((hook) => at(hook, 'per_replica') === true)
  if (index < 0) return []
  throw refuse(
    context,
    ['pre_start', String(index), 'per_replica'],
    'a hook runs once for the whole service: do such work when the container starts',
  )
}

/**
 * Converts `depends_on`, which lists the services that the managers must wait for before starting
 * this one.
 */
function mapDependencies(value: Json, context: ServiceContext): readonly Setting[] {
  const { project, stack } = context
  const dependencies = Object.entries(objectAt(value))
    // Skip a dependency if the project does not contain the service that it names. This happens if
    // the dependency is optional and that service's profile is inactive.
    .filter(([name]) => at(project.model, 'services', name) !== undefined)
    .map(([name, dependency]) =>
      compact({
        Service: formatServiceName(stack, name),
        Condition: DEPENDENCY_CONDITIONS[textAt(dependency, 'condition')] ?? 'started',
        Restart: at(dependency, 'restart') === true || undefined,
        Optional: at(dependency, 'required') === false || undefined,
      }),
    )
  return [[extensionPath('Dependencies'), unlessEmpty(dependencies)]]
}

function toDevice(device: Json): JsonObject {
  const source = textAt(device, 'source')
  const target = textAt(device, 'target')
  const permissions = textAt(device, 'permissions')
  return compact({
    PathOnHost: source,
    PathInContainer: target === '' || target === source ? undefined : target,
    CgroupPermissions: permissions === '' || permissions === 'rwm' ? undefined : permissions,
  })
}

/** Converts `extra_hosts` to `/etc/hosts` lines, which put the address first. */
function mapHosts(value: Json): readonly Setting[] {
  const hosts = textsAt(value).map((entry) => {
    const [host = '', address = ''] = entry.split('=')
    return `${address} ${host}`
  })
  return [[[...CONTAINER, 'Hosts'], hosts]]
}

function mapHealthcheck(value: Json): readonly Setting[] {
  const path = [...CONTAINER, 'Healthcheck']
  if (at(value, 'disable') === true) return [[path, { Test: ['NONE'] }]]
  const check = compact({
    Test: at(value, 'test'),
    Interval: nanoseconds(at(value, 'interval')),
    Timeout: nanoseconds(at(value, 'timeout')),
    Retries: at(value, 'retries'),
    StartPeriod: nanoseconds(at(value, 'start_period')),
    StartInterval: nanoseconds(at(value, 'start_interval')),
  })
  return [[path, unlessEmpty(check)]]
}

function mapNamespace(key: string, path: readonly string[]): Rule {
  return (value, context) => {
    if (value === 'private') return []
    if (value === 'host') return [[path, 'host']]
    throw refuse(context, [key], `"${value}" is not supported: ${NAMESPACE}`)
  }
}

function mapQuota(_value: Json, { service }: ServiceContext): readonly Setting[] {
  const quota = numberAt(service, 'cpu_quota')
  if (quota <= 0 || at(service, 'cpus') !== undefined) return []
  const period = numberAt(service, 'cpu_period') || 100_000
  return [[[...RESOURCES, 'Limits', 'NanoCPUs'], Math.round((quota / period) * 1e9)]]
}

/** Converts the swap limit. Compose's value is memory plus swap, while the API's is swap alone. */
function mapSwap(value: Json, context: ServiceContext): readonly Setting[] {
  const total = Number(value)
  const memory = Number(
    at(context.service, 'mem_limit') ??
      at(context.service, 'deploy', 'resources', 'limits', 'memory') ??
      0,
  )
  // 0 means unset. Without a memory limit, swap is unlimited anyway.
  if (total === 0 || (total < 0 && memory === 0)) return []
  if (memory === 0) throw refuse(context, ['memswap_limit'], 'it needs mem_limit')
  if (total > 0 && total < memory)
    throw refuse(context, ['memswap_limit'], 'it includes the memory, so it cannot be less')
  return [[[...RESOURCES, 'SwapBytes'], total < 0 ? -1 : total - memory]]
}

function mapPlatform(value: Json, context: ServiceContext): readonly Setting[] {
  const { os, architecture, variant } = readPlatform(String(value), context)
  if (variant)
    note(
      context,
      'platform',
      `has no variants of ${architecture} on a cluster: ${variant} is ignored`,
    )
  const platform = compact({ OS: os, Architecture: architecture || undefined })
  return [[['TaskTemplate', 'Placement', 'Platforms'], [platform]]]
}

function readPlatform(text: string, context: ServiceContext): ReturnType<typeof parsePlatform> {
  try {
    return parsePlatform(text, { os: 'linux', architecture: '' })
  } catch (error) {
    throw refuse(context, ['platform'], messageOf(error))
  }
}

function mapPullPolicy(value: Json, context: ServiceContext): readonly Setting[] {
  if (value === 'build' && at(context.service, 'build') === undefined)
    throw refuse(context, ['pull_policy'], 'the service has no build section')
  if (value !== 'missing' && value !== 'always' && value !== 'build')
    note(context, 'pull_policy', 'has no effect: nodes pull an image that they do not have')
  return []
}

const CONDITIONS: Readonly<Record<string, string>> = {
  no: 'none',
  always: 'any',
  'unless-stopped': 'any',
  'on-failure': 'on-failure',
}

/** Returns the restart policy that applies unless the file sets another one. */
function listDefaultRestart(context: ServiceContext, mode: Json): readonly Setting[] {
  const { service } = context
  // A service that has no `deploy.mode` runs as a job if another service waits for it to complete.
  if (isImplicitJob(context)) return [[[...RESTART, 'Condition'], 'none']]
  const isJob = at(mode, 'ReplicatedJob') !== undefined || at(mode, 'GlobalJob') !== undefined
  // An empty `restart_policy` has Swarm's defaults.
  const stated = at(service, 'restart') ?? at(service, 'deploy', 'restart_policy')
  if (isJob || stated !== undefined) return []
  // As in Docker Compose, a program that ends with 0 is done. But nobody wants a database to stay down.
  return [
    [[...RESTART, 'Condition'], 'on-failure'],
    [extensionPath('TaskTemplate', 'RestartPolicy', 'RestartsServers'), true],
  ]
}

/** Converts `restart`. As in Docker, `deploy.restart_policy` takes precedence if both are set. */
function mapRestart(value: Json, context: ServiceContext): readonly Setting[] {
  if (at(context.service, 'deploy', 'restart_policy') !== undefined) return []
  const [name = '', attempts] = String(value).split(':')
  const condition = Object.hasOwn(CONDITIONS, name) ? CONDITIONS[name] : undefined
  const isValid = attempts === undefined || (name === 'on-failure' && /^\d+$/.test(attempts))
  if (condition === undefined || !isValid)
    throw refuse(
      context,
      ['restart'],
      `"${value}" is not a restart policy: use no, always, unless-stopped or on-failure[:ATTEMPTS]`,
    )
  return [
    [[...RESTART, 'Condition'], condition],
    [[...RESTART, 'MaxAttempts'], attempts === undefined ? undefined : Number(attempts)],
  ]
}
