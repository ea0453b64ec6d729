/**
 * Detects changes to this node's address, for example after a new DHCP lease. The daemon checks at
 * startup and while it runs, and notifies the managers (`role-changes.ts`). The node saves its
 * address on disk. In order of preference, the node uses:
 * 1. The daemon's `--advertise-addr` flag.
 * 2. The saved address, if a network interface still has it.
 * 3. The new address of the interface that used to have the saved address.
 * 4. The saved address, even though no interface has it. This covers a node behind NAT.
 *
 * If the user passed an address to `init` or `join`, `--advertise-addr` is ignored until its value
 * changes.
 */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { NodeRecord } from '../identity/identity.ts'
import { formatAddress, parseAddress } from '../io/address.ts'
import { resolveAdvertise } from './advertise.ts'

type Interfaces = ReturnType<typeof networkInterfaces>

/**
 * Checks whether the node's address has changed. Returns the fields to update in the node's saved
 * record, or undefined if there are none. `setting` is the value of `--advertise-addr`, or an empty
 * string if it is not set.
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
 * An address passed to `init` or `join` overrides `--advertise-addr` until the user changes that
 * flag. Returns `setting`, the flag's current value, if the flag is still overridden. Otherwise
 * returns an empty string.
 */
function findOverridden(record: NodeRecord, setting: string, interfaces: Interfaces): string {
  if (record.overriddenSetting !== undefined)
    return record.overriddenSetting === setting ? setting : ''
  // tsswarm 0.1.0 did not record overrides of `--advertise-addr`. Assume an override if the saved
  // address differs from the flag and still exists on this host.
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

/** Returns the name of the interface that has this IP address. */
export function linkOf(host: string, interfaces: Interfaces): string | undefined {
  for (const [name, addresses] of Object.entries(interfaces))
    if (addresses?.some(({ address }) => address === host) === true) return name
  return undefined
}
