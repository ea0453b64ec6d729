/**
 * Converts a service's API spec back to a Compose service. This is the inverse of
 * `rules/stack/map-service.ts`. Settings that Compose cannot express are left out. They show up as changes if you run `stack
 * plan` on the exported file.
 */

import { SHARED_NETWORK_LABEL, STACK_IMAGE_LABEL, STACK_LABEL } from '../../../lib/docker/labels.ts'
import { findLenderName, NO_NETWORK, toLenderTarget } from '../../../lib/docker/network-options.ts'
import { isRememberedLabel } from '../../../lib/docker/route-labels.ts'
import { CONTAINER, PLACEMENT, RESOURCES } from '../../../lib/docker/spec-paths.ts'
import { isEqual } from '../../../lib/equal.ts'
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
} from '../../../lib/json/json.ts'
import { extensionsOf } from '../../docker/extensions.ts'
import { unlessEmpty } from '../mapping.ts'
import { exportMounts, type VolumeSections } from './mounts.ts'
import { formatDuration, type Names, stripStack } from './names.ts'

const CONDITIONS: Readonly<Record<string, string>> = {
  started: 'service_started',
  healthy: 'service_healthy',
  completed: 'service_completed_successfully',
}

/** Returns the service in Compose format. Adds the volumes that it uses to `volumes`. */
export function exportService(spec: Json, names: Names, volumes: VolumeSections): JsonObject {
  const container = at(spec, ...CONTAINER)
  const own = extensionsOf<'container'>(container)
  return compact({
    image: exportImage(spec),
    entrypoint: unlessEmpty(listAt(container, 'Command')),
    command: unlessEmpty(listAt(container, 'Args')),
    environment: unlessEmpty(exportEnvironment(textsAt(container, 'Env'))),
    working_dir: at(container, 'Dir'),
    user: at(container, 'User'),
    group_add: at(container, 'Groups'),
    hostname: at(container, 'Hostname'),
    labels: unlessEmpty(withoutStackLabels(at(container, 'Labels'))),
    init: at(container, 'Init'),
    read_only: at(container, 'ReadOnly'),
    tty: at(container, 'TTY'),
    stdin_open: at(container, 'OpenStdin'),
    stop_signal: at(container, 'StopSignal'),
    stop_grace_period: formatDuration(at(container, 'StopGracePeriod')),
    healthcheck: exportHealthcheck(at(container, 'Healthcheck')),
    extra_hosts: unlessEmpty(
      textsAt(container, 'Hosts').map((line) => {
        const [address = '', ...hosts] = line.split(/\s+/)
        return `${hosts.join(' ')}=${address}`
      }),
    ),
    dns: at(container, 'DNSConfig', 'Nameservers'),
    dns_search: at(container, 'DNSConfig', 'Search'),
    dns_opt: at(container, 'DNSConfig', 'Options'),
    sysctls: at(container, 'Sysctls'),
    cap_add: at(container, 'CapabilityAdd'),
    cap_drop: at(container, 'CapabilityDrop'),
    privileged: own.Privileged,
    security_opt: unlessEmpty(exportSecurity(at(container, 'Privileges'))),
    devices: unlessEmpty(
      (own.Devices ?? []).map((device) =>
        compact({
          source: device.PathOnHost,
          target: device.PathInContainer || device.PathOnHost,
          permissions: device.CgroupPermissions || 'rwm',
        }),
      ),
    ),
    ulimits: unlessEmpty(
      Object.fromEntries(
        listAt(container, 'Ulimits').map((limit) => [
          textAt(limit, 'Name'),
          { soft: numberAt(limit, 'Soft'), hard: numberAt(limit, 'Hard') },
        ]),
      ),
    ),
    oom_score_adj: at(container, 'OomScoreAdj'),
    shm_size: own.ShmSize,
    storage_opt: own.StorageOpt,
    pid: own.PidMode,
    ipc: own.IpcMode,
    ...exportMounts(
      listAt(container, 'Mounts').filter(
        (mount) => at(mount, 'VolumeOptions', 'Labels', SHARED_NETWORK_LABEL) === undefined,
      ),
      names,
      volumes,
    ),
    secrets: unlessEmpty(exportFiles(spec, 'Secret', names)),
    configs: unlessEmpty(exportFiles(spec, 'Config', names)),
    ...exportNetworks(listAt(spec, 'TaskTemplate', 'Networks'), names),
    ports: unlessEmpty(listAt(spec, 'EndpointSpec', 'Ports').map(exportPort)),
    logging: unlessEmpty(
      compact({
        driver: at(spec, 'TaskTemplate', 'LogDriver', 'Name'),
        options: at(spec, 'TaskTemplate', 'LogDriver', 'Options'),
      }),
    ),
    cpuset: extensionsOf<'spec'>(spec).TaskTemplate?.Resources?.CpusetCpus,
    mem_swappiness: at(spec, ...RESOURCES, 'MemorySwappiness'),
    memswap_limit: exportSwap(at(spec, ...RESOURCES)),
    depends_on: unlessEmpty(exportDependencies(spec, names)),
    deploy: exportDeploy(spec),
    'x-tsswarm': unlessEmpty(exportExtensions(spec, names)),
  })
}

