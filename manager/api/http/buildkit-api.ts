/**
 * BuildKitApi: the interface through which the HTTP API hands over the connections of the docker
 * plugin buildx. `node/builds/buildkit` implements it.
 */
import type { Duplex } from 'node:stream'

/** The header in which buildx sends the ID of a session. */
export const SESSION_HEADER = 'x-docker-expose-session-uuid'

export interface BuildKitApi {
  /** Serves a connection on which the client requests builds, until it closes. */
  serveControl(connection: Duplex): Promise<void>
  /** The same for a connection on which the client offers its files, secrets and credentials. */
  serveSession(id: string, connection: Duplex): Promise<void>
  getSession(id: string, signal: AbortSignal): Promise<ClientSession>
}

/** The data other than files that a client provides for its builds. */
export interface ClientSession {
  findSecret(id: string, signal: AbortSignal): Promise<Uint8Array | undefined>
  /** Returns the credentials for an image, in the format of the HTTP header X-Registry-Auth. */
  findAuth(image: string, signal: AbortSignal): Promise<string>
}
