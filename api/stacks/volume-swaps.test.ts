/** Tests which deployments need a confirmation, because a service would start without its data. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { isProduction } from '../../manager/model/production.ts'
import { findVolume } from '../../manager/model/volumes/homes.ts'
import { removeVolume } from '../../manager/volumes/removal.ts'
import { deployAs, startProduction } from '../../test/production-swarm.ts'
import type { StackSwarm } from '../../test/stack-swarm.ts'

const SWAP = 'shop_db would swap volume shop_pgdata for shop_pg_data, which is new and empty'

function fileOf(mounts: string, service = 'db'): string {
  return `services: { ${service}: { image: x, volumes: [${mounts}] } }
volumes: { pgdata: , pg_data: , copy: { name: copy }, theirs: { name: other_pgdata } }`
}

async function start(): Promise<StackSwarm> {
  const swarm = await startProduction()
  await deployAs(swarm, fileOf('pgdata:/d'), 'shop')
  return swarm
}

function getSource(swarm: StackSwarm): string | undefined {
  return swarm.getService('db').spec?.task?.container?.mounts[0]?.source
}

test.each([
  ['a mistyped name', fileOf('pg_data:/d'), SWAP],
  ['a new name at a new folder', fileOf('pg_data:/e'), SWAP],
  ['the old volume at another folder', fileOf('pg_data:/d, pgdata:/old'), SWAP],
  ['a renamed service', fileOf('pg_data:/d', 'pg'), SWAP.replace('shop_db', 'shop_pg')],
  ['a forgotten mount', fileOf(''), 'shop_db would start without the data in volume shop_pgdata'],
  ['an anonymous volume', fileOf('/d'), 'would start without the data'],
  ["another stack's volume", fileOf('theirs:/d'), 'other_pgdata, which is in use outside'],
])('%s is refused until the flag names the volume', async (_case, file, text) => {
  const swarm = await start()
  await deployAs(swarm, fileOf('pgdata:/d'), 'other')

  const plan = await deployAs(swarm, file, '--prune --plan shop')
  const refused = await deployAs(swarm, file, '--prune --leave-volume wrong shop')

  expect([plan.code, refused.code, getSource(swarm)]).toEqual([2, 1, 'shop_pgdata'])
  for (const { err } of [plan, refused])
    expect(err).toMatch(new RegExp(`${text}.*--accept-loss shop_pgdata`))
  expect((await deployAs(swarm, file, '--prune --leave-volume shop_pgdata shop')).code).toBe(0)
})

test.each([
  ['a further volume', fileOf('pgdata:/d, pg_data:/e')],
  ['another folder', fileOf('pgdata:/e')],
  ['a volume with data', fileOf('copy:/d')],
  ['a folder of the host', fileOf('/srv/db:/d')],
  ['a renamed service', fileOf('pgdata:/d', 'pg')],
  ['a removed service', fileOf('', 'web')],
])('%s needs no confirmation', async (_case, file) => {
  const swarm = await start()
  swarm.reportVolumes('node1', ['copy'])

  expect(await deployAs(swarm, file, '--prune shop')).toMatchObject({ code: 0 })
})

test.each([
  ['y\n', 0, 'shop_pg_data'],
  ['\n', 1, 'shop_pgdata'],
])('a terminal asks, and gets the answer %j', async (answer, code, source) => {
  const swarm = await start()

  const result = await deployAs(swarm, fileOf('pg_data:/d'), 'shop', { answer })

  expect(result.err).toContain(`WARNING! ${SWAP}`)
  expect([result.code, getSource(swarm)]).toEqual([code, source])
})

test.each([
  'stack rollback --detach shop',
  'service rollback --detach shop_db',
  'service update --detach --no-resolve-image --mount-add src=shop_pgdata,dst=/d shop_db',
])('"%s" does not return to an outdated volume without the flag', async (line) => {
  const swarm = await start()
  await deployAs(swarm, fileOf('pg_data:/d'), '--accept-loss shop_pgdata shop')

  const refused = await swarm.cli.run(...line.split(' '))
  const source = getSource(swarm)
  const accepted = await swarm.cli.run(...line.split(' '), '--accept-loss', 'shop_pg_data')

  expect(refused.err).toMatch(/for shop_pgdata, which lacks what the .*--accept-loss shop_pg_data/)
  expect([refused.code, source]).toEqual([1, 'shop_pg_data'])
  expect([accepted.code, getSource(swarm)]).toEqual([0, 'shop_pgdata'])
})

test('a deployment of the earlier file, and the plan of a rollback, name the outdated volume', async () => {
  const swarm = await start()
  await deployAs(swarm, fileOf('pg_data:/d'), '--accept-loss shop_pgdata shop')

  const { err } = await deployAs(swarm, fileOf('pgdata:/d'), 'shop')
  const plan = await swarm.postAsDocker('/tsswarm/v1/stacks/shop/rollback/plan', {})

  for (const text of [err, Object(plan).Warnings[0]])
    expect(text).toContain('for shop_pgdata, which lacks what the service has written')
})

test("Docker's client gets a refusal that says how to go on, also after stack rm", async () => {
  const swarm = await startProduction()
  const specOf = (Name: string, Source: string) => ({
    Name,
    Labels: { 'com.docker.stack.namespace': 'shop', 'com.docker.stack.image': Name },
    TaskTemplate: {
      ContainerSpec: { Image: 'x', Mounts: [{ Type: 'volume', Source, Target: '/d' }] },
    },
  })
  const create = (name: string, source: string) =>
    swarm.postAsDocker('/services/create', specOf(name, source))
  await create('shop_db', 'shop_pgdata')
  const path = `/services/shop_db/update?version=${swarm.getService('db').meta?.version}`

  const updated = await swarm.postAsDocker(path, specOf('shop_db', 'shop_pg_data'))
  await swarm.cli.run('service', 'rm', 'shop_db')
  const other = await create('shop_cache', 'shop_cache')
  const mistyped = await create('shop_db', 'shop_pg_data')

  const message = `${SWAP}. To go on anyway, run the tsswarm command with --accept-loss shop_pgdata, which deletes no volume`
  expect([updated, mistyped]).toEqual([{ message }, { message }])
  for (const reply of [other, await create('shop_db', 'shop_pgdata')])
    expect(reply).toHaveProperty('ID')
})

test('a swap is refused without production settings too', async () => {
  const swarm = await start()
  await swarm.cli.run('swarm', 'update', '--production=false', '--yes')
  expect(isProduction(swarm.view())).toBe(false)

  const { code, err } = await deployAs(swarm, fileOf('pg_data:/d'), 'shop')

  expect([code, err]).toEqual([1, expect.stringContaining(SWAP)])
})

test("the dashboard's editor is refused too, and its plan names the volumes", async () => {
  const swarm = await start()
  const post = (step: string, more = {}): Promise<unknown> =>
    swarm.postAsDocker(`/tsswarm/v1/stacks/shop/file/${step}`, {
      File: fileOf('pg_data:/d'),
      ...more,
    })

  expect(await post('plan')).toMatchObject({ Swaps: [{ Volume: 'shop_pgdata', Message: SWAP }] })
  expect(await post('deploy')).toMatchObject({ reason: 'leaves-volume', losses: ['shop_pgdata'] })
  expect(await post('deploy', { LeaveVolumes: ['shop_pgdata'] })).toMatchObject({ Revision: 2 })
})

test('a renamed folder is refused', async () => {
  const swarm = await startProduction({})
  await deployAs(swarm, fileOf('./uploads:/d'), 'shop')

  const { err } = await deployAs(swarm, fileOf('./media:/d'), 'shop')

  expect(err).toContain('for shop_dir.media, which lacks what the service has written')
  expect(getSource(swarm)).toBe('shop_dir.uploads')
})

test.each([
  ['pg_data:/d', true],
  ['pgdata:/d', false],
  ['pgdata:/d, pg_data:/e', false],
])('after stack rm, %s is refused: %s', async (mounts, isRefused) => {
  const swarm = await start()
  await swarm.cli.run('stack', 'rm', 'shop')

  const { err } = await deployAs(swarm, fileOf(mounts), 'shop')

  expect(err.includes('without the data in volume shop_pgdata')).toBe(isRefused)
})

test('stack rm is no way around the confirmation', async () => {
  const swarm = await start()
  await swarm.cli.run('stack', 'rm', 'shop')

  const refused = await deployAs(swarm, fileOf('pg_data:/d'), 'shop')
  const confirmed = await deployAs(swarm, fileOf('pg_data:/d'), '--leave-volume shop_pgdata shop')

  expect([refused.code, confirmed.code]).toEqual([1, 0])
  expect(refused.err).toMatch(/without the data in volume shop_pgdata.*--accept-loss shop_pgdata/)
})

test.each([
  ['./data', './data/mysq', false, 'swap the folder mysql of volume shop_dir.data for mysq'],
  ['./dta', './data/mysql', false, 'shop_app would swap volume shop_dir.data for shop_dir.dta'],
  ['./data', './data/mysq', true, 'with folder mysq of volume shop_dir.data, and without mysql'],
  ['./dta', './data/mysql', true, 'without the data in volume shop_dir.data'],
])(
  'nested folders with %s and %s are refused, after stack rm: %s',
  async (a, b, isRemoved, text) => {
    const nested = (outer: string, inner: string): string =>
      `services: { app: { image: x, volumes: [${outer}:/d] }, db: { image: x, volumes: [${inner}:/d] } }`
    const swarm = await startProduction({})
    await deployAs(swarm, nested('./data', './data/mysql'), 'shop')
    if (isRemoved) await swarm.cli.run('stack', 'rm', 'shop')

    const refused = await deployAs(swarm, nested(a, b), 'shop')
    const confirmed = await deployAs(swarm, nested(a, b), '--leave-volume shop_dir.data shop')

    expect([refused.code, refused.err]).toEqual([1, expect.stringContaining(text)])
    expect(confirmed.code).toBe(0)
  },
)

test.each(['./data/mysql:/d', './data/mysql:/d, ./data/logs:/l', ''])(
  'after stack rm, the nested folders "%s" need no confirmation',
  async (inner) => {
    const nested = (mounts: string): string =>
      `services: { app: { image: x, volumes: [./data:/d] }, db: { image: x, volumes: [${mounts}] } }`
    const swarm = await startProduction({})
    await deployAs(swarm, nested('./data/mysql:/d'), 'shop')
    await swarm.cli.run('stack', 'rm', 'shop')

    expect(await deployAs(swarm, nested(inner), 'shop')).toMatchObject({ code: 0 })
  },
)

function withKey(mounts: string, key: string): string {
  return fileOf(mounts).replace('image: x', `image: x, ${key}`)
}

test.each([
  ['a refusal of the managers', 'working_dir: here', /working directory/],
  ['a fault of the file', 'colour: red', /unknown key "colour"/],
])('a swap is listed with %s, unless it is confirmed', async (_case, key, fault) => {
  const swarm = await start()
  const File = withKey('pg_data:/d', key)
  const post = async (more = {}): Promise<string> =>
    Object(await swarm.postAsDocker('/tsswarm/v1/stacks/shop/file/deploy', { File, ...more }))
      .message

  const open = [(await deployAs(swarm, File, 'shop')).err, await post()]
  const confirmed = [
    (await deployAs(swarm, File, '--leave-volume shop_pgdata shop')).err,
    await post({ LeaveVolumes: ['shop_pgdata'] }),
  ]

  for (const text of [...open, ...confirmed]) expect(text).toMatch(fault)
  expect([...open, ...confirmed].map((text) => text.includes(SWAP))).toEqual([
    true,
    true,
    false,
    false,
  ])
})

test.each([
  ['a refused mount', withKey('"pgdata:/d:x:y"', 'working_dir: here')],
  [
    'a refused volume',
    withKey('pgdata:/d', 'working_dir: here').replace('pgdata: ,', 'pgdata: 5,'),
  ],
  [
    'too many replicas',
    withKey('pgdata:/d, "s:/s"', 'deploy: { replicas: 99999999999 }').replace(
      'pgdata: ,',
      'pgdata: , s: { name: "s{{.Task.Slot}}" },',
    ),
  ],
])('%s does not count as a swap', async (_case, File) => {
  const swarm = await start()

  const { code, err } = await deployAs(swarm, File, 'shop')
  const reply = await swarm.postAsDocker('/tsswarm/v1/stacks/shop/file/deploy', { File })

  expect(code).toBe(1)
  for (const text of [err, Object(reply).message]) {
    expect(text).toContain('compose.yaml:')
    expect(text).not.toContain('--accept-loss')
  }
})

test('a deployment after volume rm says how to get the former files back', async () => {
  const file = 'services: { db: { image: x, volumes: ["data:/d"] } }\nvolumes: { data: }'
  const swarm = await startProduction({})
  await deployAs(swarm, file, 'shop')
  await swarm.cli.run('stack', 'rm', 'shop')
  const volume = defined(findVolume(swarm.view(), 'shop_data'), 'it has a home')
  const moment = { view: swarm.view(), now: 1, wallMs: 1, random: newSeededRandom(1) }
  const object = removeVolume(moment, volume)
  swarm.cli.backend.commit([{ kind: 'update', table: 'volumes', object }])

  const [first, second] = [await deployAs(swarm, file, 'shop'), await deployAs(swarm, file, 'shop')]

  expect(first.err).toMatch(
    /does not use its files from before.*volume adopt shop_data h1 --copy 1/,
  )
  expect(second.err).not.toContain('was removed')
})
