/**
 * Defines config-only networks, as in Docker. Such a network contains the settings that one node
 * needs for a LAN, such as the name of its interface. Tasks never connect to a config-only network
 * directly. Instead, a macvlan network of the cluster uses the settings in the config-only network
 * of each node (docs/networking.md). This file also parses the options of config-only networks.
 */
import { SwarmError } from '../lib/errors.ts'
import type { IpamConfig } from './gen/specs.ts'

export type WantedConfigNetwork = {
  readonly name: string
  readonly labels: ReadonlyMap<string, string>
  readonly options: ReadonlyMap<string, string>
  /** The addresses of the network. They must include an IPv4 subnet. */
  readonly ipam: IpamConfig
}

export type ConfigNetwork = WantedConfigNetwork & {
  readonly id: string
  readonly createdMs: number
}

/**
 * Decides which tasks on the same parent link can reach each other: all (bridge), none (private),
 * or all through an external switch (vepa). With passthru, only one task can use the parent link.
 */
export type MacvlanMode = 'bridge' | 'private' | 'vepa' | 'passthru'
const MODES: readonly MacvlanMode[] = ['bridge', 'private', 'vepa', 'passthru']

const PARENT = /^[A-Za-z0-9_.@-]{1,15}$/

export type MacvlanOptions = {
  /**
   * The node's network link that leads to the physical network. `eth0.100` is VLAN 100 of `eth0`,
   * and is created if it does not exist.
   */
  readonly parent: string
  readonly mode: MacvlanMode
}

/**
 * Parses the options of a network. Throws a SwarmError `invalid-argument` that names the wrong
 * option.
 */
export function parseMacvlanOptions(options: ReadonlyMap<string, string>): MacvlanOptions {
  for (const option of options.keys())
    if (option !== 'parent' && option !== 'macvlan_mode')
      throw refusal(`option "${option}" is not supported, only parent and macvlan_mode`)
  const parent = options.get('parent') ?? ''
  if (parent === '')
    throw refusal('option parent is missing: name the link of this node, such as -o parent=eth0')
  if (!PARENT.test(parent) || parent === 'lo')
    throw refusal(`option parent: "${parent}" is not a link on which a network can be`)
  const text = options.get('macvlan_mode') || 'bridge'
  const mode = MODES.find((each) => each === text)
  if (mode === undefined)
    throw refusal(`option macvlan_mode: "${text}" is none of ${MODES.join(', ')}`)
  return { parent, mode }
}

function refusal(message: string): SwarmError {
  return new SwarmError('invalid-argument', message)
}
