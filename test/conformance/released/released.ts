/**
 * Reads the state directories and API replies that were recorded from released versions. They live
 * in `shared/released` next to the repository. Each version has its own directory, named after its
 * commit.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const FOLDER: string = join(import.meta.dirname, '../../../../shared/released')
/** The folder in which the state directories were recorded. */
export const RECORDED_FOLDER = '/var/lib/tsswarm-quickstart'

export type Json = Readonly<Record<string, unknown>>

export function listReleases(): readonly string[] {
  const names = existsSync(FOLDER) ? readdirSync(FOLDER) : []
  return names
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
