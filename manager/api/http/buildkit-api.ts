/**
 * BuildKitApi: the interface through which the HTTP API hands over the connections of the docker
 * plugin buildx. `node/builds/buildkit` implements it.
 */
import type { Duplex } from 'node:stream'

/** The header in which buildx sends the ID of a session. */
export const SESSION_HEADER = 'x-docker-expose-session-uuid'

export interface BuildKitApi {
  /**
   * Serves buildx's control connection, on which it requests builds. Resolves when the connection
   * closes.
   */
  serveControl(connection: Duplex): Promise<void>
  /**
   * Serves buildx's session connection, on which it provides its files, secrets and credentials.
   */
  serveSession(id: string, connection: Duplex): Promise<void>
  getSession(id: string, signal: AbortSignal): Promise<ClientSession>
}

/** The secrets and registry credentials that a buildx client provides for its builds. */
export interface ClientSession {
  findSecret(id: string, signal: AbortSignal): Promise<Uint8Array | undefined>
  /** Returns the credentials for an image, in the format of the HTTP header X-Registry-Auth. */
  findAuth(image: string, signal: AbortSignal): Promise<string>
}