/**
 * Returns the image name as written in the original Compose file, without the digest that was added
 * at deployment. A digest takes precedence over the tag. If the exported file kept the digest,
 * editing the tag would have no effect.
 */
function exportImage(spec: Json): string {
  const image = textAt(spec, ...CONTAINER, 'Image')
  const written = textAt(spec, 'Labels', STACK_IMAGE_LABEL)
  const isPinned = [`${written}@`, `${written}:latest@`].some((start) => image.startsWith(start))
  return isPinned ? written : image
}

function withoutStackLabels(labels: Json): JsonObject {
  const { [STACK_LABEL]: _stack, [STACK_IMAGE_LABEL]: _image, ...rest } = objectAt(labels)
  return Object.fromEntries(Object.entries(rest).filter(([key]) => !isRememberedLabel(key)))
}

/**
 * Converts environment variables from `NAME=value` strings to a map. A bare `NAME` maps to null.
 */
function exportEnvironment(env: readonly string[]): JsonObject {
  return Object.fromEntries(
    env.map((entry) => {
      const end = entry.indexOf('=')
      return end < 0 ? [entry, null] : [entry.slice(0, end), entry.slice(end + 1)]
    }),
  )
}

function exportHealthcheck(check: Json): Json {
  if (textsAt(check, 'Test')[0] === 'NONE') return { disable: true }
  return unlessEmpty(
    compact({
      test: at(check, 'Test'),
      interval: formatDuration(at(check, 'Interval')),
      timeout: formatDuration(at(check, 'Timeout')),
      retries: at(check, 'Retries'),
      start_period: formatDuration(at(check, 'StartPeriod')),
      start_interval: formatDuration(at(check, 'StartInterval')),
    }),
  )
}

function exportSecurity(privileges: Json): readonly string[] {
  const labels = objectAt(privileges, 'SELinuxContext')
  return [
    at(privileges, 'NoNewPrivileges') === true ? 'no-new-privileges:true' : '',
    textAt(privileges, 'AppArmor', 'Mode') === 'disabled' ? 'apparmor=unconfined' : '',
    textAt(privileges, 'Seccomp', 'Mode') === 'unconfined' ? 'seccomp=unconfined' : '',
    at(labels, 'Disable') === true ? 'label=disable' : '',
    ...['User', 'Role', 'Type', 'Level'].map((part) =>
      textAt(labels, part) === '' ? '' : `label=${part.toLowerCase()}:${textAt(labels, part)}`,
    ),
  ].filter((option) => option !== '')
}

function exportFiles(spec: Json, kind: 'Secret' | 'Config', names: Names): readonly Json[] {
  return listAt(spec, ...CONTAINER, `${kind}s`).map((reference) => {
    const mode = numberAt(reference, 'File', 'Mode')
    return {
      source: names.keyOf(textAt(reference, `${kind}Name`)),
      target: textAt(reference, 'File', 'Name'),
      uid: textAt(reference, 'File', 'UID'),
      gid: textAt(reference, 'File', 'GID'),
      mode: `0${mode.toString(8)}`,
    }
  })
}

