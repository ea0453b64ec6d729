/** Names the driver options of networks and endpoints that several parts of tsswarm read. */

export const MTU_OPTION = 'com.docker.network.driver.mtu'
/** This option of an endpoint names the network interface in the container. */
export const INTERFACE_NAME_OPTION = 'com.docker.network.endpoint.ifname'
