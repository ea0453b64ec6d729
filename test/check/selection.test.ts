/** Tests which tests `npm run check` selects for a change, in small made-up repositories. */
import { expect, test } from 'vitest'
import { findGlobalChange, type Selection, select } from './selection.ts'

/** `DIR` and `HERE` stand for the place of the file, so that this file seems to read nothing. */
function selectIn(files: Readonly<Record<string, string>>, ...changed: string[]): Selection {
  const sources = new Map(
    Object.entries(files).map(([path, text]) => [
      path,
      text.replace(/DIR|HERE/g, (word) => `import.meta.${word === 'DIR' ? 'dirname' : 'url'}`),
    ]),
  )
  return select(changed, { sources, tests: [...sources.keys()].filter((p) => /\.test\./.test(p)) })
}

test.each([
  ["import { a } from '../b/used.ts'", 'b/used.ts'],
  ["import { type A, a } from '../b/used.ts'", 'b/deep.ts'],
  ["import {\n  a,\n} from '../b/used.ts'", 'b/deep.ts'],
  ["await import('../b/used.ts')", 'b/deep.ts'],
  ["import { a } from './deleted.ts'", 'a/deleted.ts'],
  ["new URL('../b/used.ts', HERE)", 'b/deep.ts'],
  [`new URL(\`../b/used\${ending}\`, HERE)`, 'b/deep.ts'],
  [`new URL(\`../units/\${name}\`, HERE)`, 'units/x.service'],
  ["new URL('worker.ts', HERE)", 'a/worker.ts'],
  ["join(DIR, '..', 'b', 'used.ts')", 'b/deep.ts'],
  ["join(DIR, '..', 'pages', 'x.md')", 'pages/x.md'],
  ["join(DIR, 'data')", 'a/data/new.txt'],
  ["join(DIR, '..')", 'any.md'],
  ['const folder = DIR', 'a/x.txt'],
  [`\`\${DIR}/../units/\${name}\``, 'units/x.service'],
  ["toMatchFileSnapshot('../pages/x.md')", 'pages/x.md'],
  ["readFileSync('pages/x.md')", 'pages/x.md'],
  ["import '../b/reader.ts'", 'b/x.txt'],
  ["join(DIR, '..', 'cli', 'tsswarm')", 'b/deep.ts'],
  ['', 'a/x.test.ts'],
])('a test with %j is selected by %s', (text, changed) => {
  const files = {
    'a/x.test.ts': text,
    'a/other.test.ts': "import './other.ts'",
    'b/used.ts': "import './deep.ts'",
    'b/deep.ts': "import './used.ts'",
    'b/reader.ts': "join(DIR, 'x.txt')",
    'cli/main.ts': "import '../b/used.ts'",
  }

  expect(selectIn(files, 'unused.ts', changed).tests).toEqual(
    new Map([['a/x.test.ts', expect.any(String)]]),
  )
  expect(selectIn(files, changed).tests.get('a/x.test.ts')).toBe(changed)
})

test.each([
  "import type { A } from './changed.ts'",
  "import type {\n  A,\n} from './changed.ts'",
  "// See './changed.ts'.",
  "join(DIR, 'data')",
  `\`\${DIR}/data\``,
])('a test with %j is not selected', (text) => {
  expect(selectIn({ 'a/x.test.ts': text }, 'a/changed.ts').tests.size).toBe(0)
})

test('the simulator runs only after a change to code that it runs', () => {
  const files = {
    'test/sim/main.ts': "import '../../a/used.ts'\njoin(DIR, '..', '..')",
    'a/used.ts': "import './deep.ts'\nimport type { A } from './shape.ts'",
  }

  expect(selectIn(files, 'x.md', 'a/deep.ts').simulatorCause).toBe('a/deep.ts')
  expect(selectIn(files, 'x.md', 'a/shape.ts').simulatorCause).toBeUndefined()
})

test('a test that starts the simulator is selected only by code that the simulator runs', () => {
  const files = {
    'test/sim/main.ts': "import '../../a/used.ts'\njoin(DIR, '..', '..')",
    'test/sim/x.test.ts': "new URL('main.ts', HERE)",
  }

  expect([...selectIn(files, 'a/used.ts').tests.keys()]).toEqual(['test/sim/x.test.ts'])
  expect(selectIn(files, 'a/other.ts').tests.size).toBe(0)
})

test.each(['package-lock.json', 'vitest.config.ts', 'test/patience.ts', 'proto/a/b.proto'])(
  'a change to %s affects everything',
  (path) => {
    const others = ['a/package.json', 'proto/testdata/x.proto']

    expect(findGlobalChange([...others, path])).toBe(path)
  },
)
