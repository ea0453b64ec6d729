/**
 * Reads and writes Docker's config.json in DOCKER_CONFIG or ~/.docker. The CLI uses the file's
 * registry credentials (`image/credentials.ts`) and default list formats.
 */
import { chownSync, existsSync, mkdirSync, realpathSync, statSync } from 'node:fs'
import { messageOf } from '../lib/errors.ts'
import { writeFileSafely } from '../lib/io/safe-file.ts'
import { type Json, parseJson, textAt } from '../lib/json/json.ts'
import { describeReadError } from '../lib/text-file.ts'
import type { World } from './command.ts'
import { readJsonText } from './text/read-text.ts'

export function findDockerFolder(env: World['env']): string {
  return env['DOCKER_CONFIG'] || `${env['HOME'] ?? ''}/.docker`
}

export function findDockerConfigPath(env: World['env']): string {
  return `${findDockerFolder(env)}/config.json`
}

export function readDockerConfig(env: World['env']): Json {
  const path = findDockerConfigPath(env)
  // A missing config.json is not an error. It means that the user has never logged in to a registry
  // or set a default format.
  return existsSync(path) ? parseJson(readJsonText(path, path)) : undefined
}

/** Replaces config.json with a file that only its owner can read. */
export function writeDockerConfig(env: World['env'], config: Json): void {
  const path = findDockerConfigPath(env)
  try {
    mkdirSync(findDockerFolder(env), { recursive: true, mode: 0o700 })
    const before = statSync(path, { throwIfNoEntry: false })
    // A link must stay a link, and `sudo` must not take the file away from its owner.
    writeFileSafely(
      before ? realpathSync(path) : path,
      `${JSON.stringify(config, undefined, '\t')}\n`,
    )
    if (before && process.getuid?.() === 0) chownSync(path, before.uid, before.gid)
  } catch (cause) {
    const reason = describeReadError(cause)
    throw new Error(`${path} cannot be written: ${reason}: set DOCKER_CONFIG to another folder`, {
      cause,
    })
  }
}

/**
 * Returns the user's default output format from Docker's config.json. `name` is the key to read,
 * such as `servicesFormat`. An invalid config.json causes only a warning.
 */
export function findFormat(
  { env, warn }: Pick<World, 'env' | 'warn'>,
  name: string,
): string | undefined {
  try {
    return textAt(readDockerConfig(env), name) || undefined
  } catch (error) {
    warn(`WARNING: ${messageOf(error)}`)
    return undefined
  }
}
