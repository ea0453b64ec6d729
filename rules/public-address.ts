/** Tells the addresses of the internet from those of private networks. */
import { findAddress, getSubnet, isInSubnet } from '../lib/cidr.ts'

export const PRIVATE_SUBNETS: readonly string[] = [
  ...[
    '0.0.0.0/8',
    '10.0.0.0/8',
    '127.0.0.0/8',
    '169.254.0.0/16',
    '172.16.0.0/12',
    '192.168.0.0/16',
  ],
  // Providers and meshes such as Tailscale use the first one, and benchmarks the second.
  ...['100.64.0.0/10', '198.18.0.0/15'],
  ...['::/127', 'fc00::/7', 'fe80::/10'],
]
const PRIVATE = PRIVATE_SUBNETS.map(getSubnet)

export function isPublicAddress(text: string): boolean {
  const address = findAddress(text)
  return address !== undefined && !PRIVATE.some((subnet) => isInSubnet(address, subnet))
}
