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
