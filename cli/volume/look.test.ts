/** Tests `volume look` with the real API: which copy a node is asked for, and who may ask. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { newStreamPair } from '../../node/io/stream-pair.ts'
import type { FromContainer, LookAtCopy, ToContainer } from '../../proto/gen/container-streams.ts'
import { emptyNodeCopy } from '../../proto/gen/objects.ts'
import { emptyKeptCopy, emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { node } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { TokenWorld } from '../../test/token-world.ts'

const ENTRY = { Name: 'base', IsFolder: true, Size: 0, ModifiedAt: '2026-03-03T09:14:00Z' }
const OUTPUT = { kind: 'stdout', data: Buffer.from(`${JSON.stringify(ENTRY)}\n`) } as const

let world: TokenWorld
let cli: CliSwarm
let asked: LookAtCopy[]
let answers: FromContainer['body'][]

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  cli = await CliSwarm.start(world.backend)
  asked = []
  answers = [
    { kind: 'started', started: { pid: 0 } },
    { kind: 'output', output: OUTPUT },
    { kind: 'exit', exit: { exitCode: 0 } },
  ]
  const known = world.backend.store.view().nodes.get('node2')
  const standby = {
    ...emptyNodeCopy,
    kind: 'standby',
    name: 'db',
    volumeId: 'v1',
    epoch: 3,
    key: 'v1.3.standby',
  } as const
  const description = { ...known?.description, volumeSupport: { copies: [standby], volumes: [] } }
  const kept = { ...emptyKeptCopy, nodeId: 'node2', reason: 'diverged' } as const
  const copies = [
    { ...kept, epoch: 1 },
    { ...kept, epoch: 2, key: 'db.unknown.5' },
  ]
  const object = { ...emptySwarmVolume, id: 'v1', name: 'db', nodeId: 'node1', epoch: 3, copies }
  world.backend.commit([
    { kind: 'update', table: 'nodes', object: node({ ...known, description }) },
    { kind: 'create', table: 'volumes', object },
  ])
  world.backend.container = () => {
    const { near, far } = newStreamPair<FromContainer, ToContainer>()
    const serve = async (): Promise<void> => {
      for await (const { body } of far) {
        if (body?.kind === 'lookAtCopy') asked.push(body.lookAtCopy)
        for (const answer of answers) await far.send({ body: answer })
      }
    }
    serve().catch(() => undefined)
    return Object.assign(near, { close: () => near.cancel() })
  }
})

afterEach(() => cli.close())

const look = (args: string) => cli.run('volume', 'look', ...args.split(' '))

test.each([
  ['db node1', { key: '', path: '/' }],
  ['db node2 base', { key: 'v1.3.standby', path: 'base' }],
  ['db node2 --copy 1', { key: 'v1.1' }],
  ['db node2 --copy 2', { key: 'db.unknown.5' }],
])('volume look %s lists %j', async (args, wanted) => {
  expect(await look(args)).toMatchObject({
    err: '',
    out: expect.stringMatching(/^base\/ +2026-03-03 09:14/m),
  })
  expect(asked).toMatchObject([{ name: 'db', mode: 'list', ...wanted }])
})

test.each([
  ['db node2 --copy 9', 'has no copy 9 of volume db'],
  ['other node2', 'has no copy of volume other'],
  ['db node2 --mount -o file', '--output cannot be combined with --mount'],
])('volume look %s is refused before a node is asked', async (args, message) => {
  expect((await look(args)).err).toContain(message)
  expect(asked).toEqual([])
})

test.each([0, 2])('a failure after %i messages of an archive fails the command', async (at) => {
  answers.splice(at, 3, { kind: 'refusal', refusal: { code: 'not-found', message: 'it is gone' } })

  const { code, err } = await look('db node2 -o /dev/null')

  expect([code, err]).toEqual([1, expect.stringContaining(at ? 'its log names' : 'it is gone')])
  expect(asked).toMatchObject([{ mode: 'archive' }])
})

test('only an administrator may look', async () => {
  const ask = await world.asNew({ Role: 'deploy' })

  expect((await ask('POST /tsswarm/v1/volumes/db/look', { Node: 'node2' })).status).toBe(403)
})

test('a prune names the volume that it leaves, because it has a home', async () => {
  await cli.run('volume', 'create', 'db')

  expect((await cli.run('volume', 'prune', '-af')).err).toMatch(/have or had a home.*: db\./)
})
