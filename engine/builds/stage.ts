/**
 * The state of a build stage: the current image and its config, such as ENV and CMD. Each
 * Dockerfile instruction changes the config or the files, and so produces the next image.
 */

import { DEFAULT_PATH } from '../../lib/docker/defaults.ts'
import { withEnv } from '../../lib/dockerfile/settings.ts'
import { type Expansion, newExpansion } from '../../lib/dockerfile/words.ts'
import { type JsonObject, objectAt, textAt, textsAt } from '../../lib/json/json.ts'
import { splitVariable } from '../../lib/variable.ts'
import type { BuildImage } from '../runtime/image-building.ts'
import type { BuildArgs } from './build-args.ts'

export type Stage = {
  /**
   * The name that follows AS in the FROM instruction, in lower case. Empty if the stage has no
   * name.
   */
  readonly name: string
  /**
   * The current image of the build stage. Undefined after `FROM scratch`, until the first
   * instruction has created an image.
   */
  image: BuildImage | undefined
  config: JsonObject
  author: string
  /** Whether the stage has set its own CMD. A later ENTRYPOINT clears only an inherited CMD. */
  hasCommand: boolean
}

/** Creates a build stage from its base image. `document` is the image's JSON configuration. */
export function newStage(name: string, image: BuildImage | undefined, document: JsonObject): Stage {
  const config = { ...objectAt(document, 'config'), OnBuild: null }
  const hasPath = textsAt(config, 'Env').some((each) => each.startsWith('PATH='))
  return {
    name,
    image,
    hasCommand: false,
    config: hasPath ? config : withEnv(config, [['PATH', DEFAULT_PATH]]),
    author: textAt(document, 'author'),
  }
}

export function envOf({ config }: Stage): ReadonlyMap<string, string> {
  return new Map(textsAt(config, 'Env').map(splitVariable))
}

/**
 * Returns the variable lookup used to expand a stage's instructions. An ENV variable takes
 * precedence over a build argument of the same name.
 */
export function expansionOf(stage: Stage, args: BuildArgs, escapeChar: string): Expansion {
  const env = envOf(stage)
  return newExpansion((name) => env.get(name) ?? args.find(name), escapeChar)
}
