/**
 * Tests network interfaces with a MAC address or link-local addresses that a user chose. Covers the
 * `ip` commands, and how these addresses are stored in the interface alias (ifalias).
 */
import { expect, test } from 'vitest'
import type { LinkChange, SegmentLinkChange } from './change.ts'
import { formatChange, formatHostSides, formatMark, parseMark } from './commands/commands.ts'
import {
  findSegmentMark,
  formatSegmentLinks,
  formatSegmentSide,
  formatSegmentTaskSide,
} from './commands/segment-commands.ts'
import type { LanLink } from './lan.ts'

const MAC = '02:00:00:00:00:0a'
const settings = { macAddress: MAC, linkLocalAddresses: ['169.254.1.1', 'fe80::1'] }
const network = { networkId: 'app', place: 0, addresses: ['10.0.1.2/24'], settings }
const lan: LanLink = { ...network, lan: { parent: 'eth0', mode: 'bridge', gateway: '10.0.1.1' } }
const names = { link: 'ts1-2', namespace: 'c1', taskId: 'c1', mtu: 1_500 }

test('the link to the host has the chosen MAC, and the host sends packets to it', () => {
  const change: LinkChange = {
    ...names,
    kind: 'add-link',
    hasNamespace: false,
    place: 0,
    isConfined: false,
    lans: [],
    address: '172.29.0.2',
    gateway: '172.29.0.1',
    settings,
  }

  const { input } = formatHostSides([change])

  expect(input).toContain(`netns c1 address ${MAC}`)
  expect(input).toContain(`neighbour replace 172.29.0.2 lladdr ${MAC}`)
})

test('the alias of the link to the host stores its settings and those of a macvlan link', () => {
  const own = { macAddress: '02:00:00:00:00:0b', linkLocalAddresses: [] }
  const mark = { taskId: 'c1', isConfined: false, isOnBridge: true, settings: own, lans: [lan] }

  expect(parseMark(formatMark(mark))).toEqual(mark)
})

test('a link to a bridge has the chosen addresses, and its alias stores them', () => {
  const changes: SegmentLinkChange[] = [
    { ...names, kind: 'add-segment-link', segment: 's', network },
  ]

  const [, forwards, marks] = formatSegmentSide('s', changes)

  expect(formatSegmentLinks(changes).input).toContain(`netns c1 address ${MAC}`)
  expect(formatSegmentTaskSide('c1', changes)[0]?.input).toContain('add 169.254.1.1/16 dev eth0')
  expect(forwards?.input).toContain(`fdb replace ${MAC} dev ts1-2`)
  const mark = findSegmentMark(marks?.input.trim().split(' ').at(-1) ?? '')
  expect(mark).toEqual({ taskId: 'c1', place: 0, addresses: network.addresses, settings })
})

test('a macvlan link has the chosen addresses, and announces its MAC', () => {
  const change = { namespace: 'c1', network: lan, group: 1, isWayOut: true }

  const text = JSON.stringify(formatChange({ kind: 'add-lan-link', ...change }))

  for (const part of [MAC, 'eth0/arp_notify', '169.254.1.1/16 dev eth0', 'fe80::1/64 dev eth0'])
    expect(text).toContain(part)
})
