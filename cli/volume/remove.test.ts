/** Tests `volume rm` and `volume inspect` for a volume that is on other nodes than the one asked. */
import { expect, onTestFinished, test } from 'vitest'
import { type CliOptions, runCli, ScriptedDaemon } from '../../test/cli-world.ts'

const place = (name: string, NodeState = 'ready') => ({
  NodeID: `id-${name}`,
  Node: name,
  NodeState,
})
const AT_HOME = { Name: 'trial', Home: place('h2'), Nodes: [place('h2'), place('h3')] }
const ALONE = { Name: 'trial', Nodes: [place('h2')] }

/** The asked node lacks the volume. Returns the result with the nodes that were told to remove it. */
async function run(status: object | undefined, line: string, options: CliOptions = {}) {
  const daemon = await ScriptedDaemon.start(({ call, headers }) => {
    if (call.includes('/tsswarm/v1/'))
      return status ? { body: Object(status) } : { status: 503, body: { message: 'no manager' } }
    if (headers['tsswarm-node'] === 'id-h2' || call.includes('force=1')) return { body: {} }
    return { status: 404, body: { message: 'get trial: no such volume' } }
  })
  onTestFinished(() => daemon.close())
  const result = await runCli(daemon.host, line.split(' '), options)
  const removals = daemon.asked.filter(({ call }) => call.startsWith('DELETE'))
  return { ...result, nodes: removals.flatMap(({ headers }) => headers['tsswarm-node'] ?? []) }
}

test.each([AT_HOME, ALONE])('a confirmed removal happens at the node of %j', async (status) => {
  const asked = await run(status, 'volume rm trial', { answer: 'y\n' })

  expect(asked).toMatchObject({ code: 0, out: 'trial\n', nodes: ['id-h2'] })
  expect(asked.err).toContain('all data in trial (on h2)')
  for (const options of [{}, { answer: 'y\n' }])
    expect(await run(status, 'volume rm --yes trial', options)).toMatchObject({
      code: 1,
      nodes: [],
      err: expect.stringContaining("run 'tsswarm --node h2 volume rm trial'"),
    })
  expect(await run(status, 'volume rm trial', { answer: 'n\n' })).toMatchObject({
    code: 1,
    nodes: [],
  })
})

test.each([
  [AT_HOME, 'volume rm trial', 1, "is on h2: run 'tsswarm --node h2 volume rm trial'"],
  [AT_HOME, 'volume rm --force --yes trial', 0, "run 'tsswarm --node h2 volume rm trial'"],
  [AT_HOME, 'volume inspect trial', 1, "run 'tsswarm --node h2 volume inspect trial'"],
  [{ ...AT_HOME, Home: undefined }, 'volume rm --yes trial', 1, 'is on h2, h3: '],
  [{ ...AT_HOME, Home: place('h2', 'down') }, 'volume rm --yes trial', 1, 'volume forget trial'],
  [{ ...ALONE, Nodes: [place('h2', 'down')] }, 'volume rm --yes trial', 1, 'h2, which is down'],
  [undefined, 'volume rm --yes trial', 1, 'get trial: no such volume'],
])('no other node loses data without consent: %#', async (status, line, code, advice) => {
  expect(await run(status, line)).toMatchObject({
    code,
    nodes: [],
    err: expect.stringContaining(advice),
  })
})

test('a removal that waits for the last backup says so', async () => {
  const looked = Promise.withResolvers<void>()
  const daemon = await ScriptedDaemon.start(async ({ call }) => {
    if (call.startsWith('DELETE')) return looked.promise.then(() => ({ body: {} }))
    looked.resolve()
    return { body: { ...AT_HOME, Operation: { Kind: 'backup' } } }
  })
  onTestFinished(() => daemon.close())

  expect(await runCli(daemon.host, ['volume', 'rm', 'trial'])).toMatchObject({
    out: 'trial\n',
    err: expect.stringContaining('gets its last backup first'),
  })
})

test('a removal whose data is kept names the way back, beside the usual output', async () => {
  const daemon = await ScriptedDaemon.start(() => ({ body: { IsKept: true } }))
  onTestFinished(() => daemon.close())

  expect(await runCli(daemon.host, '--node h2 volume rm trial'.split(' '))).toMatchObject({
    out: 'trial\n',
    err: expect.stringContaining("'tsswarm volume adopt trial h2' brings it back"),
  })
})

test('the hint that frees the room of a removed volume names its copy', async () => {
  const Copies = [1, 3].map((Epoch) => ({ ...place('h2'), Epoch, Origin: 'removed' }))
  const daemon = await ScriptedDaemon.start(({ call }) => ({
    body: call.startsWith('DELETE') ? { IsKept: true } : { Name: 'trial', Copies },
  }))
  onTestFinished(() => daemon.close())

  const { err } = await runCli(daemon.host, '--node h2 volume rm trial'.split(' '))

  expect(err).toContain("'tsswarm volume discard trial --copy 3' frees")
})

test('a removal never leaves the node that the user has named', async () => {
  expect(await run(AT_HOME, '--node h1 volume rm trial', { answer: 'y\n' })).toMatchObject({
    code: 1,
    nodes: ['h1'],
    err: expect.stringContaining('--node h2'),
  })
})

test.each([
  ['exited', { 'com.docker.swarm.service.name': 'db' }, true],
  ['running', { 'com.docker.swarm.service.name': 'db' }, false],
  ['exited', {}, false],
])('a removal says how to get rid of ended tasks (%s, %j)', async (State, Labels, isAdvised) => {
  const message = 'remove trial: volume is in use - [t1]'
  const daemon = await ScriptedDaemon.start(({ call }) =>
    call.startsWith('DELETE')
      ? { status: 409, body: { message } }
      : { body: [{ Id: 't1', State, Labels }] },
  )
  onTestFinished(() => daemon.close())

  const { code, err } = await runCli(daemon.host, ['volume', 'rm', 'trial'])

  expect([code, err.includes(message)]).toEqual([1, true])
  expect(err.includes("'tsswarm service rm db'")).toBe(isAdvised)
})
