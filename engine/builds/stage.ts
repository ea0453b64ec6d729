/**
 * The state of a build stage: the current image and its config, such as ENV and CMD. Each
 * Dockerfile instruction changes the config or the files, and so produces the next image.
 */

import { DEFAULT_PATH } from '../../lib/docker/defaults.ts'
import { withEnv } from '../../lib/dockerfile/settings.ts'
import { type JsonObject, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import { splitVariable } from '../../lib/variable.ts'
import type { BuildImage } from '../runtime/image-building.ts'

export type Stage = {
  /** The stage's zero-based index in the Dockerfile. */
  readonly position: number
  /**
   * The current image of the build stage. Undefined after `FROM scratch`, until the first
   * instruction has created an image.
   */
  image: BuildImage | undefined
  config: JsonObject
  /** The build arguments in scope. Each one hides a variable of the same name in `config`. */
  readonly args: Map<string, string>
  author: string
  /** Whether the stage has set its own CMD. A later ENTRYPOINT clears only an inherited CMD. */
  hasCommand: boolean
}

/**
 * Creates a build stage from its base image. `document` is the image's JSON configuration. The
 * stage inherits those `args` for which the image has no variable.
 */
export function newStage(
  position: number,
  image: BuildImage | undefined,
  document: JsonObject,
  args: ReadonlyMap<string, string> = new Map(),
): Stage {
  const config = { ...objectAt(document, 'config'), OnBuild: null }
  const env = envOf({ config })
  return {
    position,
    image,
    hasCommand: false,
    args: new Map([...args].filter(([key]) => !env.has(key))),
    config: env.has('PATH') ? config : withEnv(config, [['PATH', DEFAULT_PATH]]),
    author: textAt(document, 'author'),
  }
}

export function envOf({ config }: Pick<Stage, 'config'>): ReadonlyMap<string, string> {
  return new Map(textsAt(config, 'Env').map(splitVariable))
}
