/** Checks the text of the rules. `test/e2e/shield.test.ts` sends packets to the swarm's ports. */
import { expect, test } from 'vitest'
import { findRulesetFault } from '../../test/sim/ruleset-grammar.ts'
import { NONE_CLOSED } from './blocked-forwarding.ts'
import { planShield, type Shield } from './shield.ts'
import { newHostTable } from './table.ts'

const HOSTS = [
  { id: 'n1', addresses: ['10.0.0.1'], ports: [12377, 9323] },
  { id: 'n2', addresses: ['10.0.0.2', '203.0.113.2'], ports: [2377] },
]
const NOBODY = { 'swarm-ports': [], 'cloud-metadata': [] }

function formatTable(shield: Shield | undefined): string {
  const links = ['t1', 't2'].map((taskId, at) => {
    return { taskId, address: `172.29.0.${at + 2}`, mtu: 1500, isConfined: false, networks: [] }
  })
  const host = { hash: 'abc', pool: '172.29.0.0/20', gateway: '172.29.0.1', dnsPort: 5300 }
  const rest = { links, ports: [], segments: [], vxlanPort: 4789, closedLinks: NONE_CLOSED }
  return newHostTable({ ...host, ...rest, shield }).text
}

function listRules(text: string, chain: string): readonly string[] {
  const [, body = ''] = new RegExp(`chain ${chain} \\{\\n(.*?)\\n  \\}`, 's').exec(text) ?? []
  return body.split('\n').map((rule) => rule.trim())
}

test('the metadata address is closed except for DNS and NTP, also if the host has it', () => {
  const text = formatTable({ ...planShield(HOSTS, 'n1'), granted: NOBODY })

  for (const hook of ['forward', 'input'])
    expect(listRules(text, hook)).toContain('iifname "tsabc-*" jump shield')
  expect(text).toMatch(/^ +ip daddr \{ 169\.254\.169\.254, .* \} jump cloud-metadata$/m)
  expect(listRules(text, 'cloud-metadata')).toEqual([
    'udp dport { 53, 123 } return',
    'tcp dport 53 return',
    'goto closed',
  ])
  expect(findRulesetFault(text)).toBeUndefined()
})

test('each grant opens only its own part, and only to its task', () => {
  const granted = { 'swarm-ports': ['t1', 'gone'], 'cloud-metadata': ['t2'] }

  const rules = listRules(formatTable({ ...planShield(HOSTS, 'n1'), granted }), 'shield')

  expect(rules.slice(1, 3)).toEqual([
    expect.stringMatching(/^ip saddr != \{ 172\.29\.0\.3 \} ip daddr .* jump cloud-metadata$/),
    'ip saddr != { 172.29.0.2 } jump swarm-ports',
  ])
})

test('a table without a shield names neither the ports nor the address', () => {
  expect(formatTable(undefined)).not.toMatch(/shield|169\.254|7950/)
})

test('each port is closed only on the addresses of its own node, and invalid values are left out', () => {
  const odd = { id: 'n3', addresses: ['fd00::3', '', '}', '10.0.0.2'], ports: [0, 70_000, 2377] }

  expect(planShield([...HOSTS, odd], 'n1')).toEqual({
    ownPorts: [12377, 9323],
    addresses: ['10.0.0.1', '10.0.0.2', '203.0.113.2'],
    listeners: ['10.0.0.1 . 12377', '10.0.0.1 . 9323', '10.0.0.2 . 2377', '203.0.113.2 . 2377'],
  })
})

test('a thousand nodes need no more rules than two', () => {
  const many = Array.from({ length: 1_000 }, (_, at) => {
    return { id: `m${at}`, addresses: [`10.1.${at >> 8}.${at & 255}`], ports: [2377 + at] }
  })
  const countLines = (hosts: typeof HOSTS): number =>
    formatTable({ ...planShield(hosts, 'n1'), granted: NOBODY }).split('\n').length

  expect(countLines([...HOSTS, ...many])).toBe(countLines(HOSTS))
})
