/** Tests the flags that set up the following of a tag, and the exit codes of `service follow`. */
import { expect, test } from 'vitest'
import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { at, type Json } from '../../lib/json/json.ts'
import { ScriptedDaemon } from '../../test/cli-world.ts'

const IMAGE = `app:prod@sha256:${'a'.repeat(64)}`

/** Runs a command. Each GET takes the next of the `states`, and the last one stays. */
async function run(args: string, label: string | undefined, ...states: readonly object[]) {
  const Labels = label === undefined ? {} : { [FOLLOW_LABEL]: label }
  const Spec = { Name: 'web', Labels, TaskTemplate: { ContainerSpec: { Image: IMAGE } } }
  let [reads, sent]: [number, Json] = [0, undefined]
  const daemon = await ScriptedDaemon.start(({ call, body }) => {
    if (call.startsWith('POST')) sent = body
    if (call.startsWith('POST')) return { body: {} }
    const state = states[reads++] ?? states.at(-1)
    const Following = state && { Source: 'app:prod', State: 'following', Owner: 'ci', ...state }
    return { body: { ID: 'id1', Spec, Following } }
  })
  const result = await daemon
    .run(['service', ...args.split(' '), 'web'])
    .finally(() => daemon.close())
  return { ...result, calls: daemon.calls, label: at(sent, 'Labels', FOLLOW_LABEL) }
}

test.each([
  ['--follow tag', undefined, 'tag'],
  ['--follow ^2', '^1,interval=5m', '^2,interval=5m'],
  ['--follow-interval 10s --follow-rollback=false', '^1', '^1,interval=10s,rollback=false'],
  ['--follow off', 'tag', undefined],
])('update %s turns the label %s into %s', async (flags, before, after) => {
  expect(await run(`update -d ${flags}`, before)).toMatchObject({ code: 0, label: after })
})

test.each([
  ['update --follow-interval 1m', 'need --follow tag'],
  ['update --follow 1,rollback=false', 'separate the parts of a range with spaces'],
  ['follow --pause', 'unknown flag'],
  ['follow --retry', 'unknown flag'],
  ['follow', 'service web follows no tag'],
])('%s is refused', async (args, message) => {
  const { code, err } = await run(args, undefined)

  expect([code > 0, err]).toEqual([true, expect.stringContaining(message)])
})

test.each([
  ['run', {}, 0, 'is current'],
  ['run', { State: 'failing', Message: 'no such image' }, 1, 'no such image'],
  ['run', { HeldBy: 'failure', Message: 'app:prod is not tried again: exit 1' }, 1, 'exit 1'],
  ['resume', { HeldBy: 'failure', Message: 'app:prod is not tried again: exit 1' }, 0, 'exit 1'],
])('follow %s that ends with %j exits with %i', async (flag, end, code, text) => {
  const waiting = { HeldBy: 'update', Message: 'app:prod waits for the end of the present update' }

  const result = await run(`follow ${flag}`, 'tag', {}, { Checking: true }, waiting, end)

  expect([result.code, result.out + result.err]).toEqual([code, expect.stringContaining(text)])
})

test('the list shows the source, the version, the state and the owner', async () => {
  const { out } = await run('follow', 'tag', { State: 'paused', Message: 'a user paused it' })

  expect(out).toMatch(/web +app:prod +prod@a{12} +paused +ci +a user paused it/)
})
