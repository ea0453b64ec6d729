/** Describes the overhead of VXLAN, which carries the packets of overlay networks. */

/**
 * The size of the VXLAN headers in bytes. The key is the length of the nodes' IP addresses in bits:
 * 32 for IPv4 and 128 for IPv6.
 */
export const VXLAN_BYTES = { 32: 50, 128: 70 } as const

/** Linux turns IPv6 off on an interface with a smaller MTU. */
export const IPV6_MTU_MIN = 1_280
