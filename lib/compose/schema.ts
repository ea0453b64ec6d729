/**
 * The schema of the Compose Specification. It defines the type of each key, and how the key is
 * printed in the normalized project (as by `docker compose config`). Keys are printed in the order
 * listed here.
 */

import {
  deviceCount,
  extraHosts,
  fileMode,
  healthTest,
  providerOptions,
  sshKeys,
  storageOptions,
  timeOfDay,
  ulimit,
} from './attribute-shapes.ts'
import {
  command,
  duration,
  durationOrZero,
  either,
  flag,
  integer,
  keepEmpty,
  list,
  mapOf,
  number,
  object,
  optional,
  options,
  orFalse,
  pairs,
  type Shape,
  size,
  text,
  textOrTexts,
  texts,
  withDefault,
} from './shape.ts'

const flagText = text({ types: ['string', 'boolean'] })

const fileMount = list(
  either({
    value: text(),
    map: object({
      source: text(),
      target: text(),
      uid: text(),
      gid: text(),
      mode: fileMode,
    }),
  }),
)

const ulimits = mapOf(ulimit, { names: /^[a-z]+$/ })

const hookInContainer = {
  command,
  user: text(),
  privileged: flag(),
  working_dir: text(),
  environment: pairs({ keepsEmpty: true }),
}

/** A `pre_start` hook runs in its own container, so it has more settings than other hooks. */
const hook = { ...hookInContainer, image: text(), per_replica: flag() }

const deviceRequest = {
  capabilities: texts,
  driver: text(),
  count: deviceCount,
  device_ids: texts,
  options: pairs(),
}

const build = object({
  context: text(),
  dockerfile: text(),
  dockerfile_inline: text(),
  entitlements: list(text()),
  args: pairs({ keepsEmpty: true }),
  provenance: flagText,
  sbom: flagText,
  ssh: sshKeys,
  labels: pairs(),
  cache_from: list(text()),
  cache_to: list(text()),
  no_cache: flag(),
  no_cache_filter: textOrTexts,
  additional_contexts: pairs(),
  pull: flag(),
  extra_hosts: extraHosts,
  isolation: text(),
  network: text(),
  target: text(),
  secrets: fileMount,
  shm_size: size({ types: ['integer', 'string'] }),
  tags: list(text()),
  ulimits,
  platforms: list(text()),
  privileged: flag(),
})

const updateConfig = object({
  parallelism: integer({ keepsZero: true }),
  delay: duration(),
  failure_action: text(),
  monitor: duration(),
  max_failure_ratio: number({ isShort: true }),
  order: text({ oneOf: ['start-first', 'stop-first'] }),
})

const deploy = object({
  mode: text(),
  replicas: integer({ keepsZero: true }),
  labels: pairs(),
  update_config: updateConfig,
  rollback_config: updateConfig,
  resources: withDefault(
    object({
      limits: object({
        cpus: number({ isShort: true }),
        memory: size({ types: ['string'] }),
        pids: integer(),
      }),
      reservations: object({
        cpus: number({ isShort: true }),
        memory: size({ types: ['string'] }),
        devices: list(object(deviceRequest, { required: ['capabilities'] })),
        generic_resources: list(
          object({
            discrete_resource_spec: object({ kind: text(), value: number({ keepsZero: true }) }),
          }),
        ),
      }),
    }),
  ),
  restart_policy: object({
    condition: text(),
    delay: duration({ keepsZero: true }),
    max_attempts: integer({ keepsZero: true }),
    window: duration({ keepsZero: true }),
  }),
  placement: withDefault(
    object({
      constraints: list(text()),
      preferences: list(object({ spread: text() })),
      max_replicas_per_node: integer(),
    }),
  ),
  endpoint_mode: text(),
})

const throttle = list(
  object({ path: text(), rate: size({ types: ['integer', 'string'] }) }, { isClosed: true }),
)

const blkioConfig = object(
  {
    weight: integer(),
    weight_device: list(object({ path: text(), weight: integer() }, { isClosed: true })),
    device_read_bps: throttle,
    device_read_iops: throttle,
    device_write_bps: throttle,
    device_write_iops: throttle,
  },
  { isClosed: true },
)

const dependencies = either({
  list: texts,
  map: mapOf(
    object(
      {
        condition: text({
          oneOf: ['service_started', 'service_healthy', 'service_completed_successfully'],
        }),
        restart: flag(),
        required: flag({ types: ['boolean'] }),
      },
      { required: ['condition'] },
    ),
  ),
})

