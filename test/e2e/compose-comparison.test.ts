/**
 * Plays generated stories with `tsswarm stack deploy`, and compares what their programs see with the
 * recorded answers of real Docker Compose. `test/compose` has the stories and the recordings.
 */
import { expect, onTestFinished, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { compare, EXCUSES } from '../compose/differences.ts'
import { play } from '../compose/play.ts'
import { findAnswers, RECORDED_SEEDS, RECORDINGS } from '../compose/recording.ts'
import { newStory } from '../compose/story.ts'
import { openSwarm } from '../compose/swarm-system.ts'

const CLUSTER = 105

test('the stories differ from Docker Compose in all the ways that the manual lists, and no other', async () => {
  const stories = RECORDED_SEEDS.map(newStory)
  const system = await openSwarm(CLUSTER)
  onTestFinished(() => system.close())

  const answers = await play(system, stories)

  const verdicts = stories.map((story, index) => {
    const compose = defined(findAnswers(RECORDINGS, story), 'the story is recorded')
    return { seed: story.seed, ...compare({ story, compose, swarm: answers[index] ?? {} }) }
  })
  expect(verdicts.flatMap(({ seed, faults }) => faults.map((each) => `${seed} ${each}`))).toEqual(
    [],
  )
  expect(new Set(verdicts.flatMap(({ rows }) => [...rows]))).toEqual(new Set(Object.keys(EXCUSES)))
})
