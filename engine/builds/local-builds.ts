/**
 * LocalBuilds is the interface between the HTTP API and this node's image builder (`docker build`).
 * `engine/builds` implements it.
 */

import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import type { PullEvent } from '../runtime/node-image.ts'
import type { BuildKitApi } from './buildkit-api.ts'

export interface LocalBuilds {
  /**
   * Builds an image and returns its ID. The build calls `report` with each piece of output, and
   * pauses until that call resolves. An error before the first output means that the build request
   * is invalid.
   */
  build(
    request: BuildRequest,
    report: (event: BuildEvent) => Promise<void>,
    signal: AbortSignal,
  ): Promise<string>
  /**
   * Opens the BuildKit API for clients such as buildx. The method is missing if the node's runtime
   * cannot build images. Later calls return the same API, with the first call's arguments.
   */
  openBuildKit?(onBuilt: OnBuilt, chooseAuth: ChooseAuth): Promise<BuildKitApi>
}

/** Is called with the ID and the names of the image when a build has succeeded. */
export type OnBuilt = (id: string, names: readonly string[]) => void
/** Returns the credentials with which a build pulls an image. `given` are those of the client. */
export type ChooseAuth = (image: string, given: string) => Promise<string>

/** A function that copies selected files from a folder on the client's machine to this node. */
export type ClientFolder = (wanted: WantedFiles) => Promise<FileCapabilities>

/** The capabilities that the caller must give to the new files, by relative path. */
export type FileCapabilities = ReadonlyMap<string, Uint8Array>

export type WantedFiles = {
  /** The destination folder on this node. Files already in it are not copied again. */
  readonly root: string
  /** The files to copy, as relative paths or patterns. An empty path means the whole folder. */
  readonly paths: readonly string[]
  /** The patterns of a `.dockerignore` file. */
  readonly excludes: readonly string[]
}

export type NamedContext =
  | { readonly kind: 'image'; readonly reference: string }
  | { readonly kind: 'folder'; readonly folder: ClientFolder }

/** The additional inputs of a build that follows BuildKit's rules. */
export type BuildKitInputs = {
  /**
   * The client folder that supplies the Dockerfile. If undefined, the build context supplies it.
   */
  readonly dockerfileFolder: ClientFolder | undefined
  /** The contexts given with `--build-context`, keyed by name. */
  readonly contexts: ReadonlyMap<string, NamedContext>
  /** Whether the client has `--ssh`. The node cannot tell if the user has given that flag. */
  readonly mayOfferSsh: boolean
  readonly findSecret: (id: string) => Promise<Uint8Array | undefined>
}

/** Keeps the build of a caller who may only deploy away from the host and from other stacks. */
export type Confinement = {
  readonly stack: string
  /** The builds of one caller run one at a time. */
  readonly caller: string
  /** Returns whether the builds of a stack count against this caller's bounds. */
  readonly hasStack: (stack: string) => boolean
  readonly hasHostNetwork: boolean
}

export type BuildRequest = {
  /**
   * The build context: an archive, a folder on the client's machine, or a URL. A URL can point to
   * an archive or to a Dockerfile. Undefined for an empty context.
   */
  readonly context: AsyncIterable<Uint8Array> | URL | ClientFolder | undefined
  /** The path of the Dockerfile within the build context. */
  readonly dockerfile: string
  readonly names: readonly string[]
  readonly args: ReadonlyMap<string, string>
  readonly labels: ReadonlyMap<string, string>
  /** The stage of the Dockerfile to build. If empty, the last stage is built. */
  readonly target: string
  /** The platform of the image, such as `linux/amd64`. Empty for the platform of this node. */
  readonly platform: string
  readonly usesCache: boolean
  /** If not empty, only these images are used as cache sources. */
  readonly cacheSources: readonly string[]
  /** Whether base images are pulled even if the node already has them. */
  readonly pulls: boolean
  /**
   * When to remove the containers of RUN instructions: always, only after a successful build, or
   * never.
   */
  readonly removal: 'always' | 'after-success' | 'never'
  /** The settings for the containers of RUN instructions, as in Docker's `HostConfig`. */
  readonly hostConfig: JsonObject
  /** Returns the credentials for an image, in the format of the HTTP header X-Registry-Auth. */
  readonly findAuth: (image: string) => Promise<string>
  /** If set, the build follows BuildKit's rules. Otherwise it follows the classic builder's. */
  readonly buildKit: BuildKitInputs | undefined
  readonly confinement?: Confinement
}

export type BuildEvent =
  /** Reports the start of a Dockerfile instruction. Instructions are numbered from 1. */
  | {
      readonly kind: 'step'
      readonly number: number
      readonly count: number
      readonly source: string
    }
  | { readonly kind: 'cached' }
  /** A status message from the builder, worded as in Docker's classic builder. */
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'warning'; readonly text: string }
  | { readonly kind: 'output'; readonly text: string; readonly isError: boolean }
  /** Reports that the image for one Dockerfile stage is complete. */
  | { readonly kind: 'image'; readonly id: string }
  | { readonly kind: 'pull'; readonly image: string; readonly event: PullEvent }

/** The error that a build throws when a command in the Dockerfile fails. */
export class BuildFailure extends SwarmError {
  readonly exitCode: number

  constructor(message: string, exitCode: number) {
    super('unknown', message)
    this.exitCode = exitCode
  }
}

/** Throws if the build is confined and may not use the host's network. `what` would use it. */
export function checkHostNetwork(
  { confinement }: Pick<BuildRequest, 'confinement'>,
  what: string,
  advice: string,
): void {
  if (confinement?.hasHostNetwork === false)
    throw new SwarmError(
      'permission-denied',
      `${what} uses the host's network: ${advice}, or ask for a token with --grant host-network`,
    )
}

/** Returns the fully qualified form of a user-supplied name for a new image. */
export function parseBuildName(name: string): string {
  const reference = parseReference(name)
  if (reference.digest !== undefined)
    throw new SwarmError('invalid-argument', 'refusing to create a tag with a digest reference')
  return formatReference(reference)
}