const ports = list(
  either({
    value: text({ types: ['number', 'string'] }),
    map: object({
      name: text(),
      mode: text(),
      host_ip: text(),
      target: integer(),
      published: text({ types: ['string', 'integer'] }),
      protocol: text(),
      app_protocol: text(),
      'x-tsswarm': object({ interface: text() }, { isClosed: true }),
    }),
  }),
  { isUnique: true },
)

const volumes = list(
  either({
    value: text(),
    map: object(
      {
        type: text({ oneOf: ['bind', 'volume', 'tmpfs', 'cluster', 'npipe', 'image'] }),
        source: text(),
        target: text(),
        read_only: flag(),
        consistency: text(),
        bind: object({
          selinux: text({ oneOf: ['z', 'Z'] }),
          propagation: text(),
          create_host_path: flag({ silent: true }),
          recursive: text({ oneOf: ['enabled', 'disabled', 'writable', 'readonly'] }),
        }),
        volume: object({ labels: pairs(), nocopy: flag(), subpath: text() }),
        tmpfs: object({
          size: size({ types: ['integer', 'string'], min: 0 }),
          mode: number(),
        }),
        image: object({ subpath: text() }),
      },
      { required: ['type'] },
    ),
  }),
  { isUnique: true },
)

const serviceNetworks = either({
  list: texts,
  map: mapOf(
    optional(
      object({
        aliases: texts,
        driver_opts: options(),
        gw_priority: number(),
        interface_name: text(),
        ipv4_address: text(),
        ipv6_address: text(),
        link_local_ips: texts,
        mac_address: text(),
        priority: number(),
      }),
    ),
    { keepsEmpty: true },
  ),
})

const serviceModels = either({
  list: texts,
  map: mapOf(optional(object({ endpoint_var: text(), model_var: text() })), { keepsEmpty: true }),
})

const watch = list(
  object(
    {
      path: text(),
      action: text({ oneOf: ['rebuild', 'sync', 'restart', 'sync+restart', 'sync+exec'] }),
      target: text(),
      exec: withDefault(object(hookInContainer, { required: ['command'] }), { command: null }),
      include: textOrTexts,
      ignore: textOrTexts,
      initial_sync: flag({ types: ['boolean'], silent: false }),
    },
    { required: ['path', 'action'] },
  ),
)

const PULL_POLICY =
  /always|never|build|if_not_present|missing|refresh|daily|weekly|every_([0-9]+[wdhms])+/

const hidden = (shape: Shape): Shape => ({ ...shape, print: () => undefined })

/** tsswarm's extensions to the Compose Specification. */
const extensionKeys = object(
  {
    autoscale: object(
      {
        min: number({ types: ['integer', 'string'], keepsZero: true }),
        max: number({ types: ['integer', 'string'], keepsZero: true }),
        cpu: text({ types: ['number', 'string'] }),
        memory: text({ types: ['integer', 'string'] }),
        requests: number({ keepsZero: true }),
        shrink_after: duration({ keepsZero: true }),
        warm_up: duration({ keepsZero: true }),
      },
      { isClosed: true, required: ['max'] },
    ),
    canary: object(
      {
        share: text(),
        promote: text({ oneOf: ['manual', 'auto'] }),
        observe: duration({ keepsZero: true }),
        requests: number({ types: ['integer'], min: 1 }),
      },
      { isClosed: true, required: ['share'] },
    ),
    cleans_previews: flag({ types: ['boolean'] }),
    disconnect: object(
      {
        lost_after: duration(),
        stop_after: duration(),
        keep: text({ oneOf: ['replacement', 'original'] }),
      },
      { isClosed: true },
    ),
    follow: either({
      value: text(),
      map: object(
        {
          version: text(),
          interval: duration({ keepsZero: true }),
          rollback: flag({ types: ['boolean', 'string'] }),
        },
        { isClosed: true, required: ['version'] },
      ),
    }),
    max_concurrent: integer({ min: 1 }),
    max_unavailable: number({ types: ['integer'], min: 1 }),
    notify: text({ oneOf: ['all', 'failures'] }),
    placement: object(
      {
        strategy: text({ oneOf: ['spread', 'binpack'] }),
        affinity: texts,
        anti_affinity: texts,
        rebalance: flag(),
      },
      { isClosed: true },
    ),
    preserve_source: flag({ types: ['boolean'] }),
    public_ports: list(integer()),
    reach: texts,
    restart_max_delay: duration(),
    routes: texts,
    schedule: either({
      value: text(),
      map: object(
        {
          cron: text(),
          timezone: text(),
          overlap: text({ oneOf: ['skip', 'replace', 'allow'] }),
          deadline: duration(),
          timeout: duration(),
        },
        { isClosed: true, required: ['cron'] },
      ),
    }),
  },
  { isClosed: true },
)

