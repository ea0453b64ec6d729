/**
 * Tests which addresses a published port is open on, and which firewall rules forward or reject its
 * connections.
 */
import { expect, test } from 'vitest'
import { publishedPort } from '../../test/build.ts'
import {
  findListenAddresses,
  formatDnatRules,
  formatPublishedMap,
  formatRejectRules,
  type PublishedPort,
} from './published.ts'

const links = new Map([
  ['lo', ['127.0.0.1', '::1', '172.28.0.1']],
  ['eth1', ['192.0.2.7', '2001:db8::7', '192.0.2.8']],
])

test.each<[string, Partial<PublishedPort>, readonly string[] | undefined]>([
  ['everywhere', {}, undefined],
  ['an address', { hostAddress: '192.0.2.7' }, ['192.0.2.7']],
  ['an address in other words', { hostAddress: '2001:DB8:0::7' }, ['2001:db8::7']],
  ['an address of another host', { hostAddress: '192.0.2.9' }, []],
  ['an interface', { hostInterface: 'eth1' }, ['192.0.2.7', '192.0.2.8', '2001:db8::7']],
  ['an interface of other hosts', { hostInterface: 'eth2' }, []],
  ['lo without the gateway', { hostInterface: 'lo' }, ['127.0.0.1', '::1']],
  ['sctp', { hostInterface: 'eth1', protocol: 'sctp' }, ['192.0.2.7', '192.0.2.8']],
  ['sctp on lo', { hostInterface: 'lo', protocol: 'sctp' }, []],
  ['known callers', { hostInterface: 'eth1', preserveSource: true }, ['192.0.2.7', '192.0.2.8']],
])('findListenAddresses(): %s', (_name, part, expected) => {
  expect(findListenAddresses(publishedPort(part), links, '172.28.0.1')).toEqual(expected)
})

test.each<[string, Partial<PublishedPort>, readonly string[]]>([
  ['one backend', {}, []],
  ['nobody', { backends: [] }, []],
  [
    'two backends',
    { backends: ['172.28.0.2', '172.28.0.3'] },
    [
      'tcp dport 8080 dnat ip addr . port to numgen random mod 2 map { 0 : 172.28.0.2 . 80, 1 : 172.28.0.3 . 80 }',
    ],
  ],
  [
    'certain addresses',
    { openOn: ['127.0.0.1', '192.0.2.7', '192.0.2.8', '2001:db8::7'], protocol: 'sctp' },
    [
      'ip daddr { 192.0.2.7, 192.0.2.8 } sctp dport 8080 dnat ip addr . port to numgen random mod 1 map { 0 : 172.28.0.2 . 80 }',
    ],
  ],
  ['addresses that are passed on', { openOn: ['::1', '127.0.0.1'] }, []],
])('a port gets its own DNAT rule or an entry in the map: %s', (_name, part, expected) => {
  const port = publishedPort(part)

  expect(formatDnatRules([port])).toEqual(expected)
  expect(formatPublishedMap([port])).toBe(
    part.backends === undefined && part.openOn === undefined
      ? '    elements = {\n      tcp . 8080 : 172.28.0.2 . 80\n    }\n'
      : '',
  )
})

test.each<[Partial<PublishedPort>, readonly string[]]>([
  [{}, []],
  [{ preserveSource: true }, ['iifname != "lo" tcp dport 8080 ct state new jump refuse']],
  [{ preserveSource: true, backends: [] }, ['tcp dport 8080 ct state new jump refuse']],
  [
    { preserveSource: true, openOn: ['192.0.2.7'], backends: [] },
    ['ip daddr { 192.0.2.7 } tcp dport 8080 ct state new jump refuse'],
  ],
  [{ preserveSource: true, openOn: [] }, []],
])('only clients whose address would be lost are refused: %j', (part, expected) => {
  expect(formatRejectRules([publishedPort(part)])).toEqual(expected)
})
