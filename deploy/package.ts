/**
 * Builds `dist/`, the compiled JavaScript that the npm package runs. The package cannot run the
 * TypeScript sources, because Node.js does not support TypeScript under `node_modules`.
 *
 * This is npm's `prepare` script, which runs before `npm pack` and on installs from a git URL. A
 * checkout can therefore contain a stale `dist/`. That is harmless, because the launcher
 * (`cli/tsswarm`) ignores `dist/` if the sources are present.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { stripSources } from '../cli/start-cache.ts'

function buildPackage(root: string): void {
  const dist = join(root, 'dist')
  rmSync(dist, { recursive: true, force: true })
  for (const { path, text } of stripSources(root)) {
    mkdirSync(dirname(join(dist, path)), { recursive: true })
    writeFileSync(join(dist, path), text)
  }
}

if (import.meta.main) buildPackage(join(import.meta.dirname, '..'))
