/** Tests `volume backups` with the real API, and which node is asked for whom. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { newStreamPair } from '../../node/io/stream-pair.ts'
import type { FromContainer, ListBackups, ToContainer } from '../../proto/gen/container-streams.ts'
import { emptyVolumeSettings } from '../../proto/gen/specs.ts'
import { emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { WALL_MS } from '../../test/backend.ts'
import { node } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { inStack, TokenWorld } from '../../test/token-world.ts'
import { backupTo } from '../../test/volume-swarm.ts'

const OWNER = { swarmId: 'theirs', volumeId: 'v9', series: 0, isContinued: false, copiedFrom: [] }
const MARKS = { owner: OWNER, method: 'live', isEmpty: false, stack: undefined } as const
const BACKUPS = [
  { id: 'aaaa1111', wallMs: WALL_MS - 7_200_000, bytes: 0, marks: undefined },
  { id: 'bbbb2222', wallMs: WALL_MS - 120_000, bytes: 3 << 20, marks: MARKS },
]
const LISTED: FromContainer['body'] = { kind: 'backups', backups: { backups: BACKUPS } }
const OWN = { repository: '/backups', passwordSecret: 'shop_key', credentialsSecret: '' }
const ELSEWHERE = ['--from', '/other', '--password-secret', 'blog_key']

let world: TokenWorld
let cli: CliSwarm
let answers: Record<string, FromContainer['body']>
let asked: (ListBackups & { readonly nodeId: string })[]

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  cli = await CliSwarm.start(world.backend)
  answers = { node1: LISTED, node2: LISTED }
  asked = []
  for (const id of ['node1', 'node2']) setRestic(id, true)
  const labels = new Map(Object.entries(inStack('shop', '').Labels))
  const settings = { ...emptyVolumeSettings, backup: backupTo({ destination: OWN }) }
  const object = {
    ...emptySwarmVolume,
    id: 'v1',
    name: 'shop_data',
    nodeId: 'node2',
    epoch: 1,
    labels,
    settings,
    stated: settings,
  }
  world.backend.commit([{ kind: 'create', table: 'volumes', object }])
  world.backend.container = (nodeId) => {
    const { near, far } = newStreamPair<FromContainer, ToContainer>()
    const serve = async (): Promise<void> => {
      for await (const { body } of far) {
        if (body?.kind === 'listBackups') asked.push({ ...body.listBackups, nodeId })
        await far.send({ body: answers[nodeId] })
      }
    }
    serve().catch(() => undefined)
    return Object.assign(near, { close: () => near.cancel() })
  }
})

afterEach(() => cli.close())

function setRestic(id: string, restic: boolean): void {
  const known = world.backend.store.view().nodes.get(id)
  const object = node({
    ...known,
    description: { ...known?.description, volumeSupport: { restic, volumes: [], copies: [] } },
  })
  world.backend.commit([{ kind: 'update', table: 'nodes', object }])
}

function refusing(code: string, message: string): FromContainer['body'] {
  return { kind: 'refusal', refusal: { code, message } }
}

test("the home lists the backups at the volume's own destination", async () => {
  const { out } = await cli.run('volume', 'backups', 'shop_data')

  expect(out.split('\n').map((line) => line.trimEnd().split(/ {2,}/))).toEqual([
    ['ID', 'TIME', 'CREATED', 'SIZE', 'READ BY', 'METHOD', 'ORIGIN'],
    ['aaaa1111', '2023-11-14 20:13 UTC', '2 hours ago', 'beta'],
    ['bbbb2222', '2023-11-14 22:11 UTC', '2 minutes ago', '3MiB', 'beta', 'live', 'other-swarm'],
    [''],
  ])
  expect(asked).toMatchObject([{ nodeId: 'node2', name: 'shop_data' }])
  expect(Buffer.from(asked[0]?.access?.password ?? []).toString()).toBe('data of shop')
})

test('a volume that is gone is listed from the named repository and node', async () => {
  const { out } = await cli.run('volume', 'backups', 'gone', ...ELSEWHERE, '--node', 'beta', '-q')

  expect(out).toBe('aaaa1111\nbbbb2222\n')
  expect(asked).toMatchObject([{ nodeId: 'node2', name: 'gone', access: { repository: '/other' } }])
})

test('a folder that the home lacks is looked for on other nodes', async () => {
  answers['node2'] = refusing('not-found', 'there is no repository')

  expect(await cli.json('volume', 'backups', 'shop_data')).toMatchObject([
    { Node: 'alpha' },
    { Size: 3 << 20 },
  ])

  answers['node1'] = answers['node2']
  const { err } = await cli.run('volume', 'backups', 'shop_data')
  expect(err).toContain('there is no repository at /backups on beta, alpha')
})

test("a wrong password is the node's answer, and no refusal of the caller", async () => {
  answers['node2'] = refusing('permission-denied', 'the password is wrong')

  const reply = await world.admin('GET /tsswarm/v1/volumes/shop_data/backups')

  expect(reply).toMatchObject({ status: 400, body: { message: 'beta: the password is wrong' } })
  expect(asked).toHaveLength(1)
})

test.each([
  [['gone'], 'volume gone has no repository for backups'],
  [['gone', '--from', 'ftp:x', '--password-secret', 'shop_key'], 'must be /PATH'],
  [['gone', '--from', '/other'], 'add --password-secret'],
  [['shop_data', '--password-secret', 'nope'], 'secret nope does not exist'],
  [['shop_data', '--node', 'alpha'], 'alpha lacks restic'],
  [['shop_data', '--node', ''], '--node must not be empty'],
])('volume backups %j is refused before a node is asked', async (args, message) => {
  setRestic('node1', false)

  expect((await cli.run('volume', 'backups', ...args)).err).toContain(message)
  expect(asked).toEqual([])
})

test('a token needs the volume in its scope, and grants for another destination', async () => {
  const shop = await world.asNew({ Role: 'view', Stacks: ['shop'] })
  const blog = await world.asNew({ Role: 'view', Stacks: ['blog'] })
  const own = 'GET /tsswarm/v1/volumes/shop_data/backups'

  const other = await shop(`${own}?repository=/other&passwordSecret=blog_key`)

  expect(other.status).toBe(403)
  expect(other.text).toContain('--grant host-path=/other --grant secret=blog_key')
  expect((await blog(own)).status).toBe(404)
  expect(asked).toEqual([])
  expect((await shop(own)).status).toBe(200)
})
