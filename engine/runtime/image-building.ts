/**
 * The `ImageBuilding` interface stores the result of each `docker build` step as an image. The
 * containerd runtime implements it, and `engine/builds` runs the steps.
 */

import type { ImagePlatform } from '../../lib/docker/platform.ts'
import type { JsonObject } from '../../lib/json/json.ts'

export interface ImageBuilding {
  readonly platform: ImagePlatform
  /** Begins an image build. The caller must close the returned build. */
  open(signal: AbortSignal): ImageBuild
}

export interface ImageBuild {
  /**
   * Returns the build cache: the images of earlier build steps, by cache key. If a step ran several
   * times, its latest image is returned.
   */
  listSteps(): Promise<ReadonlyMap<string, BuildImage>>
  find(name: string): Promise<BuildImage | undefined>
  /**
   * Protects the image from automatic removal for a while. Returns false if the node does not have
   * the image any more.
   */
  keep(image: BuildImage): Promise<boolean>
  /** Returns whether the image was loaded on this node, or pulled without a login. */
  isShared(image: BuildImage): Promise<boolean>
  /** Returns the image's JSON document, which contains its settings and history. */
  read(image: BuildImage): Promise<JsonObject>
  /** Tags the image with `name`. If another image has that name, the name moves to this one. */
  tag(image: BuildImage, name: string): Promise<void>
  /** Stores the result of a build step as a new image. */
  add(step: BuildStep): Promise<BuildImage>
  /**
   * Calls `use` with the path to a read-only mount of the image. If the image has no files, the
   * folder is empty.
   */
  withImageRoot<T>(image: BuildImage | undefined, use: (root: string) => Promise<T>): Promise<T>
  close(): Promise<void>
}

export type BuildImage = {
  readonly id: string
  /**
   * The name under which the image store keeps the image. If the image has no tag, this name
   * contains a digest.
   */
  readonly name: string
}

export type BuildStep = {
  /** The step's parent image. Undefined for `FROM scratch`. */
  readonly parent: BuildImage | undefined
  /** The key under which the build cache stores the image that this step produces. */
  readonly key: string
  readonly config: JsonObject
  readonly author: string
  /** This step's entry in the image history. */
  readonly createdBy: string
  readonly files: StepFiles
}

/** The source of the files that a step adds to the image. */
export type StepFiles =
  | { readonly kind: 'none' }
  /**
   * A step that ran a container, as `RUN` does. The files that the container wrote become the
   * image's new layer.
   */
  | {
      readonly kind: 'container'
      readonly id: string
      /**
       * If true, the build step's container is still needed, so its files are copied into the
       * image. If false, they are moved, which is faster.
       */
      readonly isKept: boolean
    }
  /**
   * A step that edits the image's files directly, without a container. The `change` callback makes
   * the edits, and gets the path of the image's root folder.
   */
  | { readonly kind: 'change'; readonly change: (root: string) => Promise<void> }
