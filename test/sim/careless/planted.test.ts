/** The careless operator must find bugs that are planted in the rules of mirrors. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import type { Mutant } from '../mutants/mutant.ts'
import { MIRROR_SEEDS_FROM } from './swarm.ts'

const BUGS: readonly Mutant[] = [
  {
    name: 'an early promotion',
    file: 'manager/model/volumes/mirror-link.ts',
    search: 'mirror?.link?.isComplete === true &&',
    replacement: 'mirror?.hasBeenComplete === true &&',
    caughtBy: 'CO1',
    why: 'A mirror that has missed writes takes over before it has caught up.',
  },
  {
    name: 'a home that writes alone without asking',
    file: 'rules/data/mirror.ts',
    search: "{ writes: 'linked', fault: 'broken' }",
    replacement: "{ writes: 'alone' }",
    caughtBy: 'CO1',
    why: 'The managers still take the mirror for complete.',
  },
]

test.each(BUGS)('the careless operator finds $name', async (bug) => {
  // The bug is planted through a hook of Node.js, which the test runner's modules bypass.
  const program = `const bug = ${JSON.stringify(bug)}
    const { plant } = await import('../mutants/mutant.ts')
    const { registerHooks } = await import('node:module')
    registerHooks({ load(url, context, next) {
      const loaded = next(url, context)
      return url.endsWith(bug.file) ? { ...loaded, source: plant(bug, String(loaded.source)) } : loaded
    } })
    const { runCareless } = await import('./story.ts')
    let found
    for (let seed = ${MIRROR_SEEDS_FROM}; !found && seed < ${MIRROR_SEEDS_FROM + 200}; seed++)
      found = runCareless(seed).violations.find((each) => each.startsWith(bug.caughtBy))
    console.log(found)`

  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['--input-type=module', '--eval', program],
    { cwd: import.meta.dirname },
  )

  expect(stdout).toContain('CO1: a task starts on older data without a word')
})
