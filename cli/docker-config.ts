/**
 * Reads and writes Docker's config.json in DOCKER_CONFIG or ~/.docker. The CLI uses the file's
 * registry credentials (`image/credentials.ts`) and default list formats.
 */
import { existsSync } from 'node:fs'
import { messageOf } from '../lib/errors.ts'
import { type Json, parseJson, textAt } from '../lib/json/json.ts'
import type { World } from './command.ts'
import { writeConfigFile } from './config-file.ts'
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
  writeConfigFile(
    findDockerConfigPath(env),
    JSON.stringify(config, undefined, '\t'),
    'DOCKER_CONFIG',
  )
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
