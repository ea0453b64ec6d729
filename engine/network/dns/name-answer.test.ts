/** Tests how DNS queries from a node's tasks are answered, given a set of network tables. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../../lib/random.ts'
import {
  type Endpoint,
  emptyEndpoint,
  emptyNetworkService,
  type NetworkService,
} from '../../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../../proto/gen/types.ts'
import { network } from '../../../test/build.ts'
import type { NetworkTable } from '../swarm/network-table.ts'
import { answerName, type NameAnswer, newNames, type Question } from './name-answer.ts'
import { planNames } from './name-table.ts'

const TASK = 'k3v0aqsdhtq6m4n1p9x2c7b5w'

const table = (
  id: string,
  subnet: string,
  part: {
    readonly services?: readonly Partial<NetworkService>[]
    readonly tasks?: readonly Partial<Endpoint>[]
    readonly internal?: boolean
    readonly ingress?: boolean
  },
): NetworkTable => ({
  network: network({
    id: `${id}-id`,
    spec: {
      annotations: { name: id },
      internal: part.internal ?? false,
      ingress: part.ingress ?? false,
    },
    ipam: [subnet, 'fd00::/64'].map((each) => ({ ...emptyIpamConfig, subnet: each })),
  }),
  services: new Map(
    (part.services ?? []).map((each) => [each.id ?? '', { ...emptyNetworkService, ...each }]),
  ),
  endpoints: new Map(
    (part.tasks ?? []).map((each) => [each.id ?? '', { ...emptyEndpoint, ...each }]),
  ),
})

const task = (id: string, serviceId: string, address: string, serving = true) => ({
  id,
  serviceId,
  serving,
  name: `${serviceId}.1.${id}`,
  addresses: [address],
})

const named = (id: string, address: string, networkIds: readonly string[]) => ({
  id,
  address,
  networkIds,
  nameServers: [],
})

const http = { ...emptyPortConfig, name: 'http', protocol: 'tcp', targetPort: 8080 } as const

const names = newNames(
  planNames(
    [
      table('ingress', '10.0.0.0/24', {
        ingress: true,
        services: [{ id: 'web', name: 'web', virtualIps: ['10.0.0.2'], ports: [http] }],
        tasks: [task(TASK, 'web', '10.0.0.3'), { id: 'node1', addresses: ['10.0.0.4'] }],
      }),
      table('front', '10.0.1.0/24', {
        services: [
          { id: 'web', name: 'web', aliases: ['Shop'], virtualIps: ['10.0.1.2'] },
          { id: 'cache', name: 'cache', aliases: ['shop'] },
          { id: 'idle', name: 'idle', virtualIps: ['10.0.1.9'] },
          { id: 'gone', name: 'gone' },
        ],
        tasks: [
          task(TASK, 'web', '10.0.1.3'),
          task('web2', 'web', '10.0.1.4', false),
          { ...task('cache1', 'cache', '10.0.1.5'), addresses: ['10.0.1.5', 'fd00::5'] },
          task('cache2', 'cache', '10.0.1.6'),
        ],
      }),
      table('back', '10.0.2.0/24', {
        internal: true,
        services: [{ id: 'db', name: 'db', virtualIps: ['10.0.2.2'] }],
        tasks: [task('db1', 'db', '10.0.2.3')],
      }),
      table('other', '10.0.3.0/24', {
        services: [{ id: 'db-of-other', name: 'db', virtualIps: ['10.0.3.2'] }],
      }),
    ],
    [
      named('', '172.28.0.2', ['ingress-id', 'front-id', 'back-id']),
      named('', '172.28.0.3', ['back-id']),
      named('', '172.28.0.4', ['other-id', 'back-id']),
    ],
  ),
)

function ask(type: Question['type'], name: string, from = '172.28.0.2', known = names): NameAnswer {
  const asker = known.askers.get(from)
  if (asker === undefined) throw new Error(`nobody has ${from}`)
  return answerName(known, asker, { name, type }, newSeededRandom(1))
}

function askText(type: Question['type'], name: string, from?: string, known = names): string {
  const answer = ask(type, name, from, known)
  if (answer.kind !== 'records') return answer.kind
  return answer.records
    .map((record) =>
      record.type === 'PTR'
        ? record.name
        : record.type === 'SRV'
          ? `${record.name}:${record.port}`
          : record.address,
    )
    .sort()
    .join(' ')
}

test.each<[string, Question['type'], string, string]>([
  [
    'a service is its virtual IP, on a network of its user before the ingress network',
    'A',
    'web',
    '10.0.1.2',
  ],
  ['case does not matter', 'A', 'WeB', '10.0.1.2'],
  ['without a virtual IP it is its serving tasks', 'A', 'cache', '10.0.1.5 10.0.1.6'],
  ['an alias may be that of several services', 'A', 'shop', '10.0.1.2 10.0.1.5 10.0.1.6'],
  ['tasks. means the serving tasks', 'A', 'tasks.web', '10.0.1.3'],
  ['tasks. takes an alias too', 'A', 'tasks.shop', '10.0.1.3 10.0.1.5 10.0.1.6'],
  ['the name of a network may follow', 'A', 'web.ingress', '10.0.0.2'],
  ['a container is found by its name, serving or not', 'A', 'web.1.web2', '10.0.1.4'],
  ['and by its short id', 'A', TASK.slice(0, 12), '10.0.1.3'],
  ['a name without IPv6 is empty there', 'AAAA', 'web', ''],
  ['a task may have both', 'AAAA', 'cache', 'fd00::5'],
  ['a known name has nothing else', 'other', 'web', ''],
  ['a service keeps its virtual IP without tasks', 'A', 'idle', '10.0.1.9'],
  ['and without one it is empty, and not asked for outside', 'A', 'gone', ''],
  [
    'an address has the name of its container',
    'PTR',
    '5.1.0.10.in-addr.arpa',
    'cache.1.cache1.front',
  ],
  ['an IPv6 address too', 'PTR', `5.${'0.'.repeat(27)}0.0.d.f.ip6.arpa`, 'cache.1.cache1.front'],
  ['a virtual IP has the name of its service', 'PTR', '2.1.0.10.in-addr.arpa', 'web.front'],
  [
    'an address of a network that nobody has is not there',
    'PTR',
    '77.1.0.10.in-addr.arpa',
    'nxdomain',
  ],
  ['others are asked for other addresses', 'PTR', '8.8.8.8.in-addr.arpa', 'forward'],
  [
    'a port is where the serving tasks have it',
    'SRV',
    '_http._tcp.web',
    `web.1.${TASK}.front:8080`,
  ],
  ['a service without such a port is not there', 'SRV', '_http._udp.web', 'nxdomain'],
  ['others are asked for other services', 'SRV', '_http._tcp.example.org', 'forward'],
  ['others are asked for other names', 'A', 'web.example.org', 'forward'],
])('answerName(): %s', (_name, type, name, expected) => {
  expect(askText(type, name)).toBe(expected)
})

test('answerName() returns only names on the task’s own networks', () => {
  expect(askText('A', 'db')).toBe('10.0.2.2')
  expect(askText('A', 'db', '172.28.0.4')).toBe('10.0.3.2')
  expect(askText('A', 'db.back', '172.28.0.4')).toBe('10.0.2.2')
  expect(askText('A', 'web', '172.28.0.4')).toBe('forward')
  expect(askText('A', 'web.front', '172.28.0.4')).toBe('forward')
})

/**
 * Two stacks have services with the same names. Each stack has its own network, and both also use a
 * shared network. The shared network comes first when the networks are sorted by name.
 */
