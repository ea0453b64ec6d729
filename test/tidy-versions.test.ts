/**
 * Finds code that asks for a version of the cluster or of a node. Only the migrations and the central
 * check may do so, so that a swarm behaves in one way whatever its history.
 */
import { expect, test } from 'vitest'
import { isUnder, listDashboardSources, listSources } from './source-files.ts'

const QUESTION = new RegExp(
  [
    String.raw`\b(?:clusterVersion|statedVersion|CLUSTER_VERSION|OLDEST_VERSION|OLDEST_RELEASE)\b`,
    String.raw`\b(?:supportsVersion|hasSafeguards|readReportedVersion|[A-Z_]+_SINCE)\b`,
    String.raw`[dD]escription\)?\??\.version\b`,
    String.raw`\{[^{}]*\bversion\b[^{}]*\} = [\w.?]*[dD]escription\b`,
    String.raw`[dD]escription: \{[^{}]*\bversion\b`,
  ].join('|'),
)

/** The migrations, the central check, and the places that refuse an older peer. */
const CENTRAL = [
  'migrations',
  'manager/model/cluster-version.ts',
  'manager/versions.ts',
  'rules/oldest-version.ts',
  'api/server/client-floor.ts',
  'cli/upgrade',
]

/** The files that decide nothing by the version of a running swarm, each with what it does instead. */
const CARRIERS: Readonly<Record<string, string>> = {
  'api/backup/swarm-backups.ts': "It has the type of a backup's catalog.",
  'manager/ca/ca.ts': 'It gives a new swarm its version.',
  'node/backup/contents.ts': 'It refuses the backup of a newer release.',
  'node/backup/create.ts': 'It writes the version into a backup.',
  'node/held-version.ts': 'It holds the reported version down during a trial.',
  'node/runtime.ts': "It reports the node's version.",
}

test.each([
  'cluster.clusterVersion >= 8',
  'const { isOn, statedVersion } = getProduction(view)',
  '(node.description?.version ?? 0) < 8',
  'const { version = 0, diskFull } = node.description ?? {}',
  'nodes.filter(({ description: { version } }) => version > 7)',
  'const COPIES_SINCE = 4',
])('the search finds %s', (line) => {
  expect(line).toMatch(QUESTION)
})

test('only the migrations and the central check ask for a version', () => {
  const found = [...listSources(), ...listDashboardSources()]
    .filter(
      ({ path }) => !['*.test.ts', 'test', 'bench', ...CENTRAL].some((each) => isUnder(path, each)),
    )
    .filter(({ text }) => QUESTION.test(text))

  expect(found.map(({ path }) => path).sort()).toEqual(Object.keys(CARRIERS))
})
