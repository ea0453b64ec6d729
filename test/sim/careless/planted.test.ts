/** The careless operator must find bugs that are planted in the rules of volumes. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import type { Mutant } from '../mutants/mutant.ts'
import { MIRROR_SEEDS_FROM, RELEASE_SEEDS_EVERY, RELEASE_SEEDS_FROM } from './swarm.ts'

/** These stories meet the bugs of deployments so often that the search stays short when they change. */
const ABOUT_RELEASES = { from: RELEASE_SEEDS_FROM, step: RELEASE_SEEDS_EVERY }

/** The search for each bug begins at the seed `from`. */
const BUGS: readonly (Mutant & { readonly from: number; readonly step?: number })[] = [
  {
    name: 'a restored swarm that does not search for newer copies',
    file: 'manager/restore/restored-state.ts',
    search: 'settings?.perNode ? undefined : { ...search, branchEpoch }',
    replacement: 'undefined',
    caughtBy: 'CO1: a restored swarm uses older data',
    why: 'A restore of the swarm undoes a failover that came after its backup.',
    from: 273,
  },
  {
    name: 'restored code that starts on any surviving data',
    file: 'manager/model/backups/surviving-code.ts',
    search: "volume.restoredCode !== '' && volume.restoredCode === getVolumeCode(view, volume)",
    replacement: 'false',
    caughtBy: 'CO18: a restore starts',
    why: 'An older database server opens the files of a newer one.',
    from: 29_001_553,
  },
  {
    name: 'a standby that goes with the replaced data',
    file: 'manager/volumes/replaced-copies.ts',
    search: ', ...ofStandbys]',
    replacement: ']',
    caughtBy: 'CO2: .* deletes its standby',
    why: 'A restore of a volume whose home is down deletes the last reachable copy.',
    from: 7,
  },
  {
    name: 'settings that end when a file leaves them out',
    file: 'manager/model/volumes/stated-settings.ts',
    search: 'const isNew = ',
    replacement:
      'if (volume.declared && !declared) volume = { ...volume, settings: undefined, stated: undefined }\n  const isNew = ',
    caughtBy: 'CO3: .* loses its setting',
    why: 'A deployment without the second Compose file ends the standbys.',
    from: 1,
  },
  {
    name: 'a failover after a planned stop',
    file: 'manager/volumes/failover.ts',
    search: 'home.isAbsencePlanned',
    replacement: 'false',
    caughtBy: 'CO4: a planned stop loses writes',
    why: 'A long reboot of the home loses the writes since the last copy.',
    from: 162,
  },
  {
    name: 'a stated loss that ends at the last contact',
    file: 'manager/model/volumes/loss.ts',
    search: ' + writingMs',
    replacement: '',
    caughtBy: 'CO5: the stated loss is only',
    why: 'A home that is cut off goes on writing until its fence stops the task.',
    from: 12,
  },
  {
    name: 'a database that allows several writers',
    file: 'manager/model/volumes/databases.ts',
    search: 'return database ? ',
    replacement: 'return false ? ',
    caughtBy: 'CO6: two tasks write',
    why: 'A second server destroys the files of the first one.',
    from: 106,
  },
  {
    name: 'an early promotion',
    file: 'manager/model/volumes/mirror-link.ts',
    search: 'mirror?.link?.isComplete === true &&',
    replacement: 'mirror?.hasBeenComplete === true &&',
    caughtBy: 'CO1: a task starts on older data without a word',
    why: 'A mirror that has missed writes takes over before it has caught up.',
    from: MIRROR_SEEDS_FROM,
  },
  {
    name: 'a home that writes alone without asking',
    file: 'rules/data/mirror.ts',
    search: "{ writes: 'linked', fault: 'broken' }",
    replacement: "{ writes: 'alone' }",
    caughtBy: 'CO1: a task starts on older data without a word',
    why: 'The managers still take the mirror for complete.',
    from: MIRROR_SEEDS_FROM,
  },
  {
    name: 'a rollback that takes a one-time service for a server',
    file: 'manager/requests/stack-revisions.ts',
    search: 'if (runsAgain(view, known, spec)) return',
    replacement: 'if (false) return',
    caughtBy: 'CO17: .* runs again',
    why: 'A migration changes the data a second time.',
    ...ABOUT_RELEASES,
  },
  {
    name: 'advice that forgets the earlier tries',
    file: 'manager/model/history/undo.ts',
    search: 'findFirstTryPoint(view, name, number)?.id',
    replacement: 'undefined',
    caughtBy: 'CO16: the advised way back returns the damage',
    why: 'The point between two tries has the damage of the first one.',
    ...ABOUT_RELEASES,
  },
  {
    name: 'a deployment that goes on without a point',
    file: 'manager/checkpoints/deployments.ts',
    search: 'isRequired: true',
    replacement: 'isRequired: false',
    caughtBy: 'CO14: .* without a point before it',
    why: 'With full disks and no repository, nothing can undo a migration.',
    ...ABOUT_RELEASES,
  },
  {
    name: 'a revision that is chosen by the clock',
    file: 'api/timeline/choice.ts',
    search: 'findRevisionOf(view, stack, point.origin)',
    replacement: `listRevisions(view, stack)[0]?.history.find(
      (each) => each.createdMs < point.asOfWallMs)?.number`,
    caughtBy: 'CO15: .* never had that data',
    why: 'After the clock has stepped back, the data gets the code of another time.',
    ...ABOUT_RELEASES,
    from: RELEASE_SEEDS_FROM + 64,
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
    for (let at = 0; !found && at < 200; at++)
      found = (await runCareless(bug.from + at * (bug.step ?? 1))).violations.find((each) => new RegExp(bug.caughtBy).test(each))
    console.log(found)`

  const { stdout } = await promisify(execFile)(
    process.execPath,
    ['--input-type=module', '--eval', program],
    { cwd: import.meta.dirname },
  )

  expect(stdout).toMatch(new RegExp(bug.caughtBy))
})
