/** The paths where programs expect to find Docker's API socket. */
export const DOCKER_SOCKETS: readonly string[] = ['/var/run/docker.sock', '/run/docker.sock']
