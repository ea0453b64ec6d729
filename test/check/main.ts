/**
 * `npm run check -- [--base COMMIT | --all] [--list]` checks what a change can affect. It runs Biome
 * on the changed files, the compiler, and the unit tests and simulator seeds that `selection.ts`
 * chooses. It stops at the first step that fails. `--list` only prints the selection.
 *
 * The change is everything that differs from the commit at which the branch left `main`, or left
 * `--base`. If nothing differs from `main`, the last commit is checked.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { BIOME, ROOT, type Step, TYPES, VITEST } from '../tools.ts'
import { listUnitFiles } from '../unit-files.ts'
import { findGlobalChange, select } from './selection.ts'

const UNIT = [...VITEST, '--project', 'unit*']
const SIMULATOR: Step = {
  name: 'simulator',
  command: [process.execPath, 'test/sim/main.ts', '--seeds', '10'],
}
const USAGE = 'usage: npm run check -- [--base COMMIT | --all] [--list]'

function main(): number {
  const { base, all, list } = readOptions()
  if (all && base !== undefined) refuse('--all takes no --base')
  const steps = all ? planAll('--all is given') : plan(findChanges(base), list)
  for (const { name, command } of list ? [] : steps) {
    const [program = '', ...args] = command
    const startMs = performance.now()
    const { status } = spawnSync(program, args, { cwd: ROOT, stdio: 'inherit' })
    const seconds = Math.round((performance.now() - startMs) / 1_000)
    console.log(`${name} ${status === 0 ? 'passed' : 'FAILED'} in ${seconds} s`)
    if (status !== 0) return 1
  }
  return 0
}

function readOptions(): { readonly base?: string; readonly all: boolean; readonly list: boolean } {
  const flag = { type: 'boolean', default: false } as const
  try {
    return parseArgs({ options: { base: { type: 'string' }, all: flag, list: flag } }).values
  } catch (error) {
    return refuse(String(error))
  }
}

function planAll(reason: string): readonly Step[] {
  console.log(`everything is checked, because ${reason}`)
  return [BIOME, ...TYPES, { name: 'unit tests', command: UNIT }, SIMULATOR]
}

/** Returns the steps that check the `changed` files, and prints why they are needed. */
function plan(changed: readonly string[], isDetailed: boolean): readonly Step[] {
  const global = findGlobalChange(changed)
  if (global !== undefined) return planAll(`${global} has changed`)
  if (changed.length === 0) return []
  const files = listPaths('ls-files', '--cached', '--others', '--exclude-standard').filter(exists)
  const code = [...files, ...listPaths('ls-files', '--others', 'proto/gen')]
  const sources = new Map(code.filter((path) => /\.[jt]s$/.test(path)).map((p) => [p, read(p)]))
  const all = listUnitFiles()
  const { tests, simulatorCause } = select(changed, { sources, tests: all })

  console.log(`${tests.size} of ${all.length} unit test files run`)
  for (const [cause, group] of Map.groupBy(tests.keys(), (test) => tests.get(test))) {
    console.log(`  ${group.length} because of ${cause}`)
    if (isDetailed) for (const test of group.toSorted()) console.log(`    ${test}`)
  }
  console.log(
    simulatorCause === undefined
      ? 'the simulator does not run, because its code has not changed'
      : `the simulator runs because of ${simulatorCause}`,
  )
  const present = changed.filter(exists)
  const biome = [...BIOME.command, '--no-errors-on-unmatched', '--', ...present]
  return [
    ...(present.length === 0 ? [] : [{ name: BIOME.name, command: biome }]),
    ...TYPES,
    { name: 'unit tests', command: [...UNIT, ...tests.keys()] },
    ...(simulatorCause === undefined ? [] : [SIMULATOR]),
  ]
}

/** Returns the files that were changed, added or deleted, and prints what they are compared with. */
function findChanges(base: string | undefined): readonly string[] {
  const names = base === undefined ? ['main', 'origin/main', 'HEAD'] : [base]
  const name = names.find((name) => git('merge-base', '--', name, 'HEAD') !== undefined)
  if (name === undefined) refuse(`${names[0]} is not a commit that shares history with this one`)
  const commit = git('merge-base', '--', name, 'HEAD')?.trim() ?? name
  const changed = [
    ...listPaths('diff', '--name-only', '--no-renames', commit),
    ...listPaths('ls-files', '--others', '--exclude-standard'),
  ]
  if (changed.length === 0 && base === undefined) {
    console.log(`nothing differs from ${name}, so the last commit is checked (--all checks all)`)
    return findChanges('HEAD~')
  }
  console.log(`changed files since ${commit.slice(0, 8)} (${name}): ${changed.length}`)
  return changed
}

function listPaths(command: string, ...args: readonly string[]): readonly string[] {
  const output = git(command, '-z', ...args) ?? refuse(`git ${command} failed`)
  return output.split('\0').filter((path) => path !== '')
}

function git(...args: readonly string[]): string | undefined {
  const { status, stdout } = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' })
  return status === 0 ? stdout : undefined
}

function exists(path: string): boolean {
  return existsSync(join(ROOT, path))
}

function read(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

function refuse(reason: string): never {
  console.error(`${reason}\n${USAGE}`)
  process.exit(2)
}

process.exitCode = main()