/**
 * Returns the Compose keys for the service's networks. A service without networks gets
 * `network_mode: bridge`, which keeps it off the stack's default network.
 */
function exportNetworks(attachments: readonly Json[], names: Names): JsonObject {
  if (attachments.length === 0) return { network_mode: 'bridge' }
  const first = textAt(attachments[0], 'Target')
  if (first === 'host' || first === NO_NETWORK) return { network_mode: first }
  const lender = findLenderName(first)
  if (lender) return { network_mode: toLenderTarget(stripStack(lender, names.stack)) }
  const networks = attachments.map((attachment) => {
    const aliases = textsAt(attachment, 'Aliases').filter((alias) => alias !== names.service)
    const addresses = extensionsOf<'attachment'>(attachment).Addresses ?? []
    const details = compact({
      aliases: unlessEmpty(aliases),
      ipv4_address: addresses.find((address) => !address.includes(':')),
      ipv6_address: addresses.find((address) => address.includes(':')),
      driver_opts: at(attachment, 'DriverOpts'),
    })
    return [names.keyOf(textAt(attachment, 'Target')), unlessEmpty(details) ?? null] as const
  })
  return { networks: Object.fromEntries(networks) }
}

function exportPort(port: Json): Json {
  const { Address, Interface } = extensionsOf<'port'>(port)
  const published = numberAt(port, 'PublishedPort')
  return compact({
    name: at(port, 'Name'),
    target: numberAt(port, 'TargetPort'),
    published: published === 0 ? undefined : String(published),
    protocol: textAt(port, 'Protocol') || 'tcp',
    mode: textAt(port, 'PublishMode') || 'ingress',
    host_ip: Address,
    'x-tsswarm': unlessEmpty(compact({ interface: Interface })),
  })
}

/** Converts the spec's swap limit to Compose's `memswap_limit`, which is memory plus swap. */
function exportSwap(resources: Json): Json {
  const swap = at(resources, 'SwapBytes')
  if (swap === undefined) return undefined
  return Number(swap) < 0 ? -1 : numberAt(resources, 'Limits', 'MemoryBytes') + Number(swap)
}

/**
 * Converts the service's dependencies to `depends_on`. Dependencies on services outside the stack
 * are left out, because they would make the Compose file invalid.
 */
function exportDependencies(spec: Json, { stack, services }: Names): JsonObject {
  return Object.fromEntries(
    (extensionsOf<'spec'>(spec).Dependencies ?? [])
      .filter((dependency) => services.has(dependency.Service))
      .map((dependency) => [
        stripStack(dependency.Service, stack),
        compact({
          condition: CONDITIONS[dependency.Condition],
          restart: dependency.Restart,
          required: dependency.Optional === true ? false : undefined,
        }),
      ]),
  )
}

function exportDeploy(spec: Json): Json {
  const placement = at(spec, ...PLACEMENT)
  return compact({
    ...exportMode(at(spec, 'Mode')),
    labels: unlessEmpty(withoutStackLabels(at(spec, 'Labels'))),
    endpoint_mode: textAt(spec, 'EndpointSpec', 'Mode') === 'dnsrr' ? 'dnsrr' : undefined,
    update_config: exportUpdate(at(spec, 'UpdateConfig')),
    rollback_config: exportUpdate(at(spec, 'RollbackConfig')),
    resources: unlessEmpty(
      compact({
        limits: exportResources(at(spec, ...RESOURCES, 'Limits')),
        reservations: exportResources(at(spec, ...RESOURCES, 'Reservations')),
      }),
    ),
    restart_policy: exportRestart(spec),
    placement: unlessEmpty(
      compact({
        constraints: at(placement, 'Constraints'),
        preferences: unlessEmpty(
          listAt(placement, 'Preferences').map((preference) => ({
            spread: textAt(preference, 'Spread', 'SpreadDescriptor'),
          })),
        ),
        max_replicas_per_node: at(placement, 'MaxReplicas'),
      }),
    ),
  })
}

