/**
 * The careless operator must find the known losses of the release in `released-code.ts`. A change to its
 * random choices gives each seed another story: find new seeds with `--careless --released --seeds`.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { beforeAll, expect, test } from 'vitest'

const LOSSES = [
  ['a restore of the swarm after a failover', 258, 'CO1: a restored swarm uses older data'],
  ['a restore of a volume whose home is down', 10, 'CO2: h2 deletes its standby'],
  ['a failover after a time without a leader', 39, 'CO5: the stated loss is only'],
  ['a long reboot of the home', 47, 'CO4: a planned stop loses writes'],
  ['a deployment without the settings', 1, 'CO3: shop_data loses its setting standbys'],
  ['a second task on the database', 106, 'CO6: two tasks write'],
] as const

/** The release is loaded through a hook of Node.js, which the test runner's modules bypass. */
const PROGRAM = `
  const { useReleasedCode } = await import('../../released-code.ts')
  const { runCareless } = await import(useReleasedCode(import.meta.resolve('./story.ts')))
  for (const seed of [${LOSSES.map(([, seed]) => seed)}])
    for (const violation of runCareless(seed).violations) console.log('seed', seed + ':', violation)
`
let output = ''

beforeAll(async () => {
  const args = ['--input-type=module', '--eval', PROGRAM]
  output = (await promisify(execFile)(process.execPath, args, { cwd: import.meta.dirname })).stdout
})

test.each(LOSSES)(
  'the careless operator finds the harm that %s does in the release',
  (_, seed, message) => {
    expect(output).toContain(`seed ${seed}: ${message}`)
  },
)
