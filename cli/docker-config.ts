/**
 * Reads Docker's config.json from the folder DOCKER_CONFIG or ~/.docker. The command line uses its
 * registry credentials (`service/registry-auth.ts`) and its default formats for lists.
 */
import { existsSync } from 'node:fs'
import { type Json, parseJson, textAt } from '../lib/json.ts'
import { messageOf, type World } from './command.ts'
import { readJsonText } from './text/read-text.ts'

export function findDockerFolder(env: World['env']): string {
  return env['DOCKER_CONFIG'] ?? `${env['HOME'] ?? ''}/.docker`
}

export function readDockerConfig(env: World['env']): Json {
  const path = `${findDockerFolder(env)}/config.json`
  // Docker's config.json is missing if the user has neither logged in to a registry nor chosen a
  // format. This is not an error.
  return existsSync(path) ? parseJson(readJsonText(path, path)) : undefined
}

/**
 * Returns the user's default format for a kind of list, such as `servicesFormat`. An invalid file
 * causes only a warning.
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