const copies = integer({ min: 0 })

const backupKeys = object(
  {
    to: text(),
    password_secret: text(),
    credentials_secret: text(),
    interval: durationOrZero,
    at: timeOfDay,
    keep: orFalse(
      object(
        { last: copies, hourly: copies, daily: copies, weekly: copies, monthly: copies },
        { isClosed: true },
      ),
    ),
    command: { check: command.check, print: command.print },
    service: text(),
    stop: flag({}),
    timezone: text(),
    timeout: durationOrZero,
    exclude: keepEmpty(texts, []),
    check_interval: durationOrZero,
  },
  { isClosed: true },
)

const volumeExtensionKeys = object(
  {
    per_node: flag({}),
    snapshots: flag({}),
    size: keepEmpty(size({ types: ['integer', 'string'], min: 0 }), '0'),
    standbys: integer({ min: 0, keepsZero: true }),
    mirrors: integer({ min: 0, keepsZero: true }),
    interval: durationOrZero,
    max_loss: durationOrZero,
    keep_old: durationOrZero,
    backup: orFalse(backupKeys),
    single_writer: flag({}),
    checkpoints: flag({}),
  },
  { isClosed: true },
)

export const SERVICE_KEYS: Readonly<Record<string, Shape>> = {
  profiles: texts,
  annotations: pairs(),
  attach: flag({}),
  build: either({ value: text(), map: build }),
  develop: optional(object({ watch })),
  blkio_config: blkioConfig,
  cap_add: texts,
  cap_drop: texts,
  cgroup_parent: text(),
  cgroup: text({ oneOf: ['host', 'private'] }),
  cpu_count: integer({ min: 0 }),
  cpu_percent: number({ types: ['integer', 'string'], min: 0, max: 100 }),
  cpu_period: number(),
  cpu_quota: number(),
  cpu_rt_period: number(),
  cpu_rt_runtime: number(),
  cpus: number({ isShort: true }),
  cpuset: text(),
  cpu_shares: number(),
  command,
  configs: fileMount,
  container_name: text({ pattern: /[a-zA-Z0-9][a-zA-Z0-9_.-]+/ }),
  credential_spec: object({ config: text(), file: text(), registry: text() }),
  depends_on: dependencies,
  deploy: optional(deploy),
  device_cgroup_rules: texts,
  devices: list(
    either({
      value: text(),
      map: object(
        { source: text(), target: text(), permissions: text() },
        { required: ['source'] },
      ),
    }),
  ),
  dns: textOrTexts,
  dns_opt: texts,
  dns_search: textOrTexts,
  domainname: text(),
  entrypoint: command,
  provider: object({ type: text(), options: providerOptions }, { required: ['type'] }),
  environment: pairs({ keepsEmpty: true }),
  env_file: hidden(
    either({
      value: text(),
      list: list(
        either({
          value: text(),
          map: object(
            { path: text(), required: flag(), format: text() },
            { required: ['path'], isClosed: true },
          ),
        }),
      ),
    }),
  ),
  expose: list(text({ types: ['string', 'number'] }), { isUnique: true }),
  extends: hidden(
    either({
      value: text(),
      map: object({ service: text(), file: text() }, { required: ['service'], isClosed: true }),
    }),
  ),
  external_links: texts,
  extra_hosts: extraHosts,
  group_add: list(text({ types: ['string', 'number'] }), { isUnique: true }),
  gpus: either({ value: text({ oneOf: ['all'] }), list: list(object(deviceRequest)) }),
  hostname: text(),
  healthcheck: object({
    test: healthTest,
    timeout: duration({ keepsZero: true }),
    interval: duration({ keepsZero: true }),
    retries: number({ keepsZero: true }),
    start_period: duration({ keepsZero: true }),
    start_interval: duration({ keepsZero: true }),
    disable: flag(),
  }),
  image: text(),
  init: flag({}),
  ipc: text(),
  isolation: text(),
  labels: pairs(),
  label_file: hidden(either({ value: text(), list: list(text()) })),
  links: texts,
  logging: object({ driver: text(), options: options(['string', 'number', 'null']) }),
  mem_limit: size(),
  mem_reservation: size({ types: ['string', 'integer'] }),
  memswap_limit: size(),
  mem_swappiness: size({ types: ['integer', 'string'] }),
  mac_address: text(),
  models: serviceModels,
  network_mode: text(),
  networks: serviceNetworks,
  oom_kill_disable: flag(),
  oom_score_adj: integer({ min: -1000, max: 1000 }),
  pid: text({ types: ['string', 'null'] }),
  pids_limit: number(),
  platform: text(),
  ports,
  privileged: flag(),
  pull_policy: text({ pattern: PULL_POLICY }),
  pull_refresh_after: text(),
  read_only: flag(),
  restart: text(),
  runtime: text(),
  scale: integer({ keepsZero: true }),
  secrets: fileMount,
  security_opt: texts,
  shm_size: size(),
  stdin_open: flag(),
  stop_grace_period: duration({ keepsZero: true }),
  stop_signal: text(),
  storage_opt: storageOptions,
  sysctls: pairs(),
  tmpfs: textOrTexts,
  tty: flag(),
  ulimits,
  use_api_socket: flag({ types: ['boolean'], silent: false }),
  user: text(),
  userns_mode: text(),
  uts: text(),
  volumes,
  volumes_from: texts,
  working_dir: text(),
  pre_start: list(object(hook)),
  post_start: list(object(hookInContainer, { required: ['command'] })),
  pre_stop: list(object(hookInContainer, { required: ['command'] })),
  'x-tsswarm': extensionKeys,
}

