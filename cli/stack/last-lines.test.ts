/** Tests which task's log explains a failed deployment. */
import { expect, test } from 'vitest'
import { readLastLines } from './last-lines.ts'

test.each([
  ['failed', ['/tasks/new/logs']],
  ['rejected', []],
])('if the newest broken task has the state %s, the logs %j are read', async (State, paths) => {
  const tasks = [
    { ID: 'old', UpdatedAt: '2026-01-01T00:00:00Z', Status: { State: 'failed' } },
    { ID: 'new', UpdatedAt: '2026-02-01T00:00:00Z', Status: { State } },
  ]
  const read: string[] = []
  async function* stream(path: string): AsyncGenerator<Buffer> {
    read.push(path)
    yield Buffer.alloc(0)
  }

  await readLastLines({ get: () => Promise.resolve(tasks), stream }, 'web')

  expect(read).toEqual(paths)
})

test('the frames of a stack trace do not push the error out of the last lines', async () => {
  const task = { ID: 'a', Status: { State: 'failed' }, Spec: { ContainerSpec: { TTY: true } } }
  const frames = Array.from({ length: 30 }, (_, at) => `    at load (app.js:${at})`)
  const log = ['Error: cannot find module left-pad', ...frames, '', 'Node.js v24']
  async function* stream(_path: string, { query = {} }: { query?: object } = {}) {
    yield Buffer.from(`${log.slice(-Number(Object(query).tail)).join('\n')}\n`)
  }

  const lines = await readLastLines({ get: () => Promise.resolve([task]), stream }, 'web')

  expect(lines).toEqual([log[0], frames[0], 'Node.js v24'])
})
