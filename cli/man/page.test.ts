/** Tests that every command has a man page, and that special roff characters are escaped. */
import { expect, test } from 'vitest'
import { loadAll } from '../command-list.ts'
import { writePages } from './page.ts'

const pages = new Map(
  writePages(await loadAll(), '1.2.3').map(({ name, text }) => [name, text] as const),
)

test('the program, each group and each command have a page', async () => {
  const names = (await loadAll()).flatMap(({ entry, isGroup, commands }) => [
    entry.name,
    ...(isGroup ? commands.map((spec) => `${entry.name}-${spec.name.replace(' ', '-')}`) : []),
  ])

  expect([...pages.keys()].sort()).toEqual(
    ['tsswarm.1', ...names.map((name) => `tsswarm-${name}.1`)].sort(),
  )
})

test('a page has usage, flags and examples, with escaped characters', () => {
  const page = pages.get('tsswarm-service-ls.1') ?? ''

  expect(page).toMatch(/^\.TH TSSWARM\\-SERVICE\\-LS 1 "" "tsswarm 1\.2\.3" "tsswarm"\n/)
  expect(page).toContain('.TP\n.B \\-q, \\-\\-quiet\nOnly display IDs\n')
  expect(page).toContain('\\-\\-format \\(aq{{.Name}}: {{.Replicas}}\\(aq\n')
  expect(pages.get('tsswarm-service-create.1')).toContain('.SS Placement\n')
  for (const text of pages.values()) {
    expect(text).toMatch(/^[\n\x20-\x7e]+$/)
    expect(text).not.toMatch(/^'/m)
  }
})
