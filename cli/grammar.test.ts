/** Tests the rules for the names of commands and flags, the actions, and the help's groups. */
import { expect, onTestFinished, test } from 'vitest'
import { runCli, ScriptedDaemon } from '../test/cli-world.ts'
import { nameOfFlag } from './command.ts'
import { loadAll } from './command-list.ts'
import { complete } from './completion/complete.ts'

const tree = await loadAll()
const commands = tree.flatMap(({ entry, isGroup, commands }) =>
  commands.map((spec) => ({ ...spec, path: isGroup ? `${entry.name} ${spec.name}` : spec.name })),
)
const flags = commands.flatMap(({ path, flags }) =>
  flags.map((flag) => ({ ...flag, path: `${path} --${nameOfFlag(flag.flags)}` })),
)
const DOCKERS =
  /unpause$|commit --pause$|--(?:(?:cpu|stop-grace|health-start)-period|snapshot-interval|stop-timeout)$|(?:stop|restart) --timeout$/

test.each([
  ['settings change with update', / (?:set|settings|edit|change|modify|configure|schedule)$/],
  ['pause and resume are commands', / --(?:pause|resume)$|[ -](?:suspend|unpause|continue)$/],
  ['run does something now', / (?:--)?(?:now|trigger|check)$/],
  ['restore is a command', / --restore$|[ -]recover$/],
  ['a period is an interval', /-(?:every|period|frequency)$/],
])('%s', (_rule, wrong) => {
  const paths = [...commands, ...flags].map(({ path }) => ` ${path}`)

  expect(paths.filter((path) => wrong.test(path) && !DOCKERS.test(path))).toEqual([])
})

test('a length of time is a duration', () => {
  const times = flags.filter(({ flags }) =>
    /-(?:interval|timeout|delay|deadline|after|age) |<(?:MS|SECONDS|MINUTES|HOURS|DAYS)>/.test(
      flags,
    ),
  )

  expect(
    times.filter(({ flags, path }) => !flags.endsWith('<DURATION>') && !DOCKERS.test(path)),
  ).toEqual([])
})

test('no group in any help has more than 20 entries', async () => {
  const paths = new Set([
    '',
    ...tree.map(({ entry }) => entry.name),
    ...commands.map(({ path }) => path),
  ])
  for (const path of paths) {
    const { out } = await runCli('', `${path} --help`.trim().split(' '))
    const sizes = out.split(/^\S.*:$/m).map((group) => group.match(/^ {2}\S/gm)?.length ?? 0)

    expect(out).toContain(`Usage: tsswarm ${path}`)
    expect(Math.max(...sizes), path).toBeLessThanOrEqual(20)
  }
  expect(tree.filter(({ entry }) => entry.group === undefined)).toEqual([])
})

test.each([
  ['stack follow pause a', 'POST /tsswarm/v1/stacks/a/follow/pause'],
  ['stack follow -q pause a', 'POST /tsswarm/v1/stacks/a/follow/pause'],
  ['stack follow resume --retry -d a', 'POST /tsswarm/v1/stacks/a/follow/resume?retry=true'],
  ['stack follow run a --detach=true', 'POST /tsswarm/v1/stacks/a/follow/check'],
  ['stack follow pause run', 'POST /tsswarm/v1/stacks/run/follow/pause'],
  ['stack follow run --off', 'DELETE /tsswarm/v1/stacks/run/follow'],
  ['stack follow run', 'GET /tsswarm/v1/branches?stack=run'],
  ['service follow resume --retry -d a', 'POST /tsswarm/v1/services/id/follow/resume?retry=true'],
  ['service follow run -d a', 'POST /tsswarm/v1/services/id/follow/check'],
])('"%s" sends %s', async (line, call) => {
  const daemon = await ScriptedDaemon.start(() => ({ body: { ID: 'id' } }))
  onTestFinished(() => daemon.close())

  await daemon.run(line.split(' '))

  expect(daemon.calls).toContain(call)
})

test('completion offers the actions and their flags', async () => {
  const suggest = async (line: string) =>
    (await complete(line.split(' '), { tree, listNames: async () => [] })).candidates.map(
      ({ text }) => text,
    )

  expect(await suggest('stack f')).toEqual(['follow'])
  expect(await suggest('stack follow ')).toEqual(['pause', 'resume', 'run'])
  expect(await suggest('stack follow --re')).toEqual(['--repository'])
  expect(await suggest('stack follow resume --re')).toEqual(['--retry'])
})
