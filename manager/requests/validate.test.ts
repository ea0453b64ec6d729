/**
 * Tests every validation rule for service specs. Each case makes one change to a valid spec and
 * gives the expected error message, which must name the field.
 */
import { describe, expect, test } from 'vitest'
import type { Service } from '../../proto/gen/objects.ts'
import {
  emptyHealthcheck,
  emptyMount,
  emptyNetworkAttachment,
  emptyReplicatedJob,
  emptyServiceSpec,
  emptyUpdateConfig,
  type Mount,
  type Placement,
  type ServiceAffinity,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import {
  emptyGenericResource,
  emptyPortConfig,
  type GenericResource,
  type PortConfig,
} from '../../proto/gen/types.ts'
import { type Part, service } from '../../test/build.ts'
import { checkServiceSpec, SERVICE_SPEC_BYTES_MAX } from './validate.ts'

describe('checkServiceSpec()', () => {
  const accepted: readonly (readonly [string, Part<ServiceSpec>])[] = [
    ['the builder', {}],
    ['a digest', container({ image: `registry.example:5000/a/b@sha256:${'0'.repeat(64)}` })],
    ['an entry of env without a value', container({ env: ['A=b', 'C'] })],
    ['the host network', { task: { networks: [{ ...emptyNetworkAttachment, target: 'host' }] } }],
    ['smallest resources', limits({ nanoCpus: 1_000_000, memoryBytes: 4 * 2 ** 20 })],
    ['ports that differ in protocol', ports({}, { protocol: 'udp' })],
    [
      'ports of addresses and interfaces',
      ports(
        { address: '192.0.2.7', protocol: 'sctp' },
        { address: '::1', publishedPort: 81 },
        { interface: 'eth1.100', publishedPort: 82, publishMode: 'ingress', preserveSource: true },
      ),
    ],
    ['ports that the nodes choose', ports({ publishedPort: 0 }, { publishedPort: 0 })],
    ['an anonymous volume', mounts({ type: 'volume', source: '' })],
    [
      'a part of a volume that is made as told',
      mounts({
        type: 'volume',
        source: 'v',
        volumeSubpath: './a/../b/',
        volumeLabels: new Map([['slot', '{{.Task.Slot}}']]),
        volumeOptions: new Map([
          ['type', 'nfs'],
          ['device', ':/{{.Service.Name}}'],
          ['o', 'addr=10.0.0.1'],
        ]),
      }),
    ],
    [
      'a bind that is read-only all through',
      mounts({ readOnly: true, readOnlyForceRecursive: true }),
    ],
    ['a delay that grows', { task: { restart: { delayMs: 1, maxDelayMs: 1 } } }],
    ['a fence', { task: { disconnect: { stopAfterMs: 30_000 } } }],
    [
      'a fence and all the time',
      { task: { disconnect: { stopAfterMs: 30_000, lostAfterMs: 61_112 } } },
    ],
    ['the original', { task: { disconnect: { lostAfterMs: 1, keep: 'original' } } }],
    ['a ratio of one', update({ maxFailureRatio: 1 })],
    ['global', { mode: { kind: 'global', global: {} } }],
    [
      'preferences',
      placement({ preferences: [{ label: 'node.labels.a' }, { label: 'Engine.Labels.b' }] }),
    ],
    [
      'services to be near and far',
      placement({ affinities: [near('db'), { ...near('web'), isAnti: true }] }),
    ],
    [
      'templates',
      container({ env: ['A={{.Node.ID}}'], hostname: '{{.Service.Name}}-{{.Task.Slot}}' }),
    ],
    ['a host name with dots', container({ hostname: 'web-1.example.com' })],
    ['a budget', { disruptionBudget: { maxUnavailable: 1 } }],
    ['moves to nodes that return', placement({ rebalance: true })],
    ['no health check', container({ healthcheck: { ...emptyHealthcheck, test: ['NONE'] } })],
    ['a health check', container({ healthcheck: { ...emptyHealthcheck, test: ['CMD', 'a', ''] } })],
    ['times alone', container({ healthcheck: { ...emptyHealthcheck, retries: 2 } })],
    ['generic resources', generic({ kind: 'GPU', count: 2 }, { kind: 'SSD', count: 1 })],
  ]
  test.each(accepted)('accepts %s', (_name, part) => {
    expect(() => checkServiceSpec(spec(part))).not.toThrow()
  })

  const refused: readonly (readonly [string, Part<ServiceSpec>, string])[] = [
    ['no name', { annotations: { name: '' } }, 'name must be provided'],
    ['a bad name', { annotations: { name: 'a_' } }, 'name must be valid as a DNS name component'],
    ['a long name', { annotations: { name: 'a'.repeat(64) } }, '63 characters or fewer'],
    ['a label without a name', { annotations: { labels: new Map([['', 'x']]) } }, 'Labels: ""'],
    ['no mode', { mode: undefined }, 'Mode: one of Replicated and Global'],
    ['no container', { task: { container: undefined } }, 'ContainerSpec: missing in service spec'],
    ['no image', container({ image: '' }), 'ContainerSpec: image reference must be provided'],
    ['a bad image', container({ image: 'A B' }), 'invalid reference format'],
    ['a host name', container({ hostname: 'a#b' }), 'ContainerSpec.Hostname: "a#b"'],
    ['a relative directory', container({ dir: 'x' }), 'ContainerSpec.Dir: the working directory'],
    ['a stop signal', container({ stopSignal: 'SIGNOPE' }), 'invalid signal: SIGNOPE'],
    ['an entry of env', container({ env: ['=x'] }), 'invalid environment variable: "=x"'],
    ['a zero byte', container({ args: ['a\0b'] }), 'must not contain a zero byte'],
    [
      'a NUL in a label',
      container({ labels: new Map([['a', 'b\0']]) }),
      'ContainerSpec.Labels: "a"',
    ],
    ['a capability', container({ capabilityAdd: ['NET-ADMIN'] }), 'unknown capability "NET-ADMIN"'],
    [
      'a health check of no kind',
      container({ healthcheck: { ...emptyHealthcheck, test: ['curl', 'x'] } }),
      'ContainerSpec.Healthcheck.Test: "curl" is not a kind of test',
    ],
    [
      'a health check of nothing',
      container({ healthcheck: { ...emptyHealthcheck, test: ['CMD-SHELL', ''] } }),
      'CMD-SHELL must be followed by a command',
    ],
    [
      'no health check, and one',
      container({ healthcheck: { ...emptyHealthcheck, test: ['NONE', 'CMD'] } }),
      'NONE takes no arguments',
    ],
    [
      'a bad template',
      container({ env: ['A={{.Node.Name}}'] }),
      'Env A: template parsing error: line 1, column 5: there is no',
    ],
    [
      'a template of no volume',
      mounts({ type: 'volume', source: 'a b{{.Task.Slot}}' }),
      '"a b1" is not a valid name',
    ],
    [
      'two mounts on one target',
      mounts({ target: '/a' }, { target: '/a/' }),
      'duplicate mount point: /a/',
    ],
    [
      'a relative target',
      mounts({ target: 'a' }),
      'invalid mount target, must be an absolute path',
    ],
    ['the root as target', mounts({ target: '//' }), "destination can't be '/'"],
    ['a relative source', mounts({ source: 'a' }), 'invalid bind mount source'],
    ['a volume name', mounts({ type: 'volume', source: '/a' }), 'is not a valid name for a volume'],
    ['a source of tmpfs', mounts({ type: 'tmpfs' }), 'invalid tmpfs source, source must be empty'],
    [
      'propagation of a volume',
      mounts({ type: 'volume', source: 'v', propagation: 'shared' }),
      'BindOptions: only for mounts of type bind',
    ],
    ['options of a volume', mounts({ volumeNoCopy: true }), 'VolumeOptions: only for mounts'],
    ['a subpath of a bind', mounts({ volumeSubpath: 'a' }), 'VolumeOptions: only for mounts'],
    [
      'a source to be made of a volume',
      mounts({ type: 'volume', source: 'v', bindCreateSource: true }),
      'BindOptions: only for mounts of type bind',
    ],
    ['a subpath that leads out', volume({ volumeSubpath: 'a/../..' }), 'relative path within'],
    ['an absolute subpath', volume({ volumeSubpath: '/a' }), 'relative path within the volume'],
    [
      'a subpath of an anonymous volume',
      volume({ source: '', volumeSubpath: 'a' }),
      'must not set Subpath when using anonymous volumes',
    ],
    [
      'an option of volumes',
      volume({ volumeOptions: new Map([['colour', 'red']]) }),
      'invalid option: "colour"',
    ],
    [
      'a label of a volume without a name',
      volume({ volumeLabels: new Map([['', 'a']]) }),
      'label "" must have a name',
    ],
    [
      'how deep to be read-only where it is not',
      mounts({ readOnlyNonRecursive: true }),
      'mount options conflict: !ReadOnly && BindOptions.ReadOnlyNonRecursive',
    ],
    [
      'both depths of read-only',
      mounts({ readOnly: true, readOnlyNonRecursive: true, readOnlyForceRecursive: true }),
      'mount options conflict: ReadOnlyNonRecursive && BindOptions.ReadOnlyForceRecursive',
    ],
    ['options of a tmpfs', mounts({ tmpfsSizeBytes: 1 }), 'TmpfsOptions: only for mounts'],
    ['little memory', limits({ memoryBytes: 1 }), 'Resources.Limits: invalid memory value 1'],
    ['a negative limit', limits({ memoryBytes: -1 }), 'invalid memory value -1'],
    [
      'little CPU',
      { task: { resources: { reservations: { nanoCpus: 1_000 } } } },
      'Resources.Reservations: invalid cpu value 0.000001: Must be at least 0.001',
    ],
    ['swap alone', { task: { resources: { swapBytes: 0 } } }, 'only be used together with Limits'],
    [
      'negative swap',
      { task: { resources: { limits: { memoryBytes: 2 ** 30 }, swapBytes: -2 } } },
      'Resources.SwapBytes: -2 is not a valid amount',
    ],
    [
      'too much swappiness',
      { task: { resources: { memorySwappiness: 101 } } },
      'Resources.MemorySwappiness: invalid value 101',
    ],
    [
      'another log driver',
      { task: { logDriver: { name: 'splunk', options: new Map() } } },
      'TaskTemplate.LogDriver.Name: "splunk" is not supported: use fluentd or syslog',
    ],
    [
      'not a list of processors',
      { task: { resources: { cpusetCpus: '3-1' } } },
      'Resources.CpusetCpus: "3-1" is not a list of processors',
    ],
    ['negative pids', { task: { resources: { pidsLimit: -1 } } }, 'Resources.Limits.Pids: -1'],
    [
      'a constraint',
      { task: { placement: { constraints: ['node.role=manager'] } } },
      'constraint expected one operator from ==, !=',
    ],
    [
      'more replicas than managers can hold',
      { mode: { kind: 'replicated', replicated: { replicas: 100_001 } } },
      'Mode.Replicated.Replicas: 100001 is more than the 100000 tasks',
    ],
    [
      'more tasks of a job at once than managers can hold',
      {
        mode: {
          kind: 'replicatedJob',
          replicatedJob: { maxConcurrent: 2 ** 40, totalCompletions: 2 ** 40 },
        },
      },
      'Mode.ReplicatedJob.MaxConcurrent: 1099511627776 is more than',
    ],
    [
      'replicas per node of a global service',
      { mode: { kind: 'global', global: {} }, task: { placement: { maxReplicas: 1 } } },
      'Placement.MaxReplicas',
    ],
    [
      'moves of a global service',
      { mode: { kind: 'global', global: {} }, task: { placement: { rebalance: true } } },
      'Placement.Rebalance: only replicated services',
    ],
    [
      'moves with the strategy binpack',
      placement({ rebalance: true, strategy: 'binpack' }),
      'Placement.Rebalance: only replicated services',
    ],
    [
      'a service as both an affinity and an anti-affinity',
      placement({ affinities: [near('db'), { ...near('DB'), isAnti: true }] }),
      'Placement.Affinities: service "DB" is named as both an affinity and an anti-affinity',
    ],
    [
      'a bad name of a service to be near',
      placement({ affinities: [near('a b')] }),
      'name must be valid as a DNS name component',
    ],
    [
      'a kind of resource',
      generic({ kind: 'a b', count: 1 }),
      'GenericResources: "a b" is not a kind',
    ],
    [
      'a resource whose name no node could say',
      generic({ kind: 'GPU', name: 'a b', count: 1 }),
      '"a b" is not a name of a resource of kind GPU',
    ],
    ['no resource', generic({ kind: 'GPU', count: 0 }), 'GPU must be at least 1, not 0'],
    [
      'a kind twice',
      generic({ kind: 'GPU', count: 1 }, { kind: 'GPU', count: 2 }),
      'GPU is given twice',
    ],
    [
      'a delay that is longer than the longest',
      { task: { restart: { maxDelayMs: 4_000 } } },
      'RestartPolicy.MaxDelay: a delay of 5000 ms cannot grow to 4000 ms',
    ],
    [
      'no delay that grows',
      { task: { restart: { delayMs: 0, maxDelayMs: 4_000 } } },
      'RestartPolicy.MaxDelay: a delay of 0 ms cannot grow',
    ],
    [
      'a task that is lost before it has ended',
      { task: { disconnect: { stopAfterMs: 30_000, lostAfterMs: 61_111 } } },
      'Disconnect.LostAfter: 1m1.111s after its node is marked down, a task may still be running: with ' +
        'StopAfter 30s and a stop grace period of 10s it is only certain to have stopped after 1m1.112s',
    ],
    [
      'an original that has ended',
      { task: { disconnect: { stopAfterMs: 30_000, keep: 'original' } } },
      'Disconnect.Keep: "original" and StopAfter exclude each other',
    ],
    [
      'an original of a job',
      {
        mode: { kind: 'globalJob', globalJob: {} },
        task: { disconnect: { keep: 'original' } },
      },
      'Disconnect.Keep: "original" is for long-running services',
    ],
    [
      'an update config of a job',
      { mode: { kind: 'globalJob', globalJob: {} }, update: emptyUpdateConfig },
      'update and rollback configuration is not supported for jobs',
    ],
    [
      'a job of which nothing may run',
      { mode: { kind: 'replicatedJob', replicatedJob: emptyReplicatedJob } },
      'Mode.ReplicatedJob.MaxConcurrent: must be at least 1',
    ],
    [
      'a fence and an update that starts first',
      { update: { order: 'start-first' }, task: { disconnect: { stopAfterMs: 30_000 } } },
      'Disconnect.StopAfter: two tasks of a slot must never run at once, but UpdateConfig.Order "start-first"',
    ],
    [
      'a fence and a rollback that starts first',
      { rollback: { order: 'start-first' }, task: { disconnect: { stopAfterMs: 30_000 } } },
      'RollbackConfig.Order "start-first" requires that: use stop-first',
    ],
    [
      'a budget of nothing',
      { disruptionBudget: { maxUnavailable: 0 } },
      'DisruptionBudget.MaxUnavailable: must be at least 1',
    ],
    ['a ratio above one', update({ maxFailureRatio: 1.1 }), 'UpdateConfig.MaxFailureRatio'],
    ['no ratio', update({ maxFailureRatio: Number.NaN }), 'UpdateConfig.MaxFailureRatio'],
    [
      'ingress with dnsrr',
      { endpoint: { mode: 'dnsrr', ports: [{ ...emptyPortConfig, targetPort: 80 }] } },
      "port published with ingress mode can't be used with dnsrr mode",
    ],
    [
      'sctp without a number',
      ports({ protocol: 'sctp', publishedPort: 0 }),
      'give the published port of 80/sctp',
    ],
    [
      'callers kept in mode host',
      ports({ preserveSource: true }),
      'EndpointSpec.Ports.PreserveSource: is for publish mode ingress',
    ],
    [
      'two places',
      ports({ address: '192.0.2.7', interface: 'eth1' }),
      'EndpointSpec.Ports.Address: "192.0.2.7" and interface "eth1"',
    ],
    ['a word as address', ports({ address: 'web' }), '"web" is not an IP address'],
    ['all addresses', ports({ address: '::' }), '"::" means all addresses: leave it out'],
    ['a multicast address', ports({ address: '239.1.2.3' }), 'not an address of a single node'],
    ['an address of a link', ports({ address: 'fe80::1' }), 'not an address of a single node'],
    [
      'a path as interface',
      ports({ interface: 'a/b' }),
      '"a/b" is not the name of a network interface',
    ],
    [
      'sctp over IPv6',
      ports({ address: '2001:db8::7', protocol: 'sctp' }),
      '"2001:db8::7" is reached over tcp and udp only, not over sctp',
    ],
    [
      'callers kept on loopback',
      ports({ address: '127.0.0.1', preserveSource: true, publishMode: 'ingress' }),
      'client addresses cannot be preserved on "127.0.0.1"',
    ],
    ['a large target', ports({ targetPort: 65_536 }), 'EndpointSpec.Ports.TargetPort: 65536'],
    ['a large port', ports({ publishedPort: 70_000 }), 'Ports.PublishedPort: 70000'],
    ['a port twice', ports({}, { targetPort: 81 }), 'duplicate published ports provided: 8080/tcp'],
    [
      'a spec too large for the log',
      container({ env: [`A=${'x'.repeat(SERVICE_SPEC_BYTES_MAX)}`] }),
      'is larger than 400000 bytes',
    ],
  ]
  test.each(refused)('refuses %s', (_name, part, message) => {
    expect(() => checkServiceSpec(spec(part))).toThrow(message)
  })
})

function spec(part: Part<ServiceSpec>): ServiceSpec {
  const built: Service = service({ spec: part })
  return built.spec ?? emptyServiceSpec
}

function container(
  part: Part<NonNullable<NonNullable<ServiceSpec['task']>['container']>>,
): Part<ServiceSpec> {
  return { task: { container: part } }
}

function limits(part: { nanoCpus?: number; memoryBytes?: number }): Part<ServiceSpec> {
  return { task: { resources: { limits: part } } }
}

function volume(part: Partial<Mount>): Part<ServiceSpec> {
  return mounts({ type: 'volume', source: 'v', ...part })
}

function mounts(...parts: readonly Partial<Mount>[]): Part<ServiceSpec> {
  return container({
    mounts: parts.map((part) => ({ ...emptyMount, source: '/src', target: '/dst', ...part })),
  })
}

function ports(...parts: readonly Partial<PortConfig>[]): Part<ServiceSpec> {
  return {
    endpoint: {
      ports: parts.map((part) => ({
        ...emptyPortConfig,
        targetPort: 80,
        publishedPort: 8080,
        publishMode: 'host',
        ...part,
      })),
    },
  }
}

function update(part: Partial<typeof emptyUpdateConfig>): Part<ServiceSpec> {
  return { update: { ...emptyUpdateConfig, ...part } }
}

function placement(part: Part<Placement>): Part<ServiceSpec> {
  return { task: { placement: part } }
}

function near(service: string): ServiceAffinity {
  return { service, isAnti: false }
}

function generic(...parts: readonly Partial<GenericResource>[]): Part<ServiceSpec> {
  const resources = parts.map((part) => ({ ...emptyGenericResource, ...part }))
  return { task: { resources: { reservations: { generic: resources } } } }
}
