/** Tests how answers are split into lines. */
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import type { World } from './command.ts'
import { Prompt } from './prompt.ts'

test('an empty answer on a terminal ends its line, also after a hidden answer', async () => {
  const stdin = Readable.from(['secret\r', '\n', 'third\n'])
  const world = { stdin, isStdinTty: true, write: () => {}, print: () => {} }
  const prompt = new Prompt(world as unknown as World)

  const answers = [await prompt.askSecret(''), await prompt.ask(''), await prompt.ask('')]

  expect(answers).toEqual(['secret', '', 'third'])
})
