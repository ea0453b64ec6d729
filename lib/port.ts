/** Describes port numbers and the protocols that a container's port can use. */

export const PORT_MAX = 65_535

export const PORT_PROTOCOLS = ['tcp', 'udp', 'sctp'] as const

/** Matches a port or a range of ports with an optional protocol, such as `8000-8010/udp`. */
export const PORT_RANGE: RegExp = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp|sctp))?$/
