/**
 * Tests the comparison with Docker Compose without containers: that its stories cover the schema,
 * that its excuses are in the manual, and that they hide no loss of data.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { SERVICE_KEYS } from '../../lib/compose/schema.ts'
import { compare, EXCUSES } from './differences.ts'
import { type Answers, STEPS } from './play.ts'
import { findAnswers, RECORDED_SEEDS, RECORDINGS } from './recording.ts'
import { KEYS, LEFT_OUT } from './service-keys.ts'
import { newStory, type Story } from './story.ts'

const DOCS = join(import.meta.dirname, '..', '..', 'docs')
const STORIES = RECORDED_SEEDS.map(newStory)

function getAnswers(story: Story): Answers {
  const advice = 'the story has changed: run "npm run compose:compare -- --record"'
  return defined(findAnswers(RECORDINGS, story), advice)
}

test('each excuse names a row of the table in the manual, which has at most 15', () => {
  const page = readFileSync(join(DOCS, 'compose-files.md'), 'utf8')
  const section = page.split('\n## ').find((each) => each.startsWith('Differences from')) ?? ''
  const rows = [...section.matchAll(/^\| ([^|]+) \|/gm)].slice(1).map(([, subject]) => subject)

  expect(rows).toEqual(expect.arrayContaining(Object.keys(EXCUSES)))
  expect(rows.length).toBeLessThanOrEqual(15)
})

test('each service key of the schema is drawn, refused, or left out for a reason', () => {
  const reference = readFileSync(join(DOCS, 'reference', 'compose.md'), 'utf8')
  const refused = [...reference.matchAll(/^\| `(\w+)` \| refused/gm)].map(([, key]) => key)
  const drawn = Array.from({ length: 300 }, (_, seed) => newStory(seed).services)
    .flat()
    .flatMap(({ keys }) => Object.keys(keys))

  expect(new Set(drawn)).toEqual(new Set(Object.keys(KEYS)))
  expect(new Set([...drawn, ...refused, ...Object.values(LEFT_OUT).flat()])).toEqual(
    new Set(Object.keys(SERVICE_KEYS)),
  )
})

test.each(STORIES)('Compose has played story $seed to its end', (story) => {
  const answers = getAnswers(story)

  expect(Object.keys(answers)).toEqual(STEPS)
  expect(compare({ story, compose: answers, swarm: answers })).toEqual({
    rows: new Set(),
    faults: [],
  })
})

test.each([
  ['a variable', / variable /],
  ['the user', / user$/],
  ['a file that a service has written to its data', / text \/(?:data|srv\/other)\/by-/],
  ['a mounted file', / text \/etc\/app\/main.conf/],
  ['the name of another service', /^(?:app|web) name db:/],
  ['a published port', / port$/],
])('no row excuses the loss of %s', (_, pattern) => {
  const steps = ['repeat', 'change', 'revive'] as const
  const losses = STORIES.flatMap((story) => {
    const compose = getAnswers(story)
    const isOfServer = (name: string): boolean =>
      story.services.some((each) => name.startsWith(each.name) && !each.isJob)
    return steps.flatMap((step) =>
      Object.keys(compose[step] ?? {})
        .filter((name) => pattern.test(name) && isOfServer(name))
        .map((name) => {
          const { [name]: _lost, ...rest } = compose[step] ?? {}
          return compare({ story, compose, swarm: { ...compose, [step]: rest } }).faults.length
        }),
    )
  })

  expect(new Set(losses)).toEqual(new Set([1]))
})
