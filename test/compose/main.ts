/**
 * `npm run compose:compare -- FIRST [COUNT]` plays the stories of these seeds on Docker Compose and on
 * tsswarm, and prints each difference that the manual does not list. With `--record`, it stores
 * Compose's answers to the stories of CI instead. It needs root, dockerd and micromamba.
 */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { openCompose } from './compose-system.ts'
import { compare } from './differences.ts'
import { type Answers, play, type System } from './play.ts'
import { findAnswers, RECORDED_SEEDS, RECORDINGS, saveAnswers } from './recording.ts'
import { newStory, type Story } from './story.ts'
import { openSwarm } from './swarm-system.ts'

const CLUSTER = 105
/** This many stories share a host and its reboot. */
const BATCH = 20
/** Compose's answers are kept, so that a run after a fix takes half the time. */
const CACHE = join(import.meta.dirname, '..', '..', '.cache', 'compose')

/** Plays the stories, and stores their answers in the folder. */
async function ask(
  open: () => Promise<System>,
  stories: readonly Story[],
  folder: string,
): Promise<void> {
  if (stories.length === 0) return
  const system = await open()
  const answers = await play(system, stories).finally(() => system.close())
  for (const [index, story] of stories.entries()) saveAnswers(folder, story, answers[index] ?? {})
}

/** Returns the number of stories with a difference. */
async function compareBatch(stories: readonly Story[]): Promise<number> {
  const [theirs, ours] = [join(CACHE, 'docker'), join(CACHE, 'tsswarm')]
  const isKnown = (answers: Answers | undefined): boolean =>
    answers?.return?.['failure'] === undefined && answers?.return !== undefined
  const unknown = stories.filter((story) => !isKnown(findAnswers(theirs, story)))
  await Promise.all([
    ask(openCompose, unknown, theirs),
    ask(() => openSwarm(CLUSTER), stories, ours),
  ])
  let count = 0
  for (const story of stories) {
    const [compose = {}, swarm = {}] = [findAnswers(theirs, story), findAnswers(ours, story)]
    const { rows, faults } = compare({ story, compose, swarm })
    console.log(`seed ${story.seed}: ${faults.length} differences; rows: ${[...rows].join('; ')}`)
    if (faults.length === 0) continue
    console.log(
      [JSON.stringify(story.services.map(({ name, keys }) => [name, keys])), ...faults].join(
        '\n  ',
      ),
    )
    count++
  }
  return count
}

const { values, positionals } = parseArgs({
  options: { record: { type: 'boolean' } },
  allowPositionals: true,
})
const [first = Number.NaN, count = 1] = positionals.map(Number)
if (values.record) await ask(openCompose, RECORDED_SEEDS.map(newStory), RECORDINGS)
else if (!Number.isInteger(first) || !Number.isInteger(count)) {
  console.error('usage: npm run compose:compare -- FIRST [COUNT] | --record')
  process.exitCode = 2
} else {
  const stories = Array.from({ length: count }, (_, index) => newStory(first + index))
  let different = 0
  for (let done = 0; done < count; done += BATCH)
    different += await compareBatch(stories.slice(done, done + BATCH))
  console.log(`${different} of ${count} stories differ. All answers are in ${CACHE}.`)
  process.exitCode = different === 0 ? 0 : 1
}
