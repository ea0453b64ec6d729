/**
 * Lets the careless operator work on the last release without the rules of docs/volumes.md. That
 * release is known to lose data, so it shows what the operator and the checkers can find.
 */
import { existsSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { pathToFileURL } from 'node:url'
import { makeReleasedTree } from '../../released-tree.ts'

const COMMIT = '2745ba0'
const ROOT = new URL('../../../', import.meta.url).href
const MARK = '?released'

/**
 * Returns the URL under which a module of the simulator imports the released product. Files that
 * the release lacks come from this tree.
 */
export function useReleasedCode(url: string): string {
  const tree = new URL('..', pathToFileURL(makeReleasedTree(COMMIT))).href
  registerHooks({
    resolve: (specifier, context, next) => {
      const found = next(specifier, context)
      if (!context.parentURL?.endsWith(MARK) || !specifier.startsWith('.')) return found
      const path = found.url.slice(ROOT.length)
      if (path.startsWith('test/sim/')) return { ...found, url: found.url + MARK }
      return existsSync(new URL(path, tree)) ? { ...found, url: tree + path } : found
    },
  })
  return url + MARK
}
