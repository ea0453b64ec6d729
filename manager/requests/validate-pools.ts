/**
 * Validates a new swarm's address pools and its UDP port for overlay traffic. Neither can be
 * changed later.
 */
import { findSubnet, overlaps } from '../../lib/cidr.ts'
import { refusal } from '../../lib/errors.ts'
import type { Cluster } from '../../proto/gen/objects.ts'
import { DEFAULT_SUBNET_SIZE } from '../model/networks.ts'

const SUBNET_SIZE_MAX = 29
const PORT_MIN = 1_024
const PORT_MAX = 49_151

export function checkPools({
  addressPools,
  subnetSize,
  dataPathPort,
}: Pick<Cluster, 'addressPools' | 'subnetSize' | 'dataPathPort'>): void {
  const size = subnetSize || DEFAULT_SUBNET_SIZE
  if (size > SUBNET_SIZE_MAX) throw refusal(`SubnetSize: ${size} is more than ${SUBNET_SIZE_MAX}`)
  if (dataPathPort !== 0 && (dataPathPort < PORT_MIN || dataPathPort > PORT_MAX))
    throw refusal(`DataPathPort: ${dataPathPort} is not from ${PORT_MIN} to ${PORT_MAX}`)
  const pools = addressPools.map((text) => {
    const pool = findSubnet(text)
    if (pool === undefined || pool.address.bits !== 32)
      throw refusal(`DefaultAddrPool: "${text}" is not an IPv4 subnet such as 10.0.0.0/8`)
    if (pool.prefixLength > size)
      throw refusal(`DefaultAddrPool: ${text} is smaller than one subnet (SubnetSize ${size})`)
    return { text, pool }
  })
  for (const [at, { text, pool }] of pools.entries()) {
    const other = pools.slice(0, at).find((each) => overlaps(each.pool, pool))
    if (other !== undefined) throw refusal(`DefaultAddrPool: ${text} overlaps with ${other.text}`)
  }
}
