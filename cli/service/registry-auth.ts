/**
 * Finds the registry credentials stored by `docker login`, including those in credential helpers.
 * They are sent to the daemon in the X-Registry-Auth header, but only if `--with-registry-auth` is
 * given.
 */
import { spawnSync } from 'node:child_process'
import { DOCKER_HUB, DOCKER_HUB_KEY, parseReference } from '../../lib/docker/image-reference.ts'
import { at, type Json, type JsonObject, parseJson, textAt } from '../../lib/json/json.ts'
import { readDockerConfig } from '../docker-config.ts'
import { usageError } from '../usage-error.ts'

/**
 * Returns the value of the X-Registry-Auth header: the credentials for the image's registry, or an
 * empty string if there are none.
 */
export function findRegistryAuth(
  image: string,
  env: Readonly<Record<string, string | undefined>>,
): string {
  const { registry } = parseReference(image)
  const server = registry === DOCKER_HUB ? DOCKER_HUB_KEY : registry
  const found = findCredentials(readDockerConfig(env), server)
  if (found === undefined) return ''
  const json = JSON.stringify({ ...found, serveraddress: server })
  return Buffer.from(json).toString('base64url')
}

function findCredentials(config: Json, server: string): JsonObject | undefined {
  const helper = textAt(config, 'credHelpers', server) || textAt(config, 'credsStore')
  if (helper !== '') return askHelper(helper, server)
  const entry = at(config, 'auths', server) ?? at(config, 'auths', `https://${server}`)
  if (entry === undefined) return undefined
  const identitytoken = textAt(entry, 'identitytoken')
  const [username = '', ...rest] = Buffer.from(textAt(entry, 'auth'), 'base64')
    .toString()
    .split(':')
  return { username, password: rest.join(':'), ...(identitytoken === '' ? {} : { identitytoken }) }
}

/**
 * Runs a credential helper, a program that stores credentials for Docker, and returns its answer.
 * The helper reads the registry's name from stdin and writes JSON to stdout.
 */
function askHelper(helper: string, server: string): JsonObject | undefined {
  const program = `docker-credential-${helper}`
  const { status, stdout, error } = spawnSync(program, ['get'], { input: server, encoding: 'utf8' })
  if (error !== undefined) throw usageError(`${program} cannot be run: ${error.message}`)
  if (status !== 0) return undefined
  const reply = parseJson(stdout)
  const username = textAt(reply, 'Username')
  const secret = textAt(reply, 'Secret')
  return username === '<token>' ? { identitytoken: secret } : { username, password: secret }
}
