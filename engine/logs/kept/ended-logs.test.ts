/** Tests which files the logs of ended tasks lose. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { task } from '../../../test/build.ts'
import { KeptWorld } from '../../../test/kept-logs.ts'
import { parseLogFileName } from '../log-file.ts'
import { trimEndedLogs } from './ended-logs.ts'

const LARGE = `${'x'.repeat(65_535)}\n`

test.each([
  [800_000, ['1,2,3,4', '1,2,3,4', '1,2,3', '1,2,3,4']],
  [600_000, ['1,2,3,4', '2,3,4', '1,2,3', '1,2,3,4']],
  [0, ['4', '4', '2,3', '1,2,3,4']],
])('within %d bytes, the files %j stay', async (bytesMax, expected) => {
  const world = new KeptWorld()
  const run = (
    name: string,
    texts: readonly string[],
    state: 'failed' | 'running',
    createdMs = 0,
  ) => {
    const { status, meta } = task({ status: { state }, meta: { createdMs } })
    return world.run(name, texts, { status, meta })
  }
  const flood = [LARGE, LARGE, LARGE, LARGE]
  const tasks = [
    run('web', flood, 'failed', 2),
    run('web', flood, 'failed', 1),
    run('db', [LARGE, LARGE, 'the end\n'], 'failed'),
    run('web', flood, 'running'),
  ]

  await trimEndedLogs(world.logDirectory, tasks, bytesMax)

  expect(
    tasks.map(({ id }) => readdirSync(join(world.logDirectory, id)).map(parseLogFileName).join()),
  ).toEqual(expected)
})
