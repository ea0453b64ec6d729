/**
 * Checks the driver options of a bridge network (`docker network create --opt`). Only the MTU is
 * configurable. Each of the other supported options has a fixed value in tsswarm, and any other
 * value is refused.
 */

import { MTU_OPTION } from '../../lib/docker/network-options.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { NetworkSpec } from '../../proto/gen/specs.ts'

const BRIDGE = 'com.docker.network.bridge'
const MASQUERADE_OPTION = `${BRIDGE}.enable_ip_masquerade`
/** The ways to write a boolean that Docker accepts. */
const TRUE = ['true', 'True', 'TRUE', 't', 'T', '1']
const FALSE = ['false', 'False', 'FALSE', 'f', 'F', '0']

const ACCEPTED: ReadonlyMap<string, readonly string[]> = new Map([
  [`${BRIDGE}.enable_icc`, TRUE],
  [MASQUERADE_OPTION, TRUE],
  [`${BRIDGE}.host_binding_ipv4`, ['0.0.0.0']],
  [`${BRIDGE}.default_bridge`, FALSE],
  [`${BRIDGE}.inhibit_ipv4`, FALSE],
  [`${BRIDGE}.gateway_mode_ipv4`, ['nat']],
  ['com.docker.network.container_iface_prefix', ['eth']],
])

/** Throws SwarmError `unimplemented` if an option asks for a behaviour that tsswarm lacks. */
export function checkBridgeOptions({ options, internal }: NetworkSpec): void {
  for (const [name, value] of options) {
    if (name === MTU_OPTION) continue
    // No traffic leaves an internal network, so nothing is masqueraded there.
    if (name === MASQUERADE_OPTION && internal && FALSE.includes(value)) continue
    const accepted = ACCEPTED.get(name)
    if (accepted === undefined)
      throw new SwarmError('unimplemented', `Options.${name} is not supported yet`)
    if (!accepted.includes(value))
      throw new SwarmError(
        'unimplemented',
        `Options.${name}: "${value}" is not supported yet, use "${accepted[0]}"`,
      )
  }
}
