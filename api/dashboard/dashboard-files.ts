/**
 * Reads the files of the web dashboard: the folder `ui/`, and the libraries that it imports. Only
 * files on an allowlist can be requested, so a client's path never reaches the file system. Each
 * file is read and compressed on its first request, and then cached in memory.
 */
import { hash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir, readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { extname, join } from 'node:path'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import { defined } from '../../lib/assert.ts'

export type DashboardFile = {
  readonly contentType: string
  readonly text: string
  readonly gzipped: Uint8Array
  readonly etag: string
}

const FOLDER = join(import.meta.dirname, '..', '..', 'ui')

/**
 * Maps paths under `/ui/` to files in npm packages. The import map in `ui/page.html` refers to
 * these paths.
 */
const LIBRARIES: Readonly<Record<string, string>> = {
  'lib/preact.js': 'preact/dist/preact.mjs',
  'lib/hooks.js': 'preact/hooks/dist/hooks.mjs',
  'lib/htm.js': 'htm/dist/htm.mjs',
  'lib/signals.js': '@preact/signals/dist/signals.mjs',
  'lib/signals-core.js': '@preact/signals-core/dist/signals-core.mjs',
  'lib/uplot.js': 'uplot/dist/uPlot.esm.js',
  'lib/uplot.css': 'uplot/dist/uPlot.min.css',
  'lib/xterm.js': '@xterm/xterm/lib/xterm.mjs',
  'lib/xterm.css': '@xterm/xterm/css/xterm.css',
  'lib/xterm-fit.js': '@xterm/addon-fit/lib/addon-fit.mjs',
}

const CONTENT_TYPES: Readonly<Record<string, string>> = {
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
}

let sources: Promise<ReadonlyMap<string, string>> | undefined
const files = new Map<string, DashboardFile>()

/** Returns the dashboard's only HTML page. The caller must replace `{{nonce}}` in it. */
export function readDashboardPage(): Promise<string> {
  return readFile(join(FOLDER, 'page.html'), 'utf8')
}

/** Returns the script, style sheet or image at this path under `/ui/`. */
export async function findDashboardFile(path: string): Promise<DashboardFile | undefined> {
  sources ??= listSources().catch((error: unknown) => {
    sources = undefined
    throw error
  })
  const source = (await sources).get(path)
  const contentType = CONTENT_TYPES[extname(path)]
  if (source === undefined || contentType === undefined) return undefined
  const file = files.get(path) ?? (await readSource(source, contentType))
  files.set(path, file)
  return file
}

async function listSources(): Promise<ReadonlyMap<string, string>> {
  const own = (await readdir(FOLDER, { recursive: true })).filter(
    (path) => !path.endsWith('.test.js'),
  )
  return new Map([
    ...own.map((path) => [path, join(FOLDER, path)] as const),
    ...Object.entries(LIBRARIES).map(([path, file]) => [path, getLibraryPath(file)] as const),
  ])
}

/**
 * Finds a library's file by searching the `node_modules` folders. `require.resolve` would fail,
 * because the packages do not export all files that the dashboard needs.
 */
function getLibraryPath(file: string): string {
  const folders = createRequire(import.meta.url).resolve.paths(file) ?? []
  const path = folders.map((folder) => join(folder, file)).find((each) => existsSync(each))
  return defined(path, `the library file ${file}`)
}

async function readSource(source: string, contentType: string): Promise<DashboardFile> {
  const text = await readFile(source, 'utf8')
  const gzipped = await promisify(gzip)(text, { level: 9 })
  return { contentType, text, gzipped, etag: `W/"${hash('sha256', text, 'base64url')}"` }
}
