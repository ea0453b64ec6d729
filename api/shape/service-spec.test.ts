/**
 * Tests converting service specs to and from Docker's JSON. Random specs must survive a round trip
 * unchanged. Unsupported options must be rejected with an error that names them, but the many no-op
 * fields that Docker clients send must be accepted.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { decodeServiceSpec, encodeServiceSpec } from '../../proto/gen/specs.ts'
import { serviceSpec, writeWithDefaults } from './service-spec.ts'

const MINIMAL = { Name: 'web', TaskTemplate: { ContainerSpec: { Image: 'nginx' } } }

describe('serviceSpec', () => {
  test('reads back what it wrote, through the stored bytes too', async () => {
    await fc.assert(
      fc.property(jsonSpec(), (json) => {
        const spec = serviceSpec.read(json, '')

        expect(serviceSpec.write(spec)).toEqual(json)
        expect(serviceSpec.write(decodeServiceSpec(encodeServiceSpec(spec)))).toEqual(json)
      }),
      { numRuns: 300 },
    )
  })

  test('takes names in any case, as Go does', () => {
    const spec = serviceSpec.read({ ...MINIMAL, Mode: { replicated: { REPLICAS: 3 } } }, '')

    expect(serviceSpec.write(spec)).toMatchObject({ Mode: { Replicated: { Replicas: 3 } } })
  })

  test('ignores members that Docker does not have, wherever they are', () => {
    const json = {
      ...MINIMAL,
      $$hashKey: 'object:7',
      constructor: 1,
      Mode: { x: 1 },
      TaskTemplate: { ContainerSpec: { Image: 'nginx', Bogus: { A: 1 }, Mounts: [] }, Bogus: [1] },
    }

    expect(serviceSpec.read(json, '')).toEqual(serviceSpec.read(MINIMAL, ''))
  })

  test('refuses an object with thousands of unknown members', () => {
    const Mode = Object.fromEntries(Array.from({ length: 1_001 }, (_, at) => [`a${at}`, 1]))

    expect(() => serviceSpec.read({ ...MINIMAL, Mode }, '')).toThrow('Mode: has more than 1000')
  })

  test('shows durations to the nanosecond, and rounds them up', () => {
    const json = {
      ...MINIMAL,
      TaskTemplate: {
        ContainerSpec: {
          Image: 'nginx',
          StopGracePeriod: 1_500_001,
          Healthcheck: { Test: ['NONE'], Interval: 1_000_001 },
        },
        RestartPolicy: { Condition: 'any', Delay: 5, MaxAttempts: 5, Window: 0 },
      },
      UpdateConfig: { Delay: 5, Monitor: 7 },
    }

    const spec = decodeServiceSpec(encodeServiceSpec(serviceSpec.read(json, '')))

    expect(serviceSpec.write(spec)).toMatchObject(json)
    expect(spec.task?.restart).toMatchObject({ delayMs: 1, windowMs: 0 })
    expect(spec.task?.container?.stopGraceMs).toBe(2)
    expect(spec.update).toMatchObject({ delayMs: 1, monitorMs: 1 })
  })

  test.each([
    ['beside the task template', { Networks: [{ Target: 'a' }] }, { Networks: [{ Target: 'a' }] }],
    [
      'in it, which count more',
      { Networks: [{ Target: 'a' }], TaskTemplate: { Networks: [{ Target: 'b' }] } },
      { TaskTemplate: { Networks: [{ Target: 'b' }] } },
    ],
  ])('has networks %s', (_where, part, shown) => {
    for (const json of [merge(part, MINIMAL), merge(MINIMAL, part)]) {
      const spec = serviceSpec.read(json, '')

      expect(spec.task?.networks).toHaveLength(1)
      expect(serviceSpec.write(spec)).toMatchObject(shown)
      expect(serviceSpec.write(serviceSpec.read(serviceSpec.write(spec), ''))).toEqual(
        serviceSpec.write(spec),
      )
    }
  })

  test('fills in Swarm’s defaults for omitted fields', () => {
    expect(serviceSpec.write(serviceSpec.read(MINIMAL, ''))).toEqual({
      Name: 'web',
      Labels: {},
      TaskTemplate: {
        ContainerSpec: { Image: 'nginx', Isolation: 'default' },
        ForceUpdate: 0,
        Runtime: 'container',
      },
      Mode: { Replicated: { Replicas: 1 } },
    })
  })

  test.each([
    [{}, { MaxConcurrent: 1, TotalCompletions: 1 }],
    [{ MaxConcurrent: 3 }, { MaxConcurrent: 3, TotalCompletions: 3 }],
    [
      { MaxConcurrent: 2, TotalCompletions: 7 },
      { MaxConcurrent: 2, TotalCompletions: 7 },
    ],
    [{ TotalCompletions: 0 }, { MaxConcurrent: 1, TotalCompletions: 0 }],
  ])('a job with %j is stored as %j', (asked, stored) => {
    const spec = serviceSpec.read({ ...MINIMAL, Mode: { ReplicatedJob: asked } }, '')

    expect(serviceSpec.write(spec)).toMatchObject({ Mode: { ReplicatedJob: stored } })
  })

  test('never writes credentials', () => {
    const spec = serviceSpec.read(MINIMAL, '')
    const container = spec.task?.container
    const task = spec.task && {
      ...spec.task,
      container: container && { ...container, registryAuth: 'Zm9v' },
    }

    expect(JSON.stringify(serviceSpec.write({ ...spec, task }))).not.toContain('Zm9v')
  })

  test('writes all defaults on request', () => {
    expect(writeWithDefaults(serviceSpec.read(MINIMAL, ''))).toMatchObject({
      TaskTemplate: {
        ContainerSpec: { StopGracePeriod: 10_000_000_000 },
        RestartPolicy: { Condition: 'any', Delay: 5_000_000_000 },
      },
      UpdateConfig: { Parallelism: 1, Monitor: 5_000_000_000, Order: 'stop-first' },
      RollbackConfig: { Parallelism: 1, FailureAction: 'pause' },
      EndpointSpec: { Mode: 'vip' },
    })
  })

  /**
   * Values that the Docker CLI always sends, regardless of the user's options. They must be
   * accepted.
   */
  const harmless: readonly (readonly [string, unknown])[] = [
    ['Isolation', container({ Isolation: 'default' })],
    ['Consistency', mount({ Consistency: 'cached' })],
    ['MemorySwappiness', task({ Resources: { MemorySwappiness: -1 } })],
    ['DNSConfig', container({ DNSConfig: {} })],
    ['Healthcheck', container({ Healthcheck: { Test: null, Interval: 0 } })],
    ['Secrets', container({ Secrets: [], Configs: null })],
    ['Init', container({ Init: false })],
    ['Privileges', container({ Privileges: { CredentialSpec: null, SELinuxContext: {} } })],
    ['EndpointSpec', { EndpointSpec: { Mode: 'vip' } }],
    ['Runtime', task({ Runtime: 'container' })],
    ['an unknown field that says nothing', { Future: { A: null } }],
    ['the default volume driver', mount({ VolumeOptions: { DriverConfig: { Name: 'local' } } })],
    ['null for absent', { Mode: null, UpdateConfig: null, Labels: null }],
  ]
  test.each(harmless)('accepts %s where it changes nothing', (_name, part) => {
    expect(() => serviceSpec.read(merge(MINIMAL, part), '')).not.toThrow()
  })

  const refused: readonly (readonly [string, unknown, string])[] = [
    [
      'invalid-argument',
      container({ Healthcheck: { Interval: 999_999 } }),
      'ContainerSpec: Interval in HealthConfig cannot be less than 1ms',
    ],
    [
      'invalid-argument',
      container({ Healthcheck: { StartInterval: -1 } }),
      'ContainerSpec: StartInterval in HealthConfig cannot be less than 1ms',
    ],
    [
      'invalid-argument',
      container({ Healthcheck: { Retries: -1 } }),
      'ContainerSpec: Retries in HealthConfig cannot be negative',
    ],
    [
      'unimplemented',
      container({ Privileges: { CredentialSpec: { File: 'a' } } }),
      'ContainerSpec.Privileges.CredentialSpec',
    ],
    [
      'invalid-argument',
      container({ Privileges: { Seccomp: { Mode: 'custom' } } }),
      'Privileges.Seccomp.Profile: must be given with Mode "custom"',
    ],
    [
      'invalid-argument',
      container({ Privileges: { Seccomp: { Mode: 'unconfined', Profile: 'e30=' } } }),
      'Privileges.Seccomp.Profile: must be given with Mode "custom", and only with that mode',
    ],
    [
      'invalid-argument',
      container({ Privileges: { Seccomp: { Mode: 'custom', Profile: '/w==' } } }),
      'Privileges.Seccomp.Profile: must be text in UTF-8',
    ],
    ['unimplemented', container({ Configs: [{ Runtime: { A: 1 } }] }), 'Configs[0].Runtime'],
    [
      'invalid-argument',
      container({ Secrets: [{ File: { UID: 'root' } }] }),
      'Secrets[0].File.UID',
    ],
    ['unimplemented', container({ Isolation: 'hyperv' }), 'ContainerSpec.Isolation'],
    [
      'invalid-argument',
      container({ StorageOpt: { size: 'x' } }),
      'StorageOpt.size: "x" is not a size',
    ],
    ['unimplemented', container({ StorageOpt: { dm: 'x' } }), 'StorageOpt.dm is not supported'],
    ['invalid-argument', container({ StorageOpt: { size: '9999p' } }), '"9999p" is not a size'],
    ['unimplemented', container({ IpcMode: 'shareable' }), 'ContainerSpec.IpcMode "shareable"'],
    ['invalid-argument', container({ PidMode: 'container:a' }), 'use one of private, host'],
    ['invalid-argument', container({ Devices: [{}] }), 'Devices[0].PathOnHost: must be given'],
    ['unimplemented', mount({ Consistency: 'odd' }), 'Mounts[0].Consistency'],
    ['unimplemented', mount({ Type: 'cluster' }), 'Mounts[0].Type "cluster"'],
    ['unimplemented', mount({ Type: 'npipe' }), 'Mounts[0].Type "npipe"'],
    ['unimplemented', mount({ Type: 'image' }), 'Mounts[0].Type "image"'],
    ['unimplemented', mount({ ImageOptions: { Subpath: 'a' } }), 'Mounts[0].ImageOptions'],
    ['unimplemented', mount({ ClusterOptions: { A: 1 } }), 'Mounts[0].ClusterOptions'],

    ['invalid-argument', mount({ TmpfsOptions: { Options: [['a', 'b']] } }), 'invalid option: a=b'],
    ['unimplemented', task({ PluginSpec: { Name: 'a' } }), 'TaskTemplate.PluginSpec'],
    ['unimplemented', task({ NetworkAttachmentSpec: { A: 1 } }), 'NetworkAttachmentSpec'],
    ['invalid-argument', task({ Resources: { MemorySwappiness: -2 } }), 'must not be negative'],
    ['unimplemented', task({ Runtime: 'plugin' }), 'TaskTemplate.Runtime'],
    [
      'invalid-argument',
      task({ Placement: { Preferences: [{ Spread: {} }, 1] } }),
      'Placement.Preferences[1]: must be an object',
    ],
    [
      'invalid-argument',
      task({ Placement: { Preferences: [{ Pack: 'x' }] } }),
      'Placement.Preferences[0].Spread: must be given',
    ],
    [
      'invalid-argument',
      task({ Placement: { Strategy: 'random' } }),
      'invalid Strategy: "random", use one of spread, binpack',
    ],
    [
      'invalid-argument',
      task({ Placement: { Affinities: [{ Anti: true }] } }),
      'Placement.Affinities[0].Service: must be given',
    ],
    [
      'invalid-argument',
      task({ Resources: { Reservations: { GenericResources: [{}] } } }),
      'GenericResources[0]: either DiscreteResourceSpec or NamedResourceSpec must be given',
    ],
    ['invalid-argument', { DisruptionBudget: { MaxUnavailable: -1 } }, 'must not be negative'],
    [
      'invalid-argument',
      task({ Disconnect: { Keep: 'both' } }),
      'invalid Keep: "both", use one of replacement, original',
    ],
    [
      'invalid-argument',
      container({ Image: 1 }),
      'TaskTemplate.ContainerSpec.Image: must be a string',
    ],
    [
      'invalid-argument',
      container({ Env: 'A=b' }),
      'TaskTemplate.ContainerSpec.Env: must be a list',
    ],
    [
      'invalid-argument',
      container({ Env: [1] }),
      'TaskTemplate.ContainerSpec.Env[0]: must be a string',
    ],
    [
      'invalid-argument',
      container({ Labels: { a: 1 } }),
      'ContainerSpec.Labels.a: must be a string',
    ],
    [
      'invalid-argument',
      container({ ReadOnly: 'yes' }),
      'ContainerSpec.ReadOnly: must be true or false',
    ],
    ['invalid-argument', container({ StopGracePeriod: -1e6 }), 'a duration must not be negative'],
    ['invalid-argument', mount({ Type: 'nfs' }), 'Mounts[0].Type: invalid Type: "nfs"'],
    [
      'invalid-argument',
      container({ Mounts: [{ Target: '/a' }] }),
      'Mounts[0].Type: must be given',
    ],
    [
      'invalid-argument',
      task({ RestartPolicy: { Condition: 'always' } }),
      'RestartPolicy.Condition: invalid',
    ],
    [
      'invalid-argument',
      task({ ForceUpdate: 2 ** 60 }),
      'TaskTemplate.ForceUpdate: must be a whole number',
    ],
    [
      'invalid-argument',
      { Mode: { Replicated: { Replicas: -1 } } },
      'Mode.Replicated.Replicas: -1',
    ],
    [
      'invalid-argument',
      { Mode: { Replicated: {}, Global: {} } },
      'must specify only one service mode',
    ],
    [
      'invalid-argument',
      { UpdateConfig: { Order: 'x' } },
      'UpdateConfig.Order: invalid Order: "x"',
    ],
    [
      'invalid-argument',
      { UpdateConfig: { MaxFailureRatio: '1' } },
      'MaxFailureRatio: must be a number',
    ],
    [
      'invalid-argument',
      { EndpointSpec: { Ports: [{ TargetPort: 2 ** 40 }] } },
      'Ports[0].TargetPort',
    ],
    ['invalid-argument', { TaskTemplate: [] }, 'TaskTemplate: must be an object'],
  ]
  test.each(refused)('refuses as %s: %j', (code, part, message) => {
    expect(() => serviceSpec.read(merge(MINIMAL, part), '')).toThrow(
      expect.objectContaining({ code, message: expect.stringContaining(message) }),
    )
  })
})

