/** Tests how user-supplied addresses are parsed, and which address a node advertises. */
import type { networkInterfaces } from 'node:os'
import { describe, expect, test } from 'vitest'
import { resolveAdvertise, resolveDataPath } from '../membership/advertise.ts'
import { formatAddress, isUnspecified, parseAddress, parseManagerAddress } from './address.ts'

describe('parseAddress()', () => {
  test.each([
    ['10.0.0.1:2377', '10.0.0.1', 2377],
    ['10.0.0.1', '10.0.0.1', 1],
    ['eth0:4000', 'eth0', 4000],
    ['eth0', 'eth0', 1],
    ['manager.example.com:2377', 'manager.example.com', 2377],
    [':2377', '0.0.0.0', 2377],
    ['[fd00::1]:2377', 'fd00::1', 2377],
    ['[fd00::1]', 'fd00::1', 1],
    ['fd00::1', 'fd00::1', 1],
    ['::', '::', 1],
    ['[::]:0', '::', 0],
    ['::ffff:10.0.0.1', '::ffff:10.0.0.1', 1],
    ['10.0.0.1:65535', '10.0.0.1', 65_535],
  ])('reads %s', (text, host, port) => {
    expect(parseAddress(text, 1)).toEqual({ host, port })
  })

  test.each(['10.0.0.1:65536', '10.0.0.1:x', '10.0.0.1:', 'a:b:c', '[fd00::1', '[]:1', 'a b:1x'])(
    'refuses %s and quotes the input',
    (text) => {
      expect(() => parseAddress(text, 1)).toThrow(
        `"${text}" is not a valid address: write HOST:PORT`,
      )
    },
  )

  test('refuses a text without a port if there is no default', () => {
    expect(() => parseAddress('10.0.0.1')).toThrow(/write HOST:PORT/)
  })
})

test.each([
  ['10.0.0.1', '10.0.0.1:2377'],
  ['10.0.0.1:4000', '10.0.0.1:4000'],
  [' 10.0.0.1 \n', '10.0.0.1:2377'],
  ['manager.example.com', 'manager.example.com:2377'],
  ['fd00::1', '[fd00::1]:2377'],
  ['[fd00::1]', '[fd00::1]:2377'],
  ['[fd00::1]:4000', '[fd00::1]:4000'],
  ['tcp://10.0.0.1:4000', '10.0.0.1:4000'],
  ['https://manager.example.com/', 'manager.example.com:2377'],
])('the manager address %j is parsed as %s', (text, address) => {
  expect(parseManagerAddress(text)).toBe(address)
})

test.each(['', ' ', ':2377', '0.0.0.0', '::', '10.0.0.1:0', '10.0.0.1:', 'a b', 'http://m1/swarm'])(
  '%j is not a valid manager address',
  (text) => {
    expect(() => parseManagerAddress(text)).toThrow(`"${text}" is not a valid manager address`)
  },
)

test.each(['10.0.0.1:2377', '[fd00::1]:2377', 'a.example.com:1'])(
  '%s survives parsing and formatting',
  (text) => {
    expect(formatAddress(parseAddress(text))).toBe(text)
  },
)

test.each([
  ['', true],
  ['0.0.0.0', true],
  ['::', true],
  ['127.0.0.1', false],
  ['::1', false],
])('host %j means every address: %s', (host, is) => {
  expect(isUnspecified(host)).toBe(is)
})

describe('the advertised address', () => {
  const anywhere = { host: '0.0.0.0', port: 2377 }

  /** Returns the network interfaces of a fake machine that has these addresses. */
  function machine(
    addresses: Readonly<Record<string, readonly string[]>>,
  ): ReturnType<typeof networkInterfaces> {
    const made = Object.entries(addresses).map(([name, list]) => [
      name,
      list.map((address) => ({
        address,
        internal: name === 'lo',
        mac: '02:00:00:00:00:00',
        cidr: `${address}/24`,
        ...(address.includes(':')
          ? { family: 'IPv6' as const, netmask: 'ffff::', scopeid: 0 }
          : { family: 'IPv4' as const, netmask: '255.255.255.0' }),
      })),
    ])
    return Object.fromEntries(made)
  }

  test('the data path may be an address, an interface or unset', () => {
    const found = machine({ eth1: ['192.0.2.7'] })

    expect(['', 'fd00::9', 'eth1'].map((text) => resolveDataPath(text, found))).toEqual([
      ...['', 'fd00::9', '192.0.2.7'],
    ])
    expect(() => resolveDataPath('eth2', found)).toThrow('"eth2" is neither')
  })

  test.each([
    // Columns: the `--advertise-addr` flag, the listen address, and the expected advertised
    // address.
    ['10.1.1.1', anywhere, '10.1.1.1:2377'],
    ['10.1.1.1:4000', anywhere, '10.1.1.1:4000'],
    ['fd00::9', anywhere, '[fd00::9]:2377'],
    ['[fd00::9]:4000', anywhere, '[fd00::9]:4000'],
    ['eth0', anywhere, '192.168.0.7:2377'],
    ['eth0:4000', anywhere, '192.168.0.7:4000'],
    ['eth1', anywhere, '[fd00::7]:2377'],
    ['', { host: '10.2.2.2', port: 5000 }, '10.2.2.2:5000'],
    ['', { host: '::1', port: 5000 }, '[::1]:5000'],
  ])('of %j with listener %j is %s', (text, listen, advertised) => {
    const interfaces = machine({
      lo: ['127.0.0.1'],
      eth0: ['192.168.0.7'],
      eth1: ['fe80::1', 'fd00::7'],
    })

    expect(resolveAdvertise(text, listen, interfaces)).toBe(advertised)
  })

  test('is the machine’s only address by default', () => {
    const interfaces = machine({
      lo: ['127.0.0.1'],
      eth0: ['192.168.0.7', 'fd00::7'],
      docker0: ['172.17.0.1'],
      'ts0hg5850-1': ['172.28.0.1'],
    })

    expect(resolveAdvertise('', anywhere, interfaces)).toBe('192.168.0.7:2377')
    expect(resolveAdvertise('', { host: '::', port: 1 }, interfaces)).toBe('192.168.0.7:1')
  })

  test('must be given if there are several or none', () => {
    const several = machine({ eth0: ['192.168.0.7'], eth1: ['10.0.0.7'] })
    const none = machine({ lo: ['127.0.0.1'] })

    expect(() => resolveAdvertise('', anywhere, several)).toThrow(
      /192\.168\.0\.7 on eth0 and 10\.0\.0\.7 on eth1.*--advertise-addr/,
    )
    expect(() => resolveAdvertise('', anywhere, none)).toThrow(/has none: specify one/)
  })

  test.each([
    ['0.0.0.0', /non-zero IP address/],
    ['[::]:2377', /non-zero IP address/],
    ['eth9', /"eth9" is neither an IP address nor an interface/],
    ['10.0.0.1:99999', /is not a valid address/],
  ])('%s is refused', (text, message) => {
    const interfaces = machine({ eth0: ['192.168.0.7'] })

    expect(() => resolveAdvertise(text, anywhere, interfaces)).toThrow(message)
  })
})
