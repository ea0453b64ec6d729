/** Runs some seeds of the careless operator, and checks that it knows every command of the CLI. */
import { expect, test } from 'vitest'
import { ENTRIES, loadEntry } from '../../../cli/command-list.ts'
import { HARMLESS, ISSUED, ISSUED_AS, ISSUED_LATER, PRESENT_NAMES } from './commands.ts'
import { runCareless } from './story.ts'
import {
  CHECKPOINT_SEEDS_FROM,
  DISK_SEEDS_FROM,
  IMPORT_SEEDS_FROM,
  MIRROR_SEEDS_FROM,
  PREVIEW_SEEDS_FROM,
  PRODUCTION_SEEDS_FROM,
  RELEASE_SEEDS_FROM,
} from './swarm.ts'

const SEEDS = [
  ...Array.from({ length: 30 }, (_, at) => at + 1),
  ...Array.from({ length: 20 }, (_, at) => MIRROR_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => PRODUCTION_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => PREVIEW_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => IMPORT_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => DISK_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => CHECKPOINT_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => RELEASE_SEEDS_FROM + at),
]

test('the careless operator issues every command that is not declared to be harmless', async () => {
  const loaded = await Promise.all(ENTRIES.map(loadEntry))
  const offered = loaded.flatMap(({ entry, commands, isGroup }) =>
    isGroup ? commands.map(({ name }) => `${entry.name} ${name}`) : entry.name,
  )
  const issued = Object.keys(ISSUED).map((name) => PRESENT_NAMES[name] ?? name)
  const known = [issued, ISSUED_LATER, ...Object.values(ISSUED_AS), ...Object.values(HARMLESS)]

  expect(known.flat().toSorted(), 'sort each command in commands.ts').toEqual(offered.toSorted())
  expect(Object.keys(ISSUED)).toEqual(expect.arrayContaining(Object.keys(ISSUED_AS)))
})

test.each(SEEDS)(
  'the careless operator loses no write without being told (seed %i)',
  async (seed) => {
    const { violations, counts } = await runCareless(seed)

    expect(violations).toEqual([])
    expect(counts.get('acknowledged writes')).toBeGreaterThan(20)
  },
)

test('a seed of the careless operator always gives the same trace', async () => {
  const play = async (): Promise<readonly string[]> => {
    const lines: string[] = []
    await runCareless(RELEASE_SEEDS_FROM + 1, (line) => lines.push(line))
    return lines
  }

  expect(await play()).toEqual(await play())
})
