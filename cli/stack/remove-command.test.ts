/** Tests the question of `stack rm`. */
import { expect, test } from 'vitest'
import { runCli } from '../../test/cli-world.ts'
import { startProduction } from '../../test/production-swarm.ts'

const QUESTION = /^WARNING! .* shop \(1 service\).*volumes stay\.\n.*\[y\/N\] /

test.each([
  ['shop', { answer: '\n' }, 1, QUESTION, 1],
  ['shop', { answer: 'y\n' }, 0, QUESTION, 0],
  ['--yes shop', { answer: 'n\n' }, 0, /^$/, 0],
  ['shop', { stdin: 'n\n' }, 0, /^$/, 0],
  ['shopp', { answer: 'n\n' }, 1, /^[^!]*nothing found in stack: shopp/, 1],
])('stack rm %s with %j exits with %i', async (words, typed, code, err, services) => {
  const swarm = await startProduction()
  await swarm.deploy('services: { web: { image: web } }')

  const result = await runCli(swarm.cli.host, ['stack', 'rm', ...words.split(' ')], typed)

  expect(result).toMatchObject({ code, err: expect.stringMatching(err) })
  expect(swarm.view().services.size).toBe(services)
})
