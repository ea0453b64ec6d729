/** Names the socket on which a daemon serves the Docker Engine API by default. */

export const API_SOCKET = '/run/tsswarm/docker.sock'