const stacks = newNames(
  planNames(
    [
      table('aa_shared', '10.0.5.0/24', {
        services: ['one', 'Two'].map((stack, at) => ({
          id: `${stack.toLowerCase()}-db`,
          name: `${stack}_db`,
          aliases: ['db'],
          stack,
          virtualIps: [`10.0.5.${at + 2}`],
        })),
        tasks: [task('one1', 'one-db', '10.0.5.12'), task('two1', 'two-db', '10.0.5.13')],
      }),
      table('one_default', '10.0.6.0/24', {
        services: [
          { id: 'one-db', name: 'one_db', aliases: ['db'], stack: 'one', virtualIps: ['10.0.6.2'] },
          { id: 'one-own', name: 'one_own', aliases: ['own'], stack: 'one' },
        ],
        tasks: [task('own1', 'one-own', '10.0.6.4')],
      }),
    ],
    [
      named('one1', '172.28.0.2', ['aa_shared-id', 'one_default-id']),
      named('two1', '172.28.0.3', ['aa_shared-id']),
      named('alone', '172.28.0.4', ['aa_shared-id']),
    ],
  ),
)

test.each([
  ['db', '172.28.0.2', '10.0.5.2'],
  ['tasks.db', '172.28.0.2', '10.0.5.12'],
  ['db.one_default', '172.28.0.2', '10.0.6.2'],
  ['own', '172.28.0.2', '10.0.6.4'],
  ['two_db', '172.28.0.2', '10.0.5.3'],
  ['db', '172.28.0.3', '10.0.5.3'],
  ['DB', '172.28.0.3', '10.0.5.3'],
  ['tasks.db', '172.28.0.3', '10.0.5.13'],
  ['db', '172.28.0.4', '10.0.5.2 10.0.5.3'],
])(
  'answerName() with two stacks on one network: %s queried from %s resolves to %s',
  (name, from, expected) => {
    expect(askText('A', name, from, stacks)).toBe(expected)
  },
)

