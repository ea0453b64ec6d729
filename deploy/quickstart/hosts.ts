/**
 * Creates simulated hosts. Each host is a network namespace. A bridge connects the hosts, and has
 * its own namespace, so that the real machine's firewall does not affect their traffic. The real
 * machine reaches the bridge through one routed link.
 *
 * Several groups of hosts can coexist, because each group has its own name prefix and subnet. The
 * functions here touch only the namespaces and links of the given group.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'

export type Net = {
  /**
   * The name prefix for all namespaces and network links. It can be at most nine characters,
   * because Linux limits the length of interface names.
   */
  readonly prefix: string
  /**
   * Selects the simulated hosts' /24 subnet, from 1 (198.18.1.0) to 511 (198.19.255.0). Subnet
   * `number - 1` connects the simulated hosts to the real machine.
   */
  readonly number: number
}

export function netnsOf(net: Net, host: string): string {
  return `${net.prefix}-${host}`
}

/** Returns the IP address of the given host. Hosts are numbered from 1. */
export function addressOf(net: Net, number: number): string {
  return `${subnetOf(net.number)}.${10 + number}`
}

/** Returns the real machine's address on its link to the hosts. */
export function uplinkAddressOf(net: Net): string {
  return `${subnetOf(net.number - 1)}.1`
}

/**
 * Creates the bridge, plus a namespace and network link for each host, unless they already exist.
 */
export function makeHosts(
  net: Net,
  hosts: readonly { readonly name: string; readonly address: string }[],
): void {
  const bridge = bridgeOf(net)
  if (!existsSync(`/run/netns/${bridge}`)) makeBridge(net)
  for (const { name, address } of hosts) {
    const netns = netnsOf(net, name)
    if (existsSync(`/run/netns/${netns}`)) continue
    ip(`netns add ${netns}`)
    ip(`-n ${netns} link set lo up`)
    ip(`-n ${netns} link add eth0 type veth peer name ${name} netns ${bridge}`)
    ip(`-n ${bridge} link set ${name} master br0 up`)
    ip(`-n ${netns} address add ${address}/24 dev eth0`)
    ip(`-n ${netns} link set eth0 up`)
    ip(`-n ${netns} route add default via ${subnetOf(net.number)}.1`)
  }
}

export function removeHosts(net: Net): void {
  const names = existsSync('/run/netns') ? readdirSync('/run/netns') : []
  for (const name of names) if (name.startsWith(`${net.prefix}-`)) tryIp(`netns delete ${name}`)
  tryIp(`link delete ${net.prefix}-up`)
}

export function setLink(net: Net, host: string, isUp: boolean): void {
  ip(`-n ${bridgeOf(net)} link set ${host} ${isUp ? 'up' : 'down'}`)
}

/** Takes the host's link down if it exists. It is gone after a reboot of the real machine. */
export function unplug(net: Net, host: string): void {
  tryIp(`-n ${bridgeOf(net)} link set ${host} down`)
}

function makeBridge(net: Net): void {
  const bridge = bridgeOf(net)
  const outside = `${net.prefix}-up`
  const link = subnetOf(net.number - 1)
  ip(`netns add ${bridge}`)
  ip(`-n ${bridge} link set lo up`)
  ip(`-n ${bridge} link add br0 type bridge`)
  ip(`-n ${bridge} address add ${subnetOf(net.number)}.1/24 dev br0`)
  ip(`-n ${bridge} link set br0 up`)
  ip(`link add ${outside} type veth peer name up0 netns ${bridge}`)
  ip(`-n ${bridge} address add ${link}.2/30 dev up0`)
  ip(`-n ${bridge} link set up0 up`)
  ip(`-n ${bridge} route add default via ${link}.1`)
  ip(`address add ${link}.1/30 dev ${outside}`)
  ip(`link set ${outside} up`)
  ip(`route replace ${subnetOf(net.number)}.0/24 via ${link}.2`)
  const enable = 'echo 1 > /proc/sys/net/ipv4/ip_forward'
  execFileSync('nsenter', [`--net=/run/netns/${bridge}`, 'sh', '-c', enable])
}

function bridgeOf(net: Net): string {
  return `${net.prefix}-net`
}

/**
 * Returns the first three octets of a subnet. The subnet is in the range that RFC 2544 reserves for
 * benchmarks, so it cannot conflict with a real network.
 */
function subnetOf(number: number): string {
  return `198.${18 + Math.floor(number / 256)}.${number % 256}`
}

function ip(command: string): void {
  execFileSync('ip', command.split(' '), { stdio: ['ignore', 'ignore', 'pipe'] })
}

function tryIp(command: string): void {
  try {
    ip(command)
  } catch {
    // The namespace or network link does not exist, so there is nothing to remove.
  }
}
