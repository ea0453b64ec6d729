/**
 * Stores what Docker Compose has answered, so that a test needs no Docker. A step is stored as its
 * changes since the step before, in which `false` stands for a fact that is gone.
 */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Facts } from './facts.ts'
import { type Answers, STEPS, type Step } from './play.ts'
import { digestOf, type Story } from './story.ts'

type Changes = Readonly<Record<string, string | false>>
type Recording = { readonly digest: string; readonly steps: Partial<Record<Step, Changes>> }

/** The stories that CI plays. Together they need every excuse in `differences.ts`. */
export const RECORDED_SEEDS: readonly number[] = [13, 19, 21, 74]
export const RECORDINGS: string = join(import.meta.dirname, 'testdata')

/** Returns undefined if the folder has no answers to the story as it is generated today. */
export function findAnswers(folder: string, story: Story): Answers | undefined {
  const path = join(folder, `${story.seed}.json`)
  if (!existsSync(path)) return undefined
  const { digest, steps }: Recording = JSON.parse(readFileSync(path, 'utf8'))
  if (digest !== digestOf(story)) return undefined
  const facts = new Map<string, string>()
  const answers: Answers = {}
  for (const step of STEPS.filter((each) => each in steps)) {
    for (const [name, value] of Object.entries(steps[step] ?? {}))
      if (value === false) facts.delete(name)
      else facts.set(name, value)
    answers[step] = Object.fromEntries(facts)
  }
  return answers
}

export function saveAnswers(folder: string, story: Story, answers: Answers): void {
  const steps: Recording['steps'] = {}
  let before: Facts = {}
  for (const step of STEPS) {
    const facts = answers[step]
    if (facts === undefined) break
    const names = Object.keys({ ...before, ...facts }).filter(
      (name) => facts[name] !== before[name],
    )
    steps[step] = Object.fromEntries(names.sort().map((name) => [name, facts[name] ?? false]))
    before = facts
  }
  const recording: Recording = { digest: digestOf(story), steps }
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, `${story.seed}.json`), `${JSON.stringify(recording, undefined, 2)}\n`)
}
