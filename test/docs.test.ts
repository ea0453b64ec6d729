/** Tests the manual's index, anchors and page lengths, and that it covers every metric. */
import { globSync, readdirSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { expect, test } from 'vitest'
import { formatAnchor } from '../site/markdown.ts'
import { listPages, listSources } from './source-files.ts'

const ROOT = join(import.meta.dirname, '..')
const PAGES = listPages()
/** Every page, and every heading as `page#anchor`. */
const TARGETS = new Set(
  PAGES.flatMap(({ path, text }) => {
    const headings = text.replaceAll(/^```.*?^```/gms, '').match(/(?<=^#{1,6} ).*/gm) ?? []
    return [path, ...headings.map((heading) => `${path}#${formatAnchor(heading)}`)]
  }),
)

function read(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

/** Returns the names in backticks from the first column of the page's tables. */
function listRows(path: string): readonly string[] {
  return [...read(path).matchAll(/^\| (`.*?) \|/gm)].flatMap(([, cell = '']) =>
    [...cell.matchAll(/`([\w-]+)/g)].map(([, name = '']) => name),
  )
}

test('no hand-written page for operators has more than 3,000 words', () => {
  const long = PAGES.filter(({ path }) =>
    /^(?:README|deploy\/|docs\/(?!contributing\/|reference\/|access-table))/.test(path),
  )
    .map(({ path, text }) => ({ path, words: text.trim().split(/\s+/).length }))
    .filter(({ words }) => words > 3_000)

  expect(long).toEqual([])
})

test('the pages in docs/ have at most 80,000 words together', () => {
  const guides = PAGES.filter(({ path }) => posix.dirname(path) === 'docs')

  expect(guides.flatMap(({ text }) => text.trim().split(/\s+/)).length).toBeLessThanOrEqual(80_000)
})

test('every link to a heading has a target', () => {
  const links = PAGES.flatMap(({ path, text }) =>
    [...text.matchAll(/\]\(([\w./-]*)(#[\w-]+)\)/g)].map(([, page, anchor]) => ({
      path,
      target: `${page ? posix.join(posix.dirname(path), page) : path}${anchor}`,
    })),
  )

  expect(links.length).toBeGreaterThan(100)
  expect(links.filter(({ target }) => !TARGETS.has(target))).toEqual([])
})

test('every page and heading that a comment or a message names exists', () => {
  const others = globSync(
    ['proto/*.proto', 'ui/**/*.js', 'deploy/**/*.{sh,yml,yaml,service}', 'cli/tsswarm'],
    { cwd: ROOT },
  )
  const mentions = [
    ...listSources(),
    ...PAGES,
    ...others.map((path) => ({ path, text: read(path) })),
  ]
    .filter(({ path }) => path !== 'test/tidy.test.ts')
    .flatMap(({ path, text }) =>
      (text.match(/\bdocs\/[\w/-]{1,80}\.md(?:#[\w-]+)?/g) ?? []).map((target) => ({
        path,
        target,
      })),
    )

  expect(mentions.length).toBeGreaterThan(100)
  expect(mentions.filter(({ target }) => !TARGETS.has(target))).toEqual([])
})

test('docs/metrics.md has every metric', () => {
  const calls = read('node/metrics.ts').matchAll(/\b(?:gauge|counter|count)\(\s*'(\w+)'/g)
  const metrics = [...calls].map(([, name = '']) => name)

  expect(metrics).toContain('swarm_manager_leader')
  expect(listRows('docs/metrics.md').toSorted()).toEqual(metrics.toSorted())
})

test('docs/README.md lists every page', () => {
  const pages = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' }).filter(
    (name) => name.endsWith('.md') && name !== 'README.md' && !/^reference\/\w+\//.test(name),
  )
  const text = read('docs/README.md')

  expect(pages.filter((name) => !text.includes(`(${name})`))).toEqual([])
})

test('the first commands of the README are those of the first hour, which tests follow', () => {
  const [, block = ''] = /^```sh\n(.*?)\n```/ms.exec(read('README.md')) ?? []
  const commands = block.split('\n')

  expect(commands.length).toBeGreaterThan(2)
  expect(
    read('docs/first-hour.md')
      .split('\n')
      .filter((line) => commands.includes(line)),
  ).toEqual(commands)
  expect(read('docs/machines.md')).toContain(`\n${commands[1]?.split(' --backup-to')[0]}\n`)
})
