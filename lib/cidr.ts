/**
 * Parses and formats IPv4 and IPv6 addresses and subnets, and compares them as numbers. IPv6
 * addresses follow RFC 4291 section 2.2. IPv4 addresses consist of four decimal numbers without
 * leading zeros. An IPv4-mapped address (::ffff:a.b.c.d) counts as IPv4, as in Go's net package and
 * therefore in Docker. Zones (%eth0) are refused.
 */
import { defined } from './assert.ts'

export type Address = {
  readonly bits: 32 | 128
  readonly value: bigint
}

export type Subnet = {
  /** The subnet's first address, with all host bits zero. */
  readonly address: Address
  readonly prefixLength: number
}

const MAPPED_PREFIX = 0xffffn

/** Parses an IPv4 or IPv6 address. Returns undefined if the string is not an address. */
export function findAddress(text: string): Address | undefined {
  if (!text.includes(':')) {
    const value = findV4Value(text)
    return value === undefined ? undefined : { bits: 32, value }
  }
  const value = findV6Value(text)
  if (value === undefined) return undefined
  if (value >> 32n === MAPPED_PREFIX) return { bits: 32, value: value & 0xffffffffn }
  return { bits: 128, value }
}

/**
 * Parses a subnet in the form `address/length`. Returns undefined if the string is not a subnet.
 */
export function findSubnet(text: string): Subnet | undefined {
  const [addressText, lengthText, ...more] = text.split('/')
  if (addressText === undefined || lengthText === undefined || more.length > 0) return undefined
  if (!/^(?:0|[1-9][0-9]{0,2})$/.test(lengthText)) return undefined
  const address = findAddress(addressText)
  const prefixLength = Number(lengthText)
  if (address === undefined || prefixLength > address.bits) return undefined
  const shift = BigInt(address.bits - prefixLength)
  const value = (address.value >> shift) << shift
  return { address: { bits: address.bits, value }, prefixLength }
}

/** Parses a subnet that is known to be valid. */
export function getSubnet(text: string): Subnet {
  return defined(findSubnet(text), `"${text}" is a subnet`)
}

/** Returns the address part of `address/length`. A plain address is returned unchanged. */
export function withoutPrefixLength(address: string): string {
  return address.split('/')[0] ?? ''
}

/**
 * Whether the subnet contains the address. An IPv4 subnet contains no IPv6 address, and vice versa.
 */
export function isInSubnet(address: Address, subnet: Subnet): boolean {
  if (address.bits !== subnet.address.bits) return false
  const shift = BigInt(address.bits - subnet.prefixLength)
  return address.value >> shift === subnet.address.value >> shift
}

/**
 * Whether the address is a unicast address, which excludes 0.0.0.0, ::, multicast and broadcast
 * addresses (RFC 1112, RFC 4291).
 */
function isUnicast({ bits, value }: Address): boolean {
  if (value === 0n) return false
  return bits === 32 ? value >> 28n < 0xen : value >> 120n !== 0xffn
}

/**
 * Returns the canonical form of an IP address, or undefined if the text is not a unicast address.
 */
export function findHostAddress(text: string): string | undefined {
  const address = findAddress(text)
  return address !== undefined && isUnicast(address) ? formatAddress(address) : undefined
}

/** Whether the two addresses are equal, regardless of how they were written. */
export function isSameAddress(left: Address, right: Address): boolean {
  return left.bits === right.bits && left.value === right.value
}

/**
 * Whether the subnets have at least one address in common. An IPv4 subnet and an IPv6 subnet never
 * do.
 */
export function overlaps(left: Subnet, right: Subnet): boolean {
  const [wide, narrow] = left.prefixLength <= right.prefixLength ? [left, right] : [right, left]
  return isInSubnet(narrow.address, wide)
}

/** Returns the address at the given zero-based offset in the subnet. */
export function addressAt({ address }: Subnet, index: number): Address {
  return { bits: address.bits, value: address.value + BigInt(index) }
}

/** Formats an address. IPv6 addresses use the canonical form from RFC 5952. */
export function formatAddress({ bits, value }: Address): string {
  if (bits === 32) return [24n, 16n, 8n, 0n].map((shift) => (value >> shift) & 0xffn).join('.')
  const groups = Array.from({ length: 8 }, (_, at) => (value >> BigInt(112 - 16 * at)) & 0xffffn)
  const text = groups.map((group) => group.toString(16)).join(':')
  // "::" replaces the longest run of zeros, or the first one if several are equally long. A single
  // zero is not replaced.
  const runs = [...text.matchAll(/(?<![^:])0(?::0)+(?![^:])/g)]
  const longest = runs.reduce((best, [run]) => (run.length > best.length ? run : best), '')
  if (longest === '') return text
  const at = text.search(new RegExp(`(?<![^:])${longest}(?![^:])`))
  const before = text.slice(0, at).replace(/:$/, '')
  return `${before}::${text.slice(at + longest.length).replace(/^:/, '')}`
}

export function formatSubnet({ address, prefixLength }: Subnet): string {
  return `${formatAddress(address)}/${prefixLength}`
}

function findV4Value(text: string): bigint | undefined {
  const parts = text.split('.')
  if (parts.length !== 4) return undefined
  let value = 0n
  for (const part of parts) {
    if (!/^(?:0|[1-9][0-9]{0,2})$/.test(part) || Number(part) > 255) return undefined
    value = (value << 8n) | BigInt(part)
  }
  return value
}

function findV6Value(text: string): bigint | undefined {
  const halves = text.split('::')
  if (halves.length > 2) return undefined
  const head = findGroups(halves[0] ?? '', halves.length === 1)
  const tail = halves.length === 2 ? findGroups(halves[1] ?? '', true) : []
  if (head === undefined || tail === undefined) return undefined
  const missing = 8 - head.length - tail.length
  // "::" must stand for at least one group of zeros. An address without "::" must have all eight
  // groups.
  if (halves.length === 2 ? missing < 1 : missing !== 0) return undefined
  const groups = [...head, ...new Array<bigint>(missing).fill(0n), ...tail]
  return groups.reduce((value, group) => (value << 16n) | group, 0n)
}

/**
 * Parses the 16-bit groups on one side of "::" in an IPv6 address. `isEnd` says that `text` is the
 * last part of the address. Only that part may end with an IPv4 address.
 */
function findGroups(text: string, isEnd: boolean): readonly bigint[] | undefined {
  if (text === '') return []
  const groups: bigint[] = []
  const parts = text.split(':')
  for (const [at, part] of parts.entries()) {
    if (/^[0-9a-fA-F]{1,4}$/.test(part)) {
      groups.push(BigInt(`0x${part}`))
      continue
    }
    const v4 = isEnd && at === parts.length - 1 ? findV4Value(part) : undefined
    if (v4 === undefined) return undefined
    groups.push(v4 >> 16n, v4 & 0xffffn)
  }
  return groups
}
