/**
 * Generates the ports, addresses, names, mount options and numbers of requests, valid or not.
 * `test/e2e/engine-comparison.test.ts` lets a real Engine decide which ones must work.
 */
import type { Arbitrary } from 'fast-check'
import * as fc from 'fast-check'
import { rawNumber } from '../../lib/json/large-numbers.ts'

const { array, constant, constantFrom, integer, oneof, record, tuple } = fc
const word = (words: string): Arbitrary<string> => constantFrom(...words.split('|'))
const some = <T>(item: Arbitrary<T>, maxLength = 2): Arbitrary<T[]> =>
  array(item, { minLength: 1, maxLength })
const joined = (...parts: Arbitrary<unknown>[]): Arbitrary<string> =>
  tuple(...parts).map((all) => all.join(''))
const commas = (words: string): Arbitrary<string> => some(word(words), 3).map(String)
const mapOf = (key: Arbitrary<string>, value: Arbitrary<unknown>): Arbitrary<object> =>
  tuple(key, value).map((entry) => Object.fromEntries([entry]))

/** Each request varies one field, so that a difference has one cause. */
function oneField(fields: Readonly<Record<string, Arbitrary<unknown>>>): Arbitrary<object> {
  const all = Object.entries(fields).flatMap(([paths, values]) =>
    paths
      .split(' ')
      .map((path) =>
        values.map((value) =>
          Object(path.split('.').reduceRight((inner, key) => ({ [key]: inner }), value)),
        ),
      ),
  )
  return oneof(...all)
}

const number = tuple(
  constantFrom(0, 1, 7, 10, 16, 24, 30, 31, 32, 40, 53, 60, 63),
  constantFrom(-2, -1, 0, 1),
).map(([bits, offset]) => rawNumber(String(2n ** BigInt(bits) + BigInt(offset))))
const ascii = joined(
  word('a|a|Z|7|_'),
  array(word('b|C|3|_|-|.|x|y|+|@')).map((all) => all.join('')),
  constantFrom(0, 0, 0, 55, 70, 200).map((count) => 'n'.repeat(count)),
)
const name = oneof(ascii, ascii, joined(ascii, word(' x|é|:x')))
const port = oneof(integer({ min: 20_000, max: 20_009 }), constantFrom(1, 65_535, 0))
const portText = oneof(port.map(String), word('|020003|20001-20004|20002-20002'))
const containerPort = joined(oneof(port, word('80|080|80-82')), word('/tcp|/tcp|/udp||/TCP'))
const address = word('|0.0.0.0|127.0.0.1|127.8.9.1|::|::1|0:0:0:0:0:0:0:1|0::0|::ffff:127.0.0.1')
const remote = word('192.0.2.1|2001:db8::1|2001:DB8:0::1|::ffff:192.0.2.1|[2001:db8::1]|0.0.0.0')
const target = word('/data|/data/|//data|/a/../data|/with space|/é|/data/.')
const ulimits = tuple(word('nofile|core|memlock|nproc'), number).map(([Name, limit]) => [
  { Name, Soft: limit, Hard: limit },
])
const mount = oneof(
  record(
    {
      Type: constant('bind'),
      Source: word('/usr/share|/usr//share/'),
      Target: target,
      ReadOnly: fc.boolean(),
      Consistency: word('default|consistent|cached|delegated'),
      BindOptions: oneField({ Propagation: word('|private|rprivate'), NonRecursive: fc.boolean() }),
    },
    { requiredKeys: ['Type', 'Source', 'Target'] },
  ),
  record({
    Type: constant('volume'),
    Source: name,
    Target: target,
    VolumeOptions: oneField({
      NoCopy: fc.boolean(),
      Labels: mapOf(name, name),
      'DriverConfig.Name': word('|local'),
    }),
  }),
  record({
    Type: constant('tmpfs'),
    Target: target,
    TmpfsOptions: oneField({ 'SizeBytes Mode': number }),
  }),
).map((each) => [each])
const subnet = oneof(
  integer({ min: 16, max: 30 }).map((bits) => ({ Subnet: `10.200.0.0/${bits}` })),
  record(
    {
      Subnet: constant('10.200.0.0/24'),
      Gateway: word('10.200.0.1|10.200.0.254'),
      IPRange: word('10.200.0.0/24|10.200.0.128/25|10.200.0.9/32'),
      AuxiliaryAddresses: mapOf(name, constant('10.200.0.5')),
    },
    { requiredKeys: ['Subnet'] },
  ),
)

