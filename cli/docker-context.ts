/**
 * Writes a Docker CLI context to DOCKER_CONFIG or ~/.docker. A context consists of a daemon address
 * and the certificates for connecting to it.
 */
import { hash } from 'node:crypto'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { World } from './command.ts'
import { findDockerFolder } from './docker-config.ts'
import { usageError } from './usage-error.ts'

export type DockerContext = {
  readonly name: string
  readonly description: string
  readonly host: string
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string }
}

/** Throws if the Docker context name is invalid or already taken. */
export function checkContextName(env: World['env'], name: string): void {
  if (name === 'default' || !/^[a-zA-Z0-9][\w.+-]+$/.test(name))
    throw usageError(
      `invalid argument "${name}" for "--docker-context": use two or more letters, digits, and _ . + -, but not "default"`,
    )
  if (existsSync(folderOf(env, 'meta', name)))
    throw new Error(
      `the Docker context ${name} already exists: remove it with "docker context rm ${name}"`,
    )
}

export function writeContext(env: World['env'], context: DockerContext): void {
  const { name, description, host, tls } = context
  const tlsFolder = join(folderOf(env, 'tls', name), 'docker')
  mkdirSync(tlsFolder, { recursive: true, mode: 0o700 })
  for (const [file, pem] of Object.entries(tls))
    writeFileSync(join(tlsFolder, `${file}.pem`), pem, { mode: 0o600 })
  const meta = {
    Name: name,
    Metadata: { Description: description },
    Endpoints: { docker: { Host: host, SkipTLSVerify: false } },
  }
  mkdirSync(folderOf(env, 'meta', name), { recursive: true })
  writeFileSync(join(folderOf(env, 'meta', name), 'meta.json'), JSON.stringify(meta))
}

function folderOf(env: World['env'], part: 'meta' | 'tls', name: string): string {
  return join(findDockerFolder(env), 'contexts', part, hash('sha256', name))
}
