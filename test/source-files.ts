/**
 * Lists the repository's source files and pages for the tests of the house rules. Files are read as
 * plain text, which works because all imports are static, relative and end in `.ts`.
 */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join, posix } from 'node:path'

export const ROOT: string = join(import.meta.dirname, '..')
/** The top-level folders with TypeScript code. */
export const TOP: readonly string[] = [
  'lib',
  'proto',
  'rules',
  'migrations',
  'manager',
  'engine',
  'agent',
  'api',
  'node',
  'cli',
  'test',
  'bench',
  'deploy',
  'site',
]

export type Source = { readonly path: string; readonly text: string }

export function listSources(): readonly Source[] {
  const found: Source[] = []
  const walk = (folder: string): void => {
    for (const name of readdirSync(join(ROOT, folder)).sort()) {
      const path = posix.join(folder, name)
      if (path === 'proto/gen' || ['node_modules', '.cache', 'dist'].includes(name)) continue
      if (statSync(join(ROOT, path)).isDirectory()) walk(path)
      else if (name.endsWith('.ts'))
        found.push({ path, text: readFileSync(join(ROOT, path), 'utf8') })
    }
  }
  for (const folder of TOP) walk(folder)
  return found
}

export function listDashboardSources(): readonly Source[] {
  return readdirSync(join(ROOT, 'ui'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.js'))
    .map((name) => ({ path: `ui/${name}`, text: readFileSync(join(ROOT, 'ui', name), 'utf8') }))
}

export function listPages(): readonly Source[] {
  const nested = ['docs', 'deploy'].flatMap((folder) =>
    readdirSync(join(ROOT, folder), { recursive: true }).map((name) => `${folder}/${name}`),
  )
  return [...readdirSync(ROOT), ...nested]
    .filter((path) => path.endsWith('.md'))
    .map((path) => ({ path, text: readFileSync(join(ROOT, path), 'utf8') }))
}

/** Returns a file's imports. Relative imports are resolved to paths from the repository root. */
export function importsOf(source: Source): readonly string[] {
  const found: string[] = []
  for (const match of source.text.matchAll(
    /^(?:import|export)\b[^;'"]*?from '([^']+)'|^import '([^']+)'|import\('([^']+)'\)/gm,
  )) {
    const target = match[1] ?? match[2] ?? match[3]
    if (target === undefined) continue
    found.push(target.startsWith('.') ? posix.join(posix.dirname(source.path), target) : target)
  }
  return found
}

export function isUnder(path: string, prefix: string): boolean {
  if (prefix.startsWith('*')) return path.endsWith(prefix.slice(1))
  return path === prefix || path.startsWith(prefix.endsWith('/') ? prefix : `${prefix}/`)
}
