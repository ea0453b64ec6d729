/** Runs some seeds of the careless operator, and checks that it knows every command of the CLI. */
import { expect, test } from 'vitest'
import { ENTRIES, loadEntry } from '../../../cli/command-list.ts'
import { HARMLESS, ISSUED, ISSUED_AS, ISSUED_LATER, PRESENT_NAMES } from './commands.ts'
import { runCareless } from './story.ts'
import {
  IMPORT_SEEDS_FROM,
  MIRROR_SEEDS_FROM,
  PREVIEW_SEEDS_FROM,
  PRODUCTION_SEEDS_FROM,
} from './swarm.ts'

/** These seeds tell stories that few others reach. */
const RARE = [
  37, 117, 132, 177, 318, 1_087, 1_146, 1_184, 1_279, 1_311, 3_070, 3_192, 3_265, 3_394, 3_426,
  3_735, 3_775, 4_119, 4_264, 4_311, 5_067, 5_092, 6_142, 6_313, 8_234, 8_311, 8_952, 9_287, 10_163,
  10_769, 11_741, 12_927, 14_233, 15_312, 17_685, 41_194, 50_034, 50_142, 50_662, 50_789, 51_152,
  51_801, 61_598, 100_555, 100_941, 103_165, 210_167, 210_741, 211_405, 211_410, 211_929, 220_160,
  220_324, 300_101, 300_403, 300_461, 310_873, 311_879, 400_011, 400_032, 312_935,
]
const SEEDS = [
  ...Array.from({ length: 30 }, (_, at) => at + 1),
  ...Array.from({ length: 20 }, (_, at) => MIRROR_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => PRODUCTION_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => PREVIEW_SEEDS_FROM + at),
  ...Array.from({ length: 8 }, (_, at) => IMPORT_SEEDS_FROM + at),
  ...RARE,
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

test.each(SEEDS)('the careless operator loses no write without being told (seed %i)', (seed) => {
  const { violations, counts } = runCareless(seed)

  expect(violations).toEqual([])
  expect(counts.get('acknowledged writes')).toBeGreaterThan(20)
})

test('a seed of the careless operator always gives the same trace', () => {
  const play = (): readonly string[] => {
    const lines: string[] = []
    runCareless(7, (line) => lines.push(line))
    return lines
  }

  expect(play()).toEqual(play())
})
