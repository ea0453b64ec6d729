/**
 * Enforces the rules of STYLE.md for imports and folders. The table of allowed imports is read from
 * that page. Each rule is first tested on a small example that it must reject.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { expect, test } from 'vitest'
import { importsOf, isUnder, listSources, ROOT, type Source, TOP } from './source-files.ts'

/** Every folder may import these, and each of them may import the ones before it. */
const BASE = ['lib', 'proto', 'rules']
const FOLDER_FILES_MAX = 32

/**
 * Maps each folder to the other folders and files that it is allowed to import. In keys and values,
 * `a` covers subfolders too, and `a/` only the files directly in `a`. The longest matching key
 * applies.
 */
const MAY_IMPORT = new Map(
  [...readFileSync(join(ROOT, 'STYLE.md'), 'utf8').matchAll(/^\| `(.+?)` \| (.*) \|$/gm)].map(
    ([, folder = '', text = '']) => [
      folder,
      text === 'anything' ? TOP : [...text.matchAll(/`(.+?)`/g)].map(([, name = '']) => name),
    ],
  ),
)

/** An import, from the first file or folder to the second. */
type Edge = readonly [string, string]

const edges = listEdges(listSources().filter(({ path }) => !path.endsWith('.test.ts')))
const productEdges = edges.filter(([from]) => !isUnder(from, 'test') && !isUnder(from, 'bench'))

test.each<Edge>([
  ['lib/x.ts', 'proto/y.ts'],
  ['lib/compose/x.ts', 'rules/api/y.ts'],
  ['proto/x.ts', 'rules/y.ts'],
  ['agent/x.ts', 'manager/y.ts'],
  ['manager/scheduler/x.ts', 'manager/allocator/y.ts'],
  ['engine/builds/x.ts', 'api/shape/y.ts'],
  ['api/routes/swarm/x.ts', 'api/server/y.ts'],
  ['node/io/x.ts', 'node/y.ts'],
  ['node/unlisted/x.ts', 'lib/y.ts'],
])('%s may not import %s', (from, to) => {
  expect(directionErrors([[from, to]])).toHaveLength(1)
})

test('every import is allowed', () => {
  expect(edges.length).toBeGreaterThan(1000)
  expect(directionErrors(edges)).toEqual([])
})

test('no files import each other in a circle', () => {
  expect(
    findCircle([
      ['a', 'b'],
      ['b', 'c'],
      ['c', 'b'],
    ]),
  ).toEqual(['b', 'c', 'b'])

  expect(findCircle(productEdges)).toBeUndefined()
})

test.each([2, Infinity])(
  'no folders of `engine` or `node` form a circle, %d levels deep',
  (depth) => {
    const cut = (path: string): string => posix.dirname(path).split('/').slice(0, depth).join('/')
    const between = edges
      .filter(([from]) => isUnder(from, 'engine') || isUnder(from, 'node'))
      .map(([from, to]): Edge => [cut(from), cut(to)])
      .filter(([from, to]) => from !== to)

    expect(findCircle(between)).toBeUndefined()
  },
)

test(`no folder has more than ${FOLDER_FILES_MAX} source files`, () => {
  const paths = listSources()
    .map(({ path }) => path)
    .filter((path) => !path.endsWith('.test.ts') && !isUnder(path, 'test'))
  const full = [...Map.groupBy(paths, (path) => posix.dirname(path))]
    .filter(([, files]) => files.length > FOLDER_FILES_MAX)
    .map(([folder]) => folder)

  expect(full).toEqual([])
})

function listEdges(sources: readonly Source[]): readonly Edge[] {
  return sources.flatMap((source) =>
    importsOf(source)
      .filter((target) => TOP.some((top) => isUnder(target, top)))
      .map((target): Edge => [source.path, target]),
  )
}

/**
 * Returns whether `path` lies in `folder`. If `folder` ends in `/`, only the files directly inside
 * it match.
 */
function isCovered(path: string, folder: string): boolean {
  return folder.endsWith('/') ? posix.dirname(path) === folder.slice(0, -1) : isUnder(path, folder)
}

function directionErrors(imports: readonly Edge[]): readonly string[] {
  const longestFirst = [...MAY_IMPORT].sort(([a], [b]) => b.length - a.length)
  return imports.flatMap(([from, to]) => {
    const row = longestFirst.find(([folder]) => isCovered(from, folder))
    if (row === undefined) return [`${from}: its folder has no row in STYLE.md`]
    const [folder, others] = row
    // No row can give a part of the base more than the base has.
    const rank = BASE.findIndex((each) => isUnder(from, each))
    const allowed = rank < 0 ? [folder, ...BASE, ...others] : BASE.slice(0, rank + 1)
    const isAllowed = allowed.some((each) => isCovered(to, each))
    return isAllowed ? [] : [`${from} may not import ${to}`]
  })
}

/** Returns one circle of imports, with its first member repeated at the end. */
function findCircle(imports: readonly Edge[]): readonly string[] | undefined {
  const outgoing = Map.groupBy(imports, ([from]) => from)
  const finished = new Set<string>()
  const search = (path: readonly string[], next: string): readonly string[] | undefined => {
    if (path.includes(next)) return [...path.slice(path.indexOf(next)), next]
    if (finished.has(next)) return undefined
    for (const [, to] of outgoing.get(next) ?? []) {
      const circle = search([...path, next], to)
      if (circle !== undefined) return circle
    }
    finished.add(next)
    return undefined
  }
  return [...outgoing.keys()].map((from) => search([], from)).find((circle) => circle !== undefined)
}
