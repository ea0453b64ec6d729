/** Finds the interfaces and neighbours with which this host can hold the floating address. */
import { findAddress } from '../../lib/cidr.ts'
import type { RouterSettings } from '../../proto/gen/routes.ts'
import type { FloatingPlace } from './floating.ts'

export type HostLinks = {
  /** The host's IPv4 addresses, each with its prefix length, as in 192.0.2.7/24. */
  readonly addresses: readonly { readonly device: string; readonly cidr: string }[]
  /** The interface of the default route, or an empty text. */
  readonly uplink: string
}

const DEVICE = /^[\w.-]{1,15}$/

/** Returns the reason if the host cannot hold the address, and undefined if it is not asked to. */
export function planFloating(
  { floating, httpPort, httpsPort, isLeaving }: RouterSettings,
  nodeId: string,
  links: HostLinks,
): FloatingPlace | string | undefined {
  const rank = floating?.routers.findIndex((each) => each.nodeId === nodeId) ?? -1
  if (floating === undefined || rank < 0) return undefined
  const { address, hook, password } = floating
  const addrs = floating.routers.map(({ addr }) => addr)
  const [ownAddr = '', peers] = [addrs[rank], addrs.toSpliced(rank, 1)]
  const isPlain = [address, ownAddr, ...peers].every((each) => findAddress(each)?.bits === 32)
  if (!isPlain || !/^[\w-]{1,8}$/.test(password)) return 'the floating address is not valid'
  const own = links.addresses.filter(
    ({ device, cidr }) => DEVICE.test(device) && cidr !== `${address}/32`,
  )
  const findDevice = (addr: string): string | undefined =>
    own.find(({ cidr }) => shareLink(cidr, addr))?.device
  const has = (addr: string): boolean => own.some(({ cidr }) => cidr.startsWith(`${addr}/`))
  if (has(address))
    return `the floating address is a fixed address of this host: remove ${address} from its network settings`
  if (own.some(({ cidr }) => isEndOf(cidr, address)))
    return `the floating address is the first or last of its subnet, which no host can use: choose another than ${address}`
  const uplink = DEVICE.test(links.uplink) ? links.uplink : undefined
  const device = findDevice(address) ?? (hook === '' ? undefined : uplink)
  const talkDevice = findDevice(ownAddr) ?? uplink
  if (device === undefined || talkDevice === undefined)
    return `the floating address is in no subnet of this host: name a program that moves it with 'tsswarm route update --floating-hook', or choose other routers with --node-label`
  return {
    address,
    device,
    talkDevice,
    ownAddr: has(ownAddr) ? ownAddr : '',
    peers,
    neighbours: peers.filter((peer) => findDevice(peer) !== undefined),
    ports: [httpPort, httpsPort],
    rank,
    password,
    hook,
    isLeaving,
  }
}

function shareLink(cidr: string, other: string): boolean {
  const [text = '', length] = cidr.split('/')
  const [own, address] = [findAddress(text), findAddress(other)]
  if (own === undefined || address === undefined) return false
  const hostBits = BigInt(32 - Number(length))
  return own.value >> hostBits === address.value >> hostBits
}

/** Returns whether the address is the subnet's network or broadcast address. */
function isEndOf(cidr: string, address: string): boolean {
  const size = 2n ** BigInt(32 - Number(cidr.split('/')[1]))
  const place = (findAddress(address)?.value ?? 1n) % size
  return size > 2n && shareLink(cidr, address) && (place === 0n || place === size - 1n)
}
