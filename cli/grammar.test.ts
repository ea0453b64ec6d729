/** Tests the rules for the names of commands and flags, the former spellings, and the help's groups. */
import { expect, onTestFinished, test } from 'vitest'
import type { Json } from '../lib/json/json.ts'
import { runCli, ScriptedDaemon } from '../test/cli-world.ts'
import { nameOfFlag } from './command.ts'
import { loadAll } from './command-list.ts'
import { complete } from './completion/complete.ts'
import { writePages } from './man/page.ts'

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

/** Leaves out the search for a followed object with an action's name, which gets `followed`. */
async function record(line: string, followed: readonly Json[] = []) {
  const isSearch = (call: string): boolean => /^GET \S*\/(?:branches$|services\?)/.test(call)
  const daemon = await ScriptedDaemon.start(({ call }) => ({
    body: isSearch(call) ? followed : { ID: 'id' },
  }))
  onTestFinished(() => daemon.close())
  const result = await daemon.run(line.split(' '))
  return {
    ...result,
    asked: daemon.asked
      .filter(({ call }) => !isSearch(call))
      .map(({ call, body }) => ({ call, body })),
  }
}

const TO = '/b --password-secret pw'

test.each([
  [
    `volume set v --backup-to ${TO} --backup-every 24h --check-every=7d`,
    `volume update v --backup-to ${TO} --backup-interval 1d --check-interval 1w`,
  ],
  [
    `backup schedule --to ${TO} --every 1d --check-every 2d`,
    `backup update --to ${TO} --interval 1d --check-interval 2d`,
  ],
  ['backup schedule', 'backup status'],
  ['backup schedule --resume --json', 'backup resume --json'],
  ['backup now -d', 'backup run -d'],
  ['route settings', 'route inspect'],
  ['route settings --access-log', 'route update --access-log'],
  ['registry login --helper h --renew-every 24h', 'registry login --helper h --renew-interval 1d'],
  ...['service', 'stack'].flatMap((kind): [string, string][] => [
    [`${kind} follow --pause a b`, `${kind} follow pause a b`],
    [`${kind} follow --resume --retry -d a`, `${kind} follow resume --retry -d a`],
    [`${kind} follow --check -d a`, `${kind} follow run a --detach=true`],
    [`${kind} follow -q pause a`, `${kind} follow pause -q a`],
    [`${kind} follow run --pause`, `${kind} follow pause run`],
  ]),
])('"%s" does the same as "%s"', async (former, present) => {
  const result = await record(present)

  expect(result.asked).not.toEqual([])
  expect(await record(former)).toEqual(result)
})

test.each(['service', 'stack'])(
  'a followed %s called pause is listed, and nothing is paused',
  async (kind) => {
    const followed = [{ Stack: 'pause', Spec: { Name: 'pause' }, Following: {} }]

    const { asked, err } = await record(`${kind} follow pause shop`, followed)

    expect(asked).toContainEqual({
      call: expect.stringMatching(/^GET \S*[/=]pause\b/),
      body: undefined,
    })
    expect(asked.filter(({ call }) => !call.startsWith('GET'))).toEqual([])
    expect(err).toContain("To pause, write 'follow --pause'")
  },
)

test('help, completion and man pages show only the present spellings', async () => {
  const suggest = async (line: string) =>
    (await complete(line.split(' '), { tree, listNames: async () => [] })).candidates.map(
      ({ text }) => text,
    )
  const pages = writePages(tree, '1').map(({ text }) => text.replaceAll('\\', ''))

  expect(await suggest('stack f')).toEqual(['follow'])
  expect(await suggest('stack follow ')).toEqual(['pause', 'resume', 'run'])
  expect(await suggest('stack follow --re')).toEqual(['--repository'])
  expect(await suggest('stack follow resume --re')).toEqual(['--retry'])
  expect(pages.filter((text) => /--resume|--restore|-every|volume set\b/.test(text))).toEqual([])
  expect((await runCli('', ['init', '--help'])).out).not.toContain('--restore')
})