function exportMode(mode: Json): JsonObject {
  if (at(mode, 'Global') !== undefined) return { mode: 'global' }
  if (at(mode, 'GlobalJob') !== undefined) return { mode: 'global-job' }
  const job = at(mode, 'ReplicatedJob')
  if (job !== undefined)
    return { mode: 'replicated-job', replicas: numberAt(job, 'TotalCompletions') }
  // Write `mode: replicated` explicitly. A service without a mode is deployed as a job if another
  // service waits for it to complete.
  return { mode: 'replicated', replicas: numberAt(mode, 'Replicated', 'Replicas') }
}

function exportUpdate(config: Json): Json {
  if (config === undefined) return undefined
  return compact({
    parallelism: at(config, 'Parallelism'),
    delay: formatDuration(at(config, 'Delay')),
    failure_action: at(config, 'FailureAction'),
    monitor: formatDuration(at(config, 'Monitor')),
    max_failure_ratio: at(config, 'MaxFailureRatio'),
    order: at(config, 'Order'),
  })
}

function exportResources(amounts: Json): Json {
  const cpus = numberAt(amounts, 'NanoCPUs')
  const memory = numberAt(amounts, 'MemoryBytes')
  return unlessEmpty(
    compact({
      cpus: cpus === 0 ? undefined : String(cpus / 1e9),
      memory: memory === 0 ? undefined : String(memory),
      pids: numberAt(amounts, 'Pids') || undefined,
      generic_resources: unlessEmpty(
        listAt(amounts, 'GenericResources').map((resource) => ({
          discrete_resource_spec: {
            kind: textAt(resource, 'DiscreteResourceSpec', 'Kind'),
            value: numberAt(resource, 'DiscreteResourceSpec', 'Value'),
          },
        })),
      ),
    }),
  )
}

/** An empty policy stands for Swarm's defaults. A file without one would get those of Docker Compose. */
function exportRestart(spec: Json): Json {
  const policy = at(spec, 'TaskTemplate', 'RestartPolicy')
  const exported = compact({
    condition: at(policy, 'Condition'),
    delay: formatDuration(at(policy, 'Delay')),
    max_attempts: numberAt(policy, 'MaxAttempts') || undefined,
    window: formatDuration(at(policy, 'Window')),
  })
  const { RestartsServers } = extensionsOf<'spec'>(spec).TaskTemplate?.RestartPolicy ?? {}
  return RestartsServers && isEqual(exported, { condition: 'on-failure' }) ? undefined : exported
}

function exportExtensions(spec: Json, { stack }: Names): JsonObject {
  const { Schedule, DisruptionBudget, EndpointSpec, TaskTemplate } = extensionsOf<'spec'>(spec)
  const { ContainerSpec, Disconnect, Placement, RestartPolicy } = TaskTemplate ?? {}
  const namesOf = (isAnti: boolean): readonly string[] =>
    (Placement?.Affinities ?? [])
      .filter(({ Anti = false }) => Anti === isAnti)
      .map(({ Service }) => stripStack(Service, stack))
  const { MaxConcurrent, TotalCompletions } = objectAt(spec, 'Mode', 'ReplicatedJob')
  return compact({
    max_concurrent: (MaxConcurrent !== TotalCompletions && MaxConcurrent) || undefined,
    schedule:
      Schedule &&
      compact({
        cron: Schedule.Cron,
        timezone: Schedule.Timezone,
        overlap: Schedule.Overlap,
        deadline: formatDuration(Schedule.Deadline),
        timeout: formatDuration(Schedule.Timeout),
      }),
    max_unavailable: DisruptionBudget?.MaxUnavailable,
    preserve_source: EndpointSpec?.Ports?.some(({ PreserveSource }) => PreserveSource) || undefined,
    reach: unlessEmpty(ContainerSpec?.Reach ?? []),
    restart_max_delay: formatDuration(RestartPolicy?.MaxDelay),
    disconnect: unlessEmpty(
      compact({
        lost_after: formatDuration(Disconnect?.LostAfter),
        stop_after: formatDuration(Disconnect?.StopAfter),
        keep: Disconnect?.Keep,
      }),
    ),
    placement: unlessEmpty(
      compact({
        strategy: Placement?.Strategy,
        affinity: unlessEmpty(namesOf(false)),
        anti_affinity: unlessEmpty(namesOf(true)),
        rebalance: Placement?.Rebalance,
      }),
    ),
  })
}