const external: Shape = {
  check: (node, path) => {
    if (node.kind === 'map') object({ name: text() }).check(node, path)
    else flag().check(node, path)
  },
  print: flag().print,
}

const network = object({
  name: text(),
  driver: text(),
  driver_opts: options(),
  ipam: withDefault(
    object({
      driver: text(),
      config: list(
        object({
          subnet: text(),
          gateway: text(),
          ip_range: text(),
          aux_addresses: options(['string']),
        }),
      ),
      options: options(['string']),
    }),
  ),
  external,
  internal: flag(),
  attachable: flag(),
  labels: pairs(),
  enable_ipv4: flag({}),
  enable_ipv6: flag({}),
})

const fileObject = {
  name: text(),
  file: text(),
  environment: text(),
  external,
  labels: pairs(),
  template_driver: text(),
}

export const INCLUDE_SHAPE: Shape = list(
  either({
    value: text(),
    map: object(
      { path: textOrTexts, env_file: textOrTexts, project_directory: text() },
      { isClosed: true },
    ),
  }),
)

const following = object(
  {
    repository: text(),
    branch: text(),
    files: texts,
    profiles: texts,
    env_files: texts,
    env: options(['string', 'number', 'boolean']),
    prune: flag(),
    interval: duration({ keepsZero: true }),
    credentials_secret: text(),
    webhook_secret: text(),
  },
  { isClosed: true, required: ['repository'] },
)

const registries = mapOf(
  object(
    { username: text(), password_secret: text(), helper: text(), renew_interval: duration() },
    { isClosed: true },
  ),
  { names: /^./ },
)

export const PROJECT_SHAPE: Shape = object({
  version: hidden(text()),
  name: text(),
  include: hidden(INCLUDE_SHAPE),
  'x-tsswarm': object({ follow: following, registries }, { isClosed: true }),
  services: withDefault(mapOf(object(SERVICE_KEYS), { keepsEmpty: true })),
  networks: mapOf(optional(network)),
  volumes: mapOf(
    optional(
      object({
        name: text(),
        driver: text(),
        driver_opts: options(),
        external,
        labels: pairs(),
        'x-tsswarm': volumeExtensionKeys,
      }),
    ),
  ),
  secrets: mapOf(object({ ...fileObject, driver: text(), driver_opts: options() })),
  configs: mapOf(object({ ...fileObject, content: text() })),
  models: mapOf(
    object(
      {
        name: text(),
        model: text(),
        context_size: integer(),
        runtime_flags: list(text()),
      },
      { required: ['model'] },
    ),
  ),
})
