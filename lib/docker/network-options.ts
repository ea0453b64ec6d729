/** Names the options of networks, endpoints and extra hosts that several parts of tsswarm read. */

export const MTU_OPTION = 'com.docker.network.driver.mtu'
/** This option of an endpoint names the network interface in the container. */
export const INTERFACE_NAME_OPTION = 'com.docker.network.endpoint.ifname'

/** In place of an extra host's address, this word means the node that runs the container. */
export const HOST_GATEWAY = 'host-gateway'

/** Returns whether a line of `ContainerSpec.Hosts` has that word as its address. */
export function isGatewayLine(line: string): boolean {
  return line.split(/[ \t]/, 1)[0] === HOST_GATEWAY
}

/** A service on this network gets only a loopback interface. No stored network has the name. */
export const NO_NETWORK = 'none'

/** Returns the network of a service that uses the network namespace of this one. */
export function toLenderTarget(service: string): string {
  return `service:${service}`
}

export function findLenderName(target: string): string | undefined {
  return /^service:(.+)$/.exec(target)?.[1]
}

/** Returns whether a task on this network gets no interface, and no address, of its own. */
export function isLinkless(target: string): boolean {
  return target === NO_NETWORK || findLenderName(target) !== undefined
}