test.each([
  [false, '172.28.0.2', '10.0.1.4'],
  [false, '172.28.0.3', '10.0.1.2'],
  [true, '172.28.0.2', '10.0.1.2'],
])(
  'a health check can call its own service (a task serves: %s, asker %s)',
  (isServed, from, expected) => {
    const tasks = [
      task('a', 'web', '10.0.1.3', isServed),
      { ...task('b', 'web', '10.0.1.4', false), starting: true },
    ]
    const services = [{ id: 'web', name: 'web', virtualIps: ['10.0.1.2'] }]
    const askers = [named('b', '172.28.0.2', ['front-id']), named('c', '172.28.0.3', ['front-id'])]
    const known = newNames(planNames([table('front', '10.0.1.0/24', { services, tasks })], askers))

    expect(askText('A', 'web', from, known)).toBe(expected)
  },
)

test('members of a cluster find each other before they are healthy, but other tasks do not', () => {
  const known = newNames(
    planNames(
      [
        table('front', '10.0.1.0/24', {
          services: [{ id: 'peer', name: 'peer', virtualIps: ['10.0.1.2'] }],
          tasks: [
            task('a', 'peer', '10.0.1.3'),
            { ...task('b', 'peer', '10.0.1.4', false), starting: true },
            task('ended', 'peer', '10.0.1.5', false),
          ],
        }),
      ],
      [named('b', '172.28.0.2', ['front-id']), named('other', '172.28.0.3', ['front-id'])],
    ),
  )

  expect(askText('A', 'tasks.peer', '172.28.0.2', known)).toBe('10.0.1.3 10.0.1.4')
  expect(askText('A', 'tasks.peer', '172.28.0.3', known)).toBe('10.0.1.3')
  expect(askText('A', 'started.peer', '172.28.0.3', known)).toBe('10.0.1.3 10.0.1.4')
  expect(askText('A', 'started.peer.front', '172.28.0.3', known)).toBe('10.0.1.3 10.0.1.4')
})

const hosts = newNames(
  planNames(
    [
      table('my.net', '10.0.1.0/24', {
        services: [
          {
            id: 'mq',
            name: 'mq',
            stack: 'one',
            virtualIps: ['10.0.1.2'],
            aliases: ['MQ', 'Live-Dev.Shop'],
          },
          { id: 'rival', name: 'rival', stack: 'two' },
        ],
        tasks: [
          { ...task('a', 'mq', '10.0.1.3'), hostname: 'mq-1' },
          { ...task('b', 'mq', '10.0.1.4', false), hostname: 'mq-1', starting: true },
          { ...task('c', 'mq', '10.0.1.5', false), hostname: 'mq-2', lost: true },
          { ...task('d', 'mq', '10.0.1.6', false), hostname: 'mq-2' },
          { ...task('e', 'mq', '10.0.1.7', false), hostname: 'mq-3', lost: true },
          { ...task('f', 'mq', '10.0.1.8'), hostname: 'Mail.Example.org' },
          { ...task('g', 'rival', '10.0.1.9'), hostname: 'mq-1' },
          { ...task('h', 'mq', '10.0.1.10'), hostname: 'rival' },
          { ...task('i', 'mq', '10.0.1.11'), hostname: 'tasks.rival' },
          { ...task('j', 'mq', '10.0.1.12', false), hostname: 'mq-4' },
          { ...task('k', 'mq', '10.0.1.13', false), hostname: 'mq-4', starting: true },
        ],
      }),
    ],
    [named('a', '172.28.0.2', ['my.net-id'])],
  ),
)

