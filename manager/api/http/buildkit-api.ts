/**
 * BuildKitApi: the interface through which the HTTP API hands over the connections of the docker
 * plugin buildx. `node/builds/buildkit` implements it.
 */
import type { Duplex } from 'node:stream'

/** The header in which buildx sends the ID of a session. */
export const SESSION_HEADER = 'x-docker-expose-session-uuid'

/** Each method resolves when the connection has closed. */
export interface BuildKitApi {
  /** Serves a connection on which the client requests builds. */
  serveControl(connection: Duplex): Promise<void>
  /** Serves a connection on which the client offers its files, secrets and credentials. */
  serveSession(id: string, connection: Duplex): Promise<void>
}
