/** Tests which images a backup of the swarm sends, and that no part goes while a backup needs it. */
import { expect, test } from 'vitest'
import { type Blob, listUnusedParts, type Part, planParts } from './backup-parts.ts'

const blob = (digest: string, sizeBytes = 10): Blob => ({ digest, sizeBytes })
const FORMER: readonly Part[] = [
  { name: 'base', blobs: [blob('a', 90), blob('b')] },
  { name: 'app', blobs: [blob('c')] },
]

test.each([
  ['nothing has changed', 'abc', ['base', 'app'], []],
  ['a layer is new', 'abcd', ['base', 'app'], ['d']],
  ['a small share of a part is unneeded', 'ac', ['base', 'app'], []],
  ['most of a part is unneeded', 'bc', ['app'], ['b']],
  ['no image is left', '', [], []],
])('a backup sends only what it must if %s', (_, digests, kept, fresh) => {
  const plan = planParts(
    [...digests].map((digest) => blob(digest)),
    FORMER,
  )

  expect(plan.kept.map(({ name }) => name)).toEqual(kept)
  expect(plan.fresh.flat().map(({ digest }) => digest)).toEqual(fresh)
})

test('a part has a limited size and number of blobs', () => {
  const count = (length: number, sizeBytes: number): readonly number[] =>
    planParts(
      Array.from({ length }, (_, at) => blob(String(at), sizeBytes)),
      [],
    ).fresh.map((part) => part.length)

  expect([count(501, 1), count(3, 2 ** 29)]).toEqual([
    [500, 1],
    [2, 1],
  ])
})

test('a part is unused if no backup names it, and two backups have followed it', () => {
  const parts = Object.entries({ named: 1, orphan: 2, young: 4 }).map(([name, wallMs]) => ({
    name,
    wallMs,
  }))
  const backups = [
    { wallMs: 3, partNames: ['named'] },
    { wallMs: 5, partNames: [] },
  ]

  expect(listUnusedParts(parts, backups)).toEqual([{ name: 'orphan', wallMs: 2 }])
  expect(listUnusedParts(parts, backups.slice(1))).toEqual([])
})
