/**
 * Detects changes to this node's address, such as after a new DHCP lease, a move to another network
 * or a change in the settings. The daemon checks at startup and while it runs, and notifies the
 * managers (`role-changes.ts`). `--advertise-addr` takes precedence, unless `init` or `join`
 * overrode it. Without that setting, the node uses the current address of the interface that had
 * its old address. If no interface ever had the old address, the node is behind NAT and keeps it.
 */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { formatAddress, parseAddress } from '../address.ts'
import type { NodeRecord } from '../identity/identity.ts'
import { resolveAdvertise } from './advertise.ts'

type Interfaces = ReturnType<typeof networkInterfaces>

/**
 * Returns the updates to the node's saved record after an address change, or undefined if none are
 * needed. `setting` is the value of `--advertise-addr`, or an empty string.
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

/**
 * Returns the daemon's `--advertise-addr` setting if the node's saved address overrides it.
 * Otherwise returns an empty string.
 */
function findOverridden(record: NodeRecord, setting: string, interfaces: Interfaces): string {
  if (record.overriddenSetting !== undefined)
    return record.overriddenSetting === setting ? setting : ''
  // Records from tsswarm 0.1.0 do not say whether `--advertise-addr` was overridden. After an
  // upgrade, the saved address wins if an interface still has it.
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
  // Rewrites a listen address that uses the node's old IP address to use the new one.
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
      // `--advertise-addr` names a network interface that currently has no address, so the node
      // keeps its old address.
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
