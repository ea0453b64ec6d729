/**
 * Lets the careless operator and the generated tests in `guards/` work on a release with known faults.
 * That shows what they can find.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { registerHooks } from 'node:module'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { makeReleasedTree } from './released-tree.ts'

const COMMIT = '2745ba0'
const ROOT = new URL('../', import.meta.url).href
const MARK = '?released'

/**
 * Returns the URL under which such a module imports the released product. Files that
 * the release lacks come from this tree.
 */
export function useReleasedCode(url: string, commit: string = COMMIT): string {
  const tree = new URL('..', pathToFileURL(makeReleasedTree(commit))).href
  registerHooks({
    resolve: (specifier, context, next) => {
      const found = next(specifier, context)
      if (!context.parentURL?.endsWith(MARK) || !specifier.startsWith('.')) return found
      const path = found.url.slice(ROOT.length)
      if (/^test\/(?:sim|guards)\//.test(path)) return { ...found, url: found.url + MARK }
      return existsSync(new URL(path, tree)) ? { ...found, url: tree + path } : found
    },
  })
  return url + MARK
}

/**
 * Calls a function of such a module, and returns its result as JSON. That takes a process of its own,
 * because the test runner's modules bypass the hook.
 */
export function callReleased(
  url: URL,
  name: string,
  ...args: readonly unknown[]
): Promise<unknown> {
  return callRelease(COMMIT, url, name, ...args)
}

/** Does what `callReleased` does, with the release of this commit. */
export async function callRelease(
  commit: string,
  url: URL,
  name: string,
  ...args: readonly unknown[]
): Promise<unknown> {
  const program = `const { useReleasedCode } = await import(${JSON.stringify(import.meta.url)})
    const module = await import(useReleasedCode('${url}', '${commit}'))
    const result = await module.${name}(...${JSON.stringify(args)})
    process.stdout.write(JSON.stringify(result), () => process.exit())`
  const run = promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program])
  return JSON.parse((await run).stdout)
}