export const REQUESTS: Readonly<Record<string, Arbitrary<object>>> = {
  containers: oneof(
    oneField({
      'Name Hostname Domainname': name,
      Labels: mapOf(name, name),
      ExposedPorts: mapOf(containerPort, constant({})),
      MacAddress: word('02:00:00:00:00:0a|02:00:00:00:00:0A|02-00-00-00-00-0a|0200.0000.000a'),
      'StopTimeout Healthcheck.Retries Healthcheck.Interval': number,
    }),
    tuple(containerPort, some(record({ HostIp: address, HostPort: portText }))).map(
      ([key, bindings]) => ({
        ExposedPorts: { [key]: {} },
        HostConfig: { PortBindings: { [key]: bindings } },
      }),
    ),
    record({
      HostConfig: oneField({
        Binds: joined(
          oneof(name, constant('/usr/share')),
          constant(':'),
          target,
          constant(':'),
          commas('ro|rw|z|Z|nocopy|private|rprivate|cached|delegated|consistent'),
        ).map((each) => [each]),
        Tmpfs: mapOf(
          target,
          commas(
            '|ro|rw|exec|noexec|suid|nosuid|dev|nodev|noatime|relatime|sync|defaults|rprivate|size=1m|size=1G|size=10%|size=9223372036854775807|mode=700|mode=01777|uid=7|gid=8|nr_inodes=1k|nr_blocks=9',
          ),
        ),
        Mounts: mount,
        Dns: some(remote),
        DnsSearch: some(oneof(name, word('.|example.test.'))),
        ExtraHosts: some(joined(name, constant(':'), remote)),
      }),
    }),
    record({
      HostConfig: oneField({
        'Memory MemoryReservation MemorySwappiness ShmSize CpuShares CpuPeriod CpuQuota NanoCpus PidsLimit OomScoreAdj':
          number,
        RestartPolicy: record({ Name: constant('on-failure'), MaximumRetryCount: number }),
        Ulimits: ulimits,
      }),
    }),
  ),
  services: oneof(
    oneField({
      Name: name,
      Labels: mapOf(name, name),
      'UpdateConfig.Parallelism UpdateConfig.Delay RollbackConfig.Monitor': number,
      'EndpointSpec.Ports': some(
        record({
          Name: name,
          Protocol: word('tcp|udp|TCP|'),
          TargetPort: port,
          PublishedPort: port,
          PublishMode: constant('host'),
        }),
      ),
    }),
    record({
      TaskTemplate: oneField({
        'ForceUpdate RestartPolicy.MaxAttempts RestartPolicy.Delay RestartPolicy.Window Placement.MaxReplicas Resources.Limits.MemoryBytes Resources.Limits.Pids':
          number,
      }),
    }),
    record({
      TaskTemplate: record({
        ContainerSpec: oneField({
          Hostname: name,
          Hosts: some(joined(remote, constant(' '), name)),
          'DNSConfig.Nameservers': some(remote),
          Mounts: mount,
          Ulimits: ulimits,
          'StopGracePeriod Healthcheck.Retries': number,
        }),
      }),
    }),
  ),
  networks: oneField({ Name: name, Labels: mapOf(name, name), 'IPAM.Config': some(subnet, 1) }),
  volumes: oneField({ Name: name, Labels: mapOf(name, name) }),
}
