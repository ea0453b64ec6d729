/**
 * BuildKitApi is the interface that the HTTP API uses to hand off connections from Docker's buildx
 * plugin. `engine/builds/buildkit` implements it.
 */
import type { Duplex } from 'node:stream'

/** The HTTP header that carries the buildx session ID. */
export const SESSION_HEADER = 'x-docker-expose-session-uuid'

export interface BuildKitApi {
  /**
   * Serves the control connection, which buildx uses to request builds. Resolves when the
   * connection closes.
   */
  serveControl(connection: Duplex): Promise<void>
  /** Serves the session connection, which buildx uses to provide files, secrets and credentials. */
  serveSession(id: string, connection: Duplex): Promise<void>
  getSession(id: string, signal: AbortSignal): Promise<ClientSession>
}

/** The secrets and registry credentials that a buildx client provides for its builds. */
export interface ClientSession {
  findSecret(id: string, signal: AbortSignal): Promise<Uint8Array | undefined>
  /** Returns the credentials for an image, in the format of the HTTP header X-Registry-Auth. */
  findAuth(image: string, signal: AbortSignal): Promise<string>
}