test.each([
  ['a host name means the serving task of the own stack', 'mq-1', '10.0.1.3'],
  ['a host name means a replacement before it serves', 'mq-2', '10.0.1.6'],
  ['a host name prefers a starting task to a stopping one', 'mq-4', '10.0.1.13'],
  ['the host name of a lost task is not forwarded', 'mq-3', ''],
  ['a host name may have dots and capitals', 'mail.example.ORG', '10.0.1.8'],
  ['an alias may have dots and capitals', 'live-dev.shop', '10.0.1.2'],
  ['the name of a network may have dots', 'mq-2.my.net', '10.0.1.6'],
  ['a name that is given twice has each address once', 'mq', '10.0.1.2'],
  ['a host name does not hide a service', 'rival', '10.0.1.9'],
  ['a host name does not hide the tasks of a service', 'tasks.rival', '10.0.1.9'],
  ['the search domain has the services', 'mq.tsswarm.internal', '10.0.1.2'],
  ['the search domain has the tasks', 'tasks.rival.tsswarm.internal', '10.0.1.9'],
  ['the search domain is never forwarded', 'intranet.tsswarm.internal', 'nxdomain'],
  ['a name in another domain is forwarded', 'mq.corp.example', 'forward'],
])('answerName(): %s', (_what, name, expected) => {
  expect(askText('A', name, '172.28.0.2', hosts)).toBe(expected)
})

test('answerName() refuses external names for a task without external access', () => {
  expect(askText('A', 'example.org', '172.28.0.3')).toBe('refused')
  expect(askText('A', 'db', '172.28.0.3')).toBe('10.0.2.2')
})

test('answerName() answers any query', async () => {
  const part = fc.oneof(
    fc.constantFrom('web', 'front', 'tasks', '_http', '_tcp', 'in-addr', 'ip6', 'arpa', '10', 'f'),
    fc.string(),
  )
  const kinds = ['records', 'nxdomain', 'forward', 'refused']

  await fc.assert(
    fc.property(
      fc.array(part, { maxLength: 36 }),
      fc.constantFrom('A', 'AAAA', 'PTR', 'SRV', 'other'),
      (parts, type) => {
        expect(kinds).toContain(ask(type, parts.join('.')).kind)
      },
    ),
    { numRuns: 1_000 },
  )
})

test('answerName() puts each address first equally often', () => {
  const random = newSeededRandom(7)
  const asker = names.askers.get('172.28.0.2')
  const firsts = new Map<string, number>()

  for (let i = 0; i < 3_000 && asker !== undefined; i++) {
    const answer = answerName(names, asker, { name: 'tasks.shop', type: 'A' }, random)
    const [first] = answer.kind === 'records' ? answer.records : []
    const address = first?.type === 'A' ? first.address : ''
    firsts.set(address, (firsts.get(address) ?? 0) + 1)
  }

  expect([...firsts.keys()].sort()).toEqual(['10.0.1.3', '10.0.1.5', '10.0.1.6'])
  for (const count of firsts.values()) expect(Math.abs(count - 1_000)).toBeLessThan(120)
})

test('the alias of a link exists only for the container that has the link', () => {
  const tables = [table('app', '10.0.1.0/24', { tasks: [task('db1', 'db', '10.0.1.5')] })]
  const linking = { ...named('a', '172.28.0.2', ['app-id']), links: ['gone:sql', 'db.1.db1:SQL'] }
  const planned = planNames(tables, [linking, named('b', '172.28.0.3', ['app-id'])])
  const question = { name: 'sql', type: 'A' } as const

  expect(
    planned.askers.map((asker) =>
      answerName(newNames(planned), asker, question, newSeededRandom('a')),
    ),
  ).toEqual([
    { kind: 'records', records: [{ type: 'A', address: '10.0.1.5' }] },
    { kind: 'forward' },
  ])
})
