/**
 * Detects that this node has a new address. Reasons are a new DHCP lease, a moved machine, a site
 * with new addresses, or changed settings. The daemon checks this at its start and while it runs,
 * and then informs the managers (`role-changes.ts`). The setting `--advertise-addr` has priority,
 * unless `init` or `join` has overridden it. Without the setting, the node uses the new address of
 * the network interface that had its old address. If the old address never belonged to an
 * interface, the node is behind NAT and keeps that address.
 */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { formatAddress, parseAddress } from '../address.ts'
import type { NodeRecord } from '../identity/identity.ts'
import { resolveAdvertise } from './advertise.ts'

type Interfaces = ReturnType<typeof networkInterfaces>

/**
 * Returns the fields of the node's saved data that must change because of a new address. Returns
 * undefined if no field must change. `setting` is the value of `--advertise-addr`, or an empty
 * string.
 */
export function findRelocation(
  record: NodeRecord,
  setting: string,
  interfaces: Interfaces = networkInterfaces(),
): Partial<NodeRecord> | undefined {
  const overriddenSetting = findOverridden(record, setting, interfaces)
  const move = findMove(record, setting === overriddenSetting ? '' : setting, interfaces)
  return overriddenSetting === record.overriddenSetting ? move : { ...move, overriddenSetting }
}

/** Returns the setting if the node's recorded address has priority, or else an empty string. */
function findOverridden(record: NodeRecord, setting: string, interfaces: Interfaces): string {
  if (record.overriddenSetting !== undefined)
    return record.overriddenSetting === setting ? setting : ''
  // Version 0.1.0 did not record an override. An upgrade keeps an address that the node still has.
  const isPresent = linkOf(parseAddress(record.advertiseAddr, 0).host, interfaces) !== undefined
  const isOther = findAdvertised(record, setting, interfaces) !== record.advertiseAddr
  return isPresent && isOther ? setting : ''
}

function findMove(
  record: NodeRecord,
  setting: string,
  interfaces: Interfaces,
): Partial<NodeRecord> | undefined {
  const before = parseAddress(record.advertiseAddr, 0)
  const advertiseAddr = findAdvertised(record, setting, interfaces)
  const { host } = parseAddress(advertiseAddr, 0)
  const advertiseLink = linkOf(host, interfaces) ?? record.advertiseLink
  if (advertiseAddr === record.advertiseAddr)
    return advertiseLink === record.advertiseLink ? undefined : { advertiseLink }
  // The addresses on which the node listens are changed too if they contain the old address.
  const move = (text: string): string => {
    if (text === '') return text
    const address = parseAddress(text, 0)
    return address.host === before.host ? formatAddress({ host, port: address.port }) : text
  }
  return {
    advertiseAddr,
    advertiseLink,
    listenAddr: move(record.listenAddr),
    raftListenAddr: move(record.raftListenAddr),
    dataPathAddr: record.dataPathAddr === before.host ? host : record.dataPathAddr,
  }
}

function findAdvertised(record: NodeRecord, setting: string, interfaces: Interfaces): string {
  const { host, port } = parseAddress(record.advertiseAddr, 0)
  if (setting !== '') {
    try {
      return resolveAdvertise(setting, parseAddress(record.listenAddr, port), interfaces)
    } catch {
      // The network interface that the setting names has no address at the moment, so the old
      // address is kept.
      return record.advertiseAddr
    }
  }
  if (linkOf(host, interfaces) !== undefined) return record.advertiseAddr
  const next = (interfaces[record.advertiseLink] ?? []).find(
    ({ address, internal }) =>
      !internal && isIP(address) === isIP(host) && !address.startsWith('fe80'),
  )
  return next === undefined ? record.advertiseAddr : formatAddress({ host: next.address, port })
}

/** Returns the name of the network interface that has this address. */
function linkOf(host: string, interfaces: Interfaces): string | undefined {
  for (const [name, addresses] of Object.entries(interfaces))
    if (addresses?.some(({ address }) => address === host) === true) return name
  return undefined
}
