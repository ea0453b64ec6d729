/**
 * Tests that the reference docs cover every setting and metric, and that the index lists every
 * page.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { daemonCommand } from '../cli/command/daemon.ts'

const ROOT = join(import.meta.dirname, '..')

function read(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8')
}

/** Returns the names in backticks from the first column of the page's tables. */
function listRows(path: string): readonly string[] {
  return [...read(path).matchAll(/^\| (`.*?) \|/gm)].flatMap(([, cell = '']) =>
    [...cell.matchAll(/`([\w-]+)/g)].map(([, name = '']) => name),
  )
}

test('docs/settings.md has every setting of the daemon', () => {
  const settings = (daemonCommand.flags ?? []).map(({ flags }) => /--([\w-]+)/.exec(flags)?.[1])

  expect(settings).toContain('state-dir')
  expect(listRows('docs/settings.md').toSorted()).toEqual(
    settings.filter((name) => name !== 'config').toSorted(),
  )
})

test('docs/metrics.md has every metric', () => {
  const calls = read('node/metrics.ts').matchAll(/\b(?:gauge|counter|count)\(\s*'(\w+)'/g)
  const metrics = [...calls].map(([, name = '']) => name)

  expect(metrics).toContain('swarm_manager_leader')
  expect(listRows('docs/metrics.md').toSorted()).toEqual(metrics.toSorted())
})

test('docs/README.md lists every page', () => {
  const pages = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' }).filter(
    (name) => name.endsWith('.md') && name !== 'README.md',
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
  expect(read('docs/machines.md')).toContain(`\n${commands[1]}\n`)
})
