/** Lets a search work on a product with a planted bug. That shows what the search can find. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import type { Mutant } from '../sim/mutants/mutant.ts'

export type Bug = Pick<Mutant, 'name' | 'file' | 'search' | 'replacement'>

const MUTANT = new URL('../sim/mutants/mutant.ts', import.meta.url)

/**
 * Calls a function of the module, and returns its result as JSON. That takes a process of its own,
 * because the test runner's modules bypass the hook that plants the bugs.
 */
export async function callWithBug(
  bugs: Bug | readonly Bug[],
  url: URL,
  name: string,
  ...args: readonly unknown[]
): Promise<unknown> {
  const program = `const bugs = ${JSON.stringify([bugs].flat())}
    const { plant } = await import(${JSON.stringify(MUTANT)})
    const { registerHooks } = await import('node:module')
    registerHooks({ load(url, context, next) {
      const loaded = next(url, context)
      const own = bugs.filter(({ file }) => url.endsWith(file))
      if (own.length === 0) return loaded
      return { ...loaded, source: own.reduce((text, bug) => plant(bug, text), String(loaded.source)) }
    } })
    const module = await import(${JSON.stringify(url)})
    const result = await module.${name}(...${JSON.stringify(args)})
    process.stdout.write(JSON.stringify(result), () => process.exit())`
  const run = promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program])
  return JSON.parse((await run).stdout)
}
