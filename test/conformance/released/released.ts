/**
 * Reads the state directories and API replies that were recorded from released versions. Each
 * version is in `testdata/COMMIT`, and `npm run released:record` adds a version.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const FOLDER: string = join(import.meta.dirname, 'testdata')
/** The folder in which the state directories were recorded. */
export const RECORDED_FOLDER = '/var/lib/tsswarm-quickstart'
/** The subfolder of a release with the hosts of a second swarm, which has checkpoints and backups. */
export const PRODUCTION = 'production'
/**
 * The paths of the API listings that are identical on every host in a cluster, by the name of their
 * recording. All other recorded data is that of h1.
 */
export const LISTS = {
  configs: '/configs',
  networks: '/networks',
  nodes: '/nodes',
  secrets: '/secrets',
  services: '/services',
  tasks: '/tasks',
  stacks: '/tsswarm/v1/stacks',
  tokens: '/tsswarm/v1/tokens',
  roles: '/tsswarm/v1/roles',
  'cert-ls': '/tsswarm/v1/certificates',
  'notify-ls': '/tsswarm/v1/destinations',
} as const

export type Json = Readonly<Record<string, unknown>>

/** Returns the directories of all versions. */
export function listReleases(): readonly string[] {
  return readdirSync(FOLDER)
    .map((name) => join(FOLDER, name))
    .filter((path) => existsSync(join(path, 'h1.tar.xz')))
}

export function readJson(release: string, name: string): unknown {
  return JSON.parse(readFileSync(join(release, name), 'utf8'))
}

/** Returns a list that the released version's API answered. It is empty if none was recorded. */
export function listExpected(release: string, list: string): readonly Json[] {
  const name = `expected/${list}.json`
  return existsSync(join(release, name)) ? listObjects(readJson(release, name)) : []
}

export function listObjects(list: unknown): readonly Json[] {
  return Array.isArray(list) ? list.map((each) => ({ ...Object(each) })) : []
}

/** Unpacks a host's state directory into `folder` and returns its path. */
export function unpackHost(release: string, name: string, folder: string): string {
  execFileSync('tar', ['-xJf', join(release, `${name}.tar.xz`), '-C', folder])
  return join(folder, name)
}
