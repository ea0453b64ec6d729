/**
 * Tests the problems that `tsswarm doctor` detects in a node's data, and the advice that it gives.
 */
import { expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import {
  emptyHeldNetwork,
  emptyHostReport,
  type HostReport,
} from '../../proto/gen/container-streams.ts'
import { newWarningReasons } from '../../rules/reasons/codes.ts'
import {
  checkClock,
  checkConnections,
  checkHost,
  checkTables,
  newFailureFinding,
} from './findings.ts'

const GIB = 1024 ** 3
const healthy: HostReport = {
  ...emptyHostReport,
  stateDirectory: '/var/lib/tsswarm',
  freeBytes: 50 * GIB,
  totalBytes: 100 * GIB,
  freeInodes: 900,
  totalInodes: 1_000,
}
const barrier = {
  family: 'inet',
  table: 'fw',
  chain: 'in',
  links: 'tsabc-*',
  port: 4_789,
  traffic: 'tunnel',
} as const

test.each<readonly [Partial<HostReport>, string]>([
  [{ freeBytes: GIB / 2 }, 'disk of /var/lib/tsswarm is nearly full: 0.5 GiB free'],
  [{ freeBytes: 4 * GIB }, 'nearly full: 4.0 GiB free'],
  [{ silentRuntime: { pid: 7, socket: '' } }, 'containerd does not answer'],
  [{ freeInodes: 3 }, 'only has room for 3 more files'],
  [{ warnings: ['install conntrack'] }, 'install conntrack'],
  [{ volumeWarnings: ['a copy was set aside'] }, 'a copy was set aside'],
  [{ diskWarnings: ['images are unused'] }, 'images are unused'],
  [{ damagedFiles: ['/s/containers/1'] }, '/s/containers/1 cannot be read'],
  [
    { damagedRecords: [{ name: 'volume db', reason: 'why', advice: '' }] },
    'volume db is damaged: why',
  ],
  [{ barriers: [barrier] }, 'nft insert rule inet fw in udp dport 4789 accept'],
  [{ barriers: [{ ...barrier, traffic: 'published' }] }, `fw in oifname '"tsabc-*"' accept`],
  [{ barriers: [{ ...barrier, table: 'firewalld' }] }, '--permanent --add-port=4789/udp; '],
  [
    { barriers: [{ ...barrier, table: 'firewalld', traffic: 'names' }] },
    'firewall-cmd --permanent --zone=trusted --add-interface=tsabc-+; ',
  ],
])('a host with %j', (part, wanted) => {
  const problems = checkHost({ ...healthy, ...part }).filter(({ result }) => result !== 'ok')

  expect(problems.map(({ message, advice }) => `${message} ${advice}`)).toEqual([
    expect.stringContaining(wanted),
  ])
})

test('a failed test network is a problem, and other missing features are warnings', () => {
  const warningReasons = newWarningReasons({ 'no-task-network': 'none', 'broken-containerd': '' })
  const warnings = ['none', 'install conntrack']

  expect(checkHost({ ...healthy, warnings, warningReasons }).slice(0, 2)).toMatchObject([
    { check: 'kernel', result: 'problem', message: warnings[0] },
    { check: 'kernel', result: 'warning', message: warnings[1] },
  ])
})

test('a host without a limit for files is fine', () => {
  const findings = checkHost({ ...healthy, freeInodes: 0, totalInodes: 0 })

  expect(findings.map(({ check, result }) => `${check} ${result}`)).toEqual([
    ...['kernel ok', 'firewall ok', 'disk ok'],
  ])
})

test.each([
  [900, 1, 'ok'],
  [-1_400, 500, 'ok'],
  [-1_400, 100, 'problem'],
  [60_000, 5, 'problem'],
])('a clock that is %i ms ahead, give or take %i', (aheadMs, errorMs, result) => {
  expect(checkClock(aheadMs, errorMs, 'h1').result).toBe(result)
})

test('an unreachable manager is named with its port', () => {
  const ways = new Map([['10.0.0.2:7946', { name: 'the Raft port of h2', nodeId: 'n2' }]])
  const judge = (error: string): string =>
    JSON.stringify(checkConnections([{ addr: '10.0.0.2:7946', error }], ways))

  expect(judge('')).toContain('"ok"')
  expect(judge('no answer')).toMatch(/the Raft port of h2 cannot be reached.*open TCP port 7946/)
  expect(judge('ECONNREFUSED')).toContain('start the daemon')
})

test('differences of tables name the network, the outdated side and the entry', () => {
  const difference = {
    kernel: true,
    kind: 'missing',
    entry: 'endpoint 10.0.1.3',
    wanted: 'MAC at 10.0.0.2',
    held: '',
  } as const
  const network = { ...emptyHeldNetwork, name: 'front' }

  expect(checkTables([network])[0]?.result).toBe('ok')
  expect(checkTables([{ ...network, differences: Array(7).fill(difference) }])[0]?.message).toMatch(
    /^network "front": the kernel lacks endpoint 10\.0\.1\.3 \(MAC at 10\.0\.0\.2\); .*; 2 more$/,
  )
})

test('a check that a runtime does not support is not a problem', () => {
  const judge = (code: 'unimplemented' | 'unavailable'): string =>
    newFailureFinding('tables', new SwarmError(code, 'no')).result

  expect([judge('unimplemented'), judge('unavailable')]).toEqual(['unknown', 'problem'])
})

test('a late answer of a node that runs is called slow', () => {
  const late = new SwarmError('unavailable', 'no answer within 5 s', { facts: { isLate: true } })

  expect(newFailureFinding('tables', late)).toMatchObject({
    result: 'unknown',
    message: 'the node is slow: no answer within 5 s',
  })
})
