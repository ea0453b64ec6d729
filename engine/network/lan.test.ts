/**
 * Tests macvlan networks, which connect tasks directly to the host's LAN. The tests cover the
 * allocation of addresses to tasks, and the text format in which a macvlan link's settings are
 * stored.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { emptyIpamConfig, type IpamConfig } from '../../proto/gen/specs.ts'
import { formatChange, formatMark, parseMark } from './commands/commands.ts'
import type { ConfigNetwork } from './config-network.ts'
import { findVlan, type LanLink, newLanLink, vlanGroup } from './lan.ts'

const PLACE = { networkId: 'lan', place: 0 }

function config(ipam: Partial<IpamConfig> = {}, parent = 'eth0'): ConfigNetwork {
  return {
    id: 'c',
    name: 'lan-config',
    createdMs: 0,
    labels: new Map(),
    options: new Map([['parent', parent]]),
    ipam: { ...emptyIpamConfig, subnet: '192.168.7.0/24', ...ipam },
  }
}

/** Returns the addresses that `count` tasks get when they start one after another. */
function give(from: ConfigNetwork, count: number, last?: string): readonly (string | undefined)[] {
  const links: LanLink[] = []
  for (let at = 0; at < count; at++) links.push(newLanLink(PLACE, from, { others: links, last }))
  return links.map(({ addresses }) => addresses[0])
}

test.each<[string, Partial<IpamConfig>, readonly string[]]>([
  ['the first address is the router’s', {}, ['192.168.7.2/24', '192.168.7.3/24']],
  ['the router is elsewhere', { gateway: '192.168.7.254' }, ['192.168.7.1/24', '192.168.7.2/24']],
  ['a range of the subnet', { range: '192.168.7.64/31' }, ['192.168.7.64/24', '192.168.7.65/24']],
  [
    'addresses are kept',
    { range: '192.168.7.64/30', auxiliary: new Map([['printer', '192.168.7.65']]) },
    ['192.168.7.64/24', '192.168.7.66/24'],
  ],
  [
    'the range ends with the subnet',
    { subnet: '192.168.7.0/29', gateway: '192.168.7.1', range: '192.168.7.4/30' },
    ['192.168.7.4/29', '192.168.7.5/29', '192.168.7.6/29'],
  ],
])('tasks get addresses sequentially: %s', (_, ipam, expected) => {
  expect(give(config(ipam), expected.length)).toEqual(expected)
})

test('a released address is not reused at once, and a task waits if all are taken', () => {
  const small = config({ range: '192.168.7.64/30' })

  expect(give(small, 4, '192.168.7.65')).toEqual(
    [66, 67, 64, 65].map((last) => `192.168.7.${last}/24`),
  )
  expect(() => give(small, 5)).toThrow(
    expect.objectContaining({
      retriable: true,
      message: expect.stringContaining('all addresses of 192.168.7.64/30'),
    }),
  )
})

test('a link’s alias round-trips with the task’s macvlan links', async () => {
  const options = fc.record({
    isConfined: fc.boolean(),
    parents: fc.array(fc.constantFrom('eth0', 'eth0.100', 'br-lan_1', 'en@x'), { maxLength: 2 }),
  })
  await fc.assert(
    fc.property(options, ({ isConfined, parents }) => {
      const lans = parents.map((parent, place) =>
        newLanLink({ networkId: `n${place}`, place }, config({}, parent), {
          others: [],
          last: undefined,
        }),
      )
      const mark = { taskId: 't1', isConfined, lans }

      expect(parseMark(formatMark(mark))).toEqual(mark)
    }),
  )
})

test.each([
  ['eth0.100', { base: 'eth0', id: 100 }],
  ['a.b.7', { base: 'a.b', id: 7 }],
  ['eth0', undefined],
  ['eth0.0', undefined],
  ['eth0.4095', undefined],
])('the VLAN of link %s', (name, expected) => {
  expect(findVlan(name)).toEqual(expected)
})

test('a VLAN link is created in a link group, and removed by deleting that group', () => {
  const network = newLanLink(PLACE, config({}, 'eth0.100'), { others: [], last: undefined })
  const group = vlanGroup('abc1234', 'eth0.100')
  const made = formatChange({
    kind: 'add-lan-link',
    namespace: 'ns',
    network,
    group,
    isWayOut: true,
  })
  const removed = formatChange({ kind: 'remove-vlan', group })

  expect(
    [...made, ...removed].map((each) => (each.kind === 'run' ? each.argv.join(' ') : each.kind)),
  ).toEqual([
    `ip link add link eth0 name eth0.100 up group ${group} type vlan id 100`,
    'ip link add name eth0 index 1000000000 netns ns link eth0.100 address 02:42:c0:a8:07:02 type macvlan mode bridge',
    'ip -n ns -batch -',
    `ip link delete group ${group}`,
  ])
  expect(made[2]).toMatchObject({
    input: `link set eth0 addrgenmode none
address add 192.168.7.2/24 brd + dev eth0
link set eth0 up
route replace default via 192.168.7.1 dev eth0 src 192.168.7.2
`,
  })
  expect(vlanGroup('other', 'eth0.100')).not.toBe(group)
})
