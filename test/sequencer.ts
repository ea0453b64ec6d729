/**
 * Orders the test files so that no long file starts last and runs alone. Vitest knows how long a file
 * takes only after a first run, and it would start the isolated unit tests after all shared ones.
 */
import { BaseSequencer, type TestSpecification } from 'vitest/node'
import { LONG_FILES } from './long-files.ts'

/** The longest files of the projects that run several files at once. `npm test` prints them. */
const LONGEST: readonly string[] = [
  'test/guards/cost.test.ts',
  'test/docker/transcripts.test.ts',
  'test/fuzz/routes.fuzz.test.ts',
  ...LONG_FILES,
  ...[
    ...['containerd', 'overlay', 'exec', 'sandbox'],
    ...['docker-clients', 'mcp', 'disaster', 'joining', 'disconnect', 'wrong-clock'],
  ].map((name) => `test/e2e/${name}.test.ts`),
]

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    return (await super.sort(files)).toSorted(
      (a, b) =>
        a.project.config.sequence.groupOrder - b.project.config.sequence.groupOrder ||
        // A shared process ends if the next file is an isolated one, so the two kinds do not mix.
        Number(b.project.config.isolate) - Number(a.project.config.isolate) ||
        rankOf(a) - rankOf(b),
    )
  }
}

function rankOf({ moduleId }: TestSpecification): number {
  const rank = LONGEST.findIndex((path) => moduleId.endsWith(`/${path}`))
  return rank === -1 ? LONGEST.length : rank
}
