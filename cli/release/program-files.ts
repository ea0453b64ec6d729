/**
 * Lists the files that tsswarm itself consists of, and computes the version of a build from them.
 * A checkout and the npm package contain the same files, so they have the same version.
 * `cli/start-cache.ts` converts the files to JavaScript, and `archive.ts` packs them.
 *
 * The launcher `cli/tsswarm` watches the same folders for changes, and `files` in package.json
 * must cover them.
 */

import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { toEngineVersion, toOwnVersion } from '../../lib/docker/engine-version.ts'

/** A text file. Its path is relative to the program's root, and has forward slashes. */
export type ProgramFile = { readonly path: string; readonly text: string }

const CODE = [
  'lib',
  'proto',
  'rules',
  'manager',
  'engine',
  'agent',
  'api',
  'node',
  'cli',
  'migrations',
]
/** Maps each folder to the names of its files that belong to the program. */
const FOLDERS: readonly (readonly [string, RegExp])[] = [
  ...CODE.map((folder) => [folder, /\.(?:ts|js|proto)$/] as const),
  ['ui', /\.(?:js|css|html|svg)$/],
  ['deploy/hooks', /[^~]$/],
  ['deploy/host', /[^~]$/],
  ['deploy/monitoring', /\.(?:yml|json)$/],
  ['deploy/systemd', /\.(?:service|slice|conf)$/],
]
const FILES = [
  'CHANGELOG.md',
  'LICENSE',
  'README.md',
  'cli/release/pins.json',
  'cli/tsswarm',
  'deploy/README.md',
  'deploy/install.sh',
  'deploy/packages.sh',
  'deploy/release-signers',
  'package.json',
]
const BUILD_LENGTH = 8

/**
 * Reads the program in `root`, which holds either the sources or their JavaScript. The result is
 * sorted by path. It has the same line endings on each system.
 */
export function readProgram(root: string): readonly ProgramFile[] {
  const paths = [
    ...FOLDERS.filter(([folder]) => existsSync(join(root, folder))).flatMap(([folder, names]) =>
      listFiles(root, folder).filter((path) => names.test(path)),
    ),
    ...FILES.filter((path) => existsSync(join(root, path))),
  ]
  return paths.sort().map((path) => ({
    path,
    text: readFileSync(join(root, path), 'utf8').replaceAll('\r\n', '\n'),
  }))
}

function listFiles(root: string, folder: string): readonly string[] {
  return readdirSync(join(root, folder), { withFileTypes: true })
    .filter(({ name }) => !/^\.|^testdata$|\.test\./.test(name))
    .flatMap((entry) => {
      const path = `${folder}/${entry.name}`
      return entry.isDirectory() ? listFiles(root, path) : path
    })
}

/**
 * Returns the program's engine version, such as `29.0.0+1-0-0.3f9c2a1b`. The build is a digest of
 * the sources. A program that was converted to JavaScript already has it in its package.json.
 */
export function findVersion(files: readonly ProgramFile[]): string {
  const manifest = files.find(({ path }) => path === 'package.json')
  const version = String(JSON.parse(manifest?.text ?? '{}').version)
  if (version.includes('+')) return version
  const hash = createHash('sha256')
  // The npm package lacks the generated code, which follows from the other files.
  for (const { path, text } of files)
    if (!path.startsWith('proto/gen/')) hash.update(`${path}\0${text}\0`)
  return toEngineVersion(version, hash.digest('hex').slice(0, BUILD_LENGTH))
}

/** Converts the engine version `29.0.0+1-0-0.3f9c2a1b` to the number of its release, `1.0.0`. */
export function toReleaseNumber(version: string): string {
  return toOwnVersion(version).replace(/\+.*/, '')
}
