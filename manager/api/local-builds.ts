/**
 * LocalBuilds: the interface between the HTTP API and the builder of this node (`docker build`).
 * `node/builds` implements it.
 */
import { SwarmError } from '../../lib/errors.ts'
import { formatReference, parseReference } from '../../lib/image-reference.ts'
import type { JsonObject } from '../../lib/json.ts'
import type { PullEvent } from '../../proto/node-image.ts'
import type { BuildKitApi } from './http/buildkit-api.ts'

export interface LocalBuilds {
  /**
   * Builds an image and returns its ID. The callback `report` gets each piece of output, and the
   * build waits for its promise. An error before the first output means that the build request is
   * invalid.
   */
  build(
    request: BuildRequest,
    report: (event: BuildEvent) => Promise<void>,
    signal: AbortSignal,
  ): Promise<string>
  /**
   * Opens the BuildKit API for clients such as buildx. The method is missing if the node's runtime
   * cannot build images.
   */
  openBuildKit?(): Promise<BuildKitApi>
}

/** A function that copies selected files from a folder on the client's machine to this node. */
export type ClientFolder = (wanted: WantedFiles) => Promise<void>

export type WantedFiles = {
  /** The destination folder on this node. Files that it already contains are not copied again. */
  readonly root: string
  /**
   * The files to copy, as relative paths or patterns. An empty path stands for the whole folder.
   */
  readonly paths: readonly string[]
  /** The patterns of a `.dockerignore` file. */
  readonly excludes: readonly string[]
}

export type NamedContext =
  | { readonly kind: 'image'; readonly reference: string }
  | { readonly kind: 'folder'; readonly folder: ClientFolder }

/** The inputs of a build that only buildx and other BuildKit clients can provide. */
export type BuildxInputs = {
  /** The folder with the Dockerfile. Undefined if the Dockerfile is a part of the context. */
  readonly dockerfileFolder: ClientFolder | undefined
  /** The contexts of the flag `--build-context` by their names. */
  readonly contexts: ReadonlyMap<string, NamedContext>
  readonly findSecret: (id: string) => Promise<Uint8Array | undefined>
}

export type BuildRequest = {
  /**
   * The build context: an archive, the URL of an archive or a Dockerfile, or a folder on the
   * client's machine. Undefined for an empty context.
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
  /** If the list is not empty, the build cache contains only the steps of these images. */
  readonly cacheSources: readonly string[]
  /** Whether base images are pulled even if the node already has them. */
  readonly pulls: boolean
  /**
   * When the containers of RUN instructions are removed: always, only after a successful build, or
   * never.
   */
  readonly removal: 'always' | 'after-success' | 'never'
  /** The settings for the containers of RUN instructions, as in Docker's `HostConfig`. */
  readonly hostConfig: JsonObject
  /** Returns the credentials for an image, in the format of the HTTP header X-Registry-Auth. */
  readonly findAuth: (image: string) => Promise<string>
  /**
   * The extra inputs from a BuildKit client such as buildx, or undefined for other clients. If set,
   * the Dockerfile follows the rules of BuildKit.
   */
  readonly buildx: BuildxInputs | undefined
}

export type BuildEvent =
  /** Reports that an instruction begins. The first instruction has the number 1. */
  | {
      readonly kind: 'step'
      readonly number: number
      readonly count: number
      readonly source: string
    }
  /** Reports that the build cache contains the result of the current instruction. */
  | { readonly kind: 'cached' }
  /** A status message of the builder, with the same wording as in Docker's classic builder. */
  | { readonly kind: 'text'; readonly text: string }
  /** Text that a command of the build has written to its standard output or standard error. */
  | { readonly kind: 'output'; readonly text: string; readonly isError: boolean }
  /** Reports that the image of one stage of the Dockerfile is complete. */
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

/** Returns the fully qualified form of the name that the user has chosen for a new image. */
export function parseBuildName(name: string): string {
  const reference = parseReference(name)
  if (reference.digest !== undefined)
    throw new SwarmError('invalid-argument', 'refusing to create a tag with a digest reference')
  return formatReference(reference)
}
