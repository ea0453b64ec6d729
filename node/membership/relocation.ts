/**
 * Detects changes to this node's address, for example after a new DHCP lease or a move to another
 * network. The daemon checks at startup and while it runs, and notifies the managers
 * (`role-changes.ts`). The first rule that applies determines the address:
 * 1. Use the daemon's `--advertise-addr` setting. Skip this rule if the user gave `init` or `join`
 *    a different address and has not changed the setting since.
 * 2. Keep the saved address if a network interface still has it.
 * 3. Use the new address of the interface that used to have the saved one.
 * 4. Keep the saved address. This covers a node behind NAT, whose address was never on an
 *    interface.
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
 * Checks whether `init` or `join` overrode the daemon's current `--advertise-addr` setting. Returns
 * the setting if so, and an empty string otherwise.
 */
function findOverridden(record: NodeRecord, setting: string, interfaces: Interfaces): string {
  if (record.overriddenSetting !== undefined)
    return record.overriddenSetting === setting ? setting : ''
  // Records in the format of tsswarm 0.1.0 lack `overriddenSetting`. Assume an override if the
  // saved address differs from the setting and is still on a network interface.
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
