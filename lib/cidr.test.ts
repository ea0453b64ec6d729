/**
 * Tests parsing and comparing addresses and subnets, and that IPv6 addresses round-trip through
 * formatting.
 */
import { isIP } from 'node:net'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  addressAt,
  findAddress,
  findSubnet,
  formatAddress,
  formatSubnet,
  isInSubnet,
  isSameAddress,
  overlaps,
} from './cidr.ts'

test.each([
  ['10.0.0.1', { bits: 32, value: 0x0a000001n }],
  ['255.255.255.255', { bits: 32, value: 0xffffffffn }],
  ['::', { bits: 128, value: 0n }],
  ['::1', { bits: 128, value: 1n }],
  ['2001:db8::2', { bits: 128, value: 0x20010db8000000000000000000000002n }],
  ['1:2:3:4:5:6:7:8', { bits: 128, value: 0x00010002000300040005000600070008n }],
  ['::ffff:10.0.0.1', { bits: 32, value: 0x0a000001n }],
  ['64:ff9b::1.2.3.4', { bits: 128, value: 0x0064ff9b000000000000000001020304n }],
])('findAddress() reads %s', (text, expected) => {
  expect(findAddress(text)).toEqual(expected)
})

test.each([
  '',
  '10.0.0',
  '10.0.0.256',
  '10.0.0.01',
  '10.0.0.1.2',
  'fe80::1%eth0',
  '1::2::3',
  '1:2:3:4:5:6:7',
  '1:2:3:4:5:6:7:8:9',
  '1:2:3:4:5:6:7:8::',
  ':1:2:3:4:5:6:7:8',
  '1.2.3.4::',
  '12345::',
  'node',
])('findAddress() returns undefined for %j', (text) => {
  expect(findAddress(text)).toBeUndefined()
})

test('findAddress() agrees with Node.js about random texts', async () => {
  const text = fc.string({
    unit: fc.constantFrom('0', '1', 'f', '25', ':', '::', '.', '256'),
    maxLength: 12,
  })

  await fc.assert(
    fc.property(text, (value) => {
      expect(findAddress(value) !== undefined).toBe(isIP(value) !== 0)
    }),
    { numRuns: 2_000 },
  )
})

test.each([
  ['10.1.2.3', '10.1.0.0/16', true],
  ['10.2.2.3', '10.1.0.0/16', false],
  ['10.1.2.3', '10.1.2.99/24', true],
  ['10.1.2.3', '0.0.0.0/0', true],
  ['10.1.2.3', '::/0', false],
  ['2001:db8::5', '2001:db8::/32', true],
  ['2001:db9::5', '2001:db8::/32', false],
  ['10.1.2.3', '10.1.2.3/32', true],
])('isInSubnet() of %s and %s is %s', (addressText, subnetText, expected) => {
  const address = findAddress(addressText)
  const subnet = findSubnet(subnetText)

  expect(address && subnet && isInSubnet(address, subnet)).toBe(expected)
})

test.each(['10.0.0.0', '10.0.0.0/33', '10.0.0.0/08', '10.0.0.0/', 'x/8', '::/129', '1.1.1.1/8/8'])(
  'findSubnet() returns undefined for %j',
  (text) => {
    expect(findSubnet(text)).toBeUndefined()
  },
)

test('isSameAddress() ignores the notation of addresses', () => {
  const same = (left: string, right: string): boolean | undefined => {
    const [a, b] = [findAddress(left), findAddress(right)]
    return a && b && isSameAddress(a, b)
  }

  expect(same('2001:DB8::2', '2001:db8:0::2')).toBe(true)
  expect(same('::ffff:1.2.3.4', '1.2.3.4')).toBe(true)
  expect(same('::1', '0.0.0.1')).toBe(false)
})

test.each([
  ['0.0.0.0'],
  ['10.1.255.7'],
  ['::'],
  ['::1'],
  ['2001:db8::'],
  ['2001:db8::1:0:0:1'],
  ['2001:0:0:1::1'],
  ['2001:db8:0:1:1:1:1:1'],
  ['1:2:3:4:5:6:7:8'],
  ['10::100'],
])('formatAddress() writes %s as it is', (text) => {
  const address = findAddress(text)

  expect(address && formatAddress(address)).toBe(text)
})

test('findAddress() reads back the output of formatAddress()', async () => {
  const group = fc.oneof(fc.constant(0n), fc.bigInt({ min: 0n, max: 0xffffn }))

  await fc.assert(
    fc.property(fc.array(group, { minLength: 8, maxLength: 8 }), (groups) => {
      const value = groups.reduce((sum, each) => (sum << 16n) | each, 0n)
      fc.pre(value >> 32n !== 0xffffn)

      expect(findAddress(formatAddress({ bits: 128, value }))).toEqual({ bits: 128, value })
    }),
  )
})

test.each([
  ['10.0.0.0/8', '10.9.0.0/16', true],
  ['10.9.0.0/16', '10.0.0.0/8', true],
  ['10.0.0.0/24', '10.0.1.0/24', false],
  ['10.0.0.0/24', '::/0', false],
])('overlaps() of %s and %s is %s', (left, right, expected) => {
  const [one, other] = [findSubnet(left), findSubnet(right)]

  expect(one && other && overlaps(one, other)).toBe(expected)
})

test('an address in a subnet is formatted with the prefix length', () => {
  const subnet = findSubnet('fd00:1::/64')

  expect(subnet && formatAddress(addressAt(subnet, 258))).toBe('fd00:1::102')
  expect(subnet && formatSubnet(subnet)).toBe('fd00:1::/64')
})