function task(part: unknown): unknown {
  return { TaskTemplate: part }
}

function container(part: unknown): unknown {
  return task({ ContainerSpec: part })
}

function mount(part: Readonly<Record<string, unknown>>): unknown {
  return container({ Mounts: [{ Type: 'volume', Target: '/a', ...part }] })
}

function merge(base: unknown, part: unknown): unknown {
  if (!isObject(base) || !isObject(part)) return part
  const merged: Record<string, unknown> = { ...base }
  for (const [key, value] of Object.entries(part)) merged[key] = merge(base[key], value)
  return merged
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/**
 * Generates random specs that the server should return unchanged. The specs use all supported
 * fields. They avoid empty values such as 0 and `false` wherever the server would omit those from a
 * reply.
 */
function jsonSpec(): fc.Arbitrary<unknown> {
  const word = fc.string({ minLength: 1, maxLength: 8 })
  const words = fc.array(word, { minLength: 1, maxLength: 3 })
  const map = fc.dictionary(word, fc.string({ maxLength: 5 }), { minKeys: 1, maxKeys: 3 })
  const number = fc.integer({ min: 1, max: 1_000_000 })
  const duration = number.map((ms) => ms * 1_000_000)
  const amounts = { NanoCPUs: number, MemoryBytes: number }
  const generic = fc.oneof(
    fc.record({ DiscreteResourceSpec: fc.record({ Kind: word, Value: number }) }),
    fc.record({ NamedResourceSpec: fc.record({ Kind: word, Value: word }) }),
  )
  const reservations = fc.record(
    { ...amounts, GenericResources: fc.array(generic, { minLength: 1, maxLength: 3 }) },
    { requiredKeys: [] },
  )
  const some = <T>(fields: { [K in keyof T]: fc.Arbitrary<T[K]> }, requiredKeys: (keyof T)[]) =>
    fc.record(fields, { requiredKeys })
  const mounts = fc.oneof(
    some(
      {
        Type: fc.constant('bind'),
        Source: word,
        Target: word,
        ReadOnly: fc.constant(true),
        BindOptions: fc.constantFrom<unknown>(
          { Propagation: 'shared', NonRecursive: true, ReadOnlyNonRecursive: true },
          { Propagation: 'rslave', CreateMountpoint: true, ReadOnlyForceRecursive: true },
        ),
      },
      ['Type', 'Target'],
    ),
    some(
      {
        Type: fc.constant('volume'),
        Source: word,
        Target: word,
        VolumeOptions: fc.oneof(
          fc.constant({ NoCopy: true }),
          fc.record({ Labels: map, DriverConfig: fc.record({ Options: map }), Subpath: word }),
        ),
      },
      ['Type', 'Target'],
    ),
    some(
      {
        Type: fc.constant('tmpfs'),
        Target: word,
        TmpfsOptions: fc.record({
          SizeBytes: number,
          Mode: number,
          Options: fc.constant([['exec']]),
        }),
      },
      ['Type', 'Target'],
    ),
  )
  const ports = some(
    {
      Name: word,
      Protocol: fc.constantFrom('tcp', 'udp', 'sctp'),
      TargetPort: number,
      PublishedPort: number,
      PublishMode: fc.constantFrom('ingress', 'host'),
      PreserveSource: fc.constant(true),
      Address: word,
      Interface: word,
    },
    ['Protocol', 'PublishMode'],
  )
  const healthcheck = some(
    {
      Test: words,
      Interval: duration,
      Timeout: duration,
      Retries: number,
      StartPeriod: duration,
      StartInterval: duration,
    },
    ['Test'],
  )
  const owner = fc.nat({ max: 65_534 }).map(String)
  const file = fc.record({ Name: word, UID: owner, GID: owner, Mode: fc.nat({ max: 0o777 }) })
  const containerSpec = some(
    {
      Image: word,
      Labels: map,
      Command: words,
      Args: words,
      Hostname: word,
      Env: words,
      Dir: word,
      User: word,
      StopSignal: word,
      Healthcheck: healthcheck,
      ReadOnly: fc.constant(true),
      Init: fc.boolean(),
      Isolation: fc.constant('default'),
      TTY: fc.constant(true),
      OpenStdin: fc.constant(true),
      Mounts: fc.array(mounts, { minLength: 1, maxLength: 3 }),
      StopGracePeriod: fc.oneof(fc.constant(0), duration),
      CapabilityAdd: words,
      CapabilityDrop: words,
      Hosts: words,
      DNSConfig: some({ Nameservers: words, Search: words, Options: words }, []),
      Groups: words,
      Sysctls: map,
      Ulimits: fc.array(fc.record({ Name: word, Soft: number, Hard: number }), {
        minLength: 1,
        maxLength: 2,
      }),
      OomScoreAdj: number,
      Privileged: fc.constant(true),
      Devices: fc.array(
        some({ PathOnHost: word, PathInContainer: word, CgroupPermissions: word }, ['PathOnHost']),
        { minLength: 1, maxLength: 2 },
      ),
      ShmSize: number,
      Reach: words,
      StorageOpt: fc.record({ size: number.map(String) }),
      PidMode: fc.constant('host'),
      IpcMode: fc.constant('host'),
      Privileges: fc.constantFrom<unknown>(
        { NoNewPrivileges: true },
        { SELinuxContext: { Disable: false, User: 'a', Role: 'b', Type: 'c', Level: 'd' } },
        { Seccomp: { Mode: 'custom', Profile: btoa('{"defaultAction":"SCMP_ACT_LOG"}') } },
        { Seccomp: { Mode: 'unconfined' }, AppArmor: { Mode: 'disabled' } },
      ),
      Secrets: fc.array(fc.record({ File: file, SecretID: word, SecretName: word }), {
        minLength: 1,
        maxLength: 2,
      }),
      Configs: fc.array(fc.record({ File: file, ConfigID: word, ConfigName: word }), {
        minLength: 1,
        maxLength: 2,
      }),
    },
    ['Isolation'],
  )
  const taskTemplate = some(
    {
      ContainerSpec: containerSpec,
      Resources: some(
        {
          Limits: fc.record(
            { NanoCPUs: number, MemoryBytes: number, Pids: number },
            { requiredKeys: [] },
          ),
          Reservations: reservations,
          SwapBytes: fc.constantFrom(-1, 0, 1_000),
          MemorySwappiness: fc.constantFrom(0, 100),
          CpusetCpus: word,
        },
        [],
      ),
      RestartPolicy: some(
        {
          Condition: fc.constantFrom('none', 'on-failure', 'any'),
          Delay: fc.oneof(fc.constant(0), duration),
          MaxAttempts: fc.nat(),
          Window: duration,
          MaxDelay: duration,
        },
        ['Condition', 'MaxAttempts'],
      ),
      Disconnect: fc.record({
        LostAfter: duration,
        StopAfter: duration,
        Keep: fc.constant('original'),
      }),
      Placement: some(
        {
          Constraints: words,
          MaxReplicas: number,
          Preferences: fc.array(fc.record({ Spread: fc.record({ SpreadDescriptor: word }) }), {
            minLength: 1,
            maxLength: 3,
          }),
          Strategy: fc.constant('binpack'),
          Rebalance: fc.constant(true),
          Affinities: fc.array(
            fc.record({ Service: word, Anti: fc.constant(true) }, { requiredKeys: ['Service'] }),
            { minLength: 1, maxLength: 3 },
          ),
          Platforms: fc.array(fc.record({ Architecture: word, OS: word }, { requiredKeys: [] }), {
            minLength: 1,
            maxLength: 2,
          }),
        },
        [],
      ),
      Networks: fc.constantFrom(
        [{ Target: 'host' }],
        [{ Target: 'n1', Aliases: ['a'], Addresses: ['10.0.1.9'] }],
      ),
      LogDriver: fc.record({ Name: word, Options: map }),
      ForceUpdate: fc.nat(),
      Runtime: fc.constant('container'),
    },
    ['ForceUpdate', 'Runtime'],
  )
  return some(
    {
      Name: word,
      Labels: fc.oneof(fc.constant({}), map),
      TaskTemplate: taskTemplate,
      Mode: fc.oneof(
        fc.constant({ Global: {} }),
        fc.record({ Replicated: fc.record({ Replicas: fc.nat() }) }),
      ),
      UpdateConfig: some(
        {
          Parallelism: fc.nat(),
          Delay: duration,
          FailureAction: fc.constantFrom('pause', 'continue'),
          Monitor: duration,
          MaxFailureRatio: fc.double({ min: 0, max: 1, noNaN: true }).map((ratio) => ratio + 0),
          Order: fc.constantFrom('stop-first', 'start-first'),
        },
        ['Parallelism', 'FailureAction', 'Monitor', 'MaxFailureRatio', 'Order'],
      ),
      DisruptionBudget: fc.record({ MaxUnavailable: number }),
      EndpointSpec: some(
        {
          Mode: fc.constantFrom('vip', 'dnsrr'),
          Ports: fc.array(ports, { minLength: 1, maxLength: 3 }),
        },
        ['Mode'],
      ),
    },
    ['Labels', 'TaskTemplate', 'Mode'],
  )
}
