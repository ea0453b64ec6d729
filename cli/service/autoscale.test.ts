/** Tests autoscaling's flag, Compose key and output against the real API and handlers. */
import { expect, onTestFinished, test } from 'vitest'
import { at, type Json, numberAt, setAt } from '../../lib/json/json.ts'
import { emptyScaleVerdict } from '../../proto/gen/autoscaling.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const AUTOSCALE = 'x-tsswarm: { autoscale: { min: 2, max: 9, cpu: 0.5, shrink_after: 90s } }'
const REPLICAS = ['Mode', 'Replicated', 'Replicas']

const fileOf = (image: string, ...lines: readonly string[]): string =>
  ['services:\n  web:', `image: ${image}`, ...lines].join('\n    ')

async function start(file = fileOf('web:1', AUTOSCALE)) {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  expect(await swarm.deploy(file)).toMatchObject({ code: 0 })
  const run = (command: string) => swarm.cli.run(...command.split(' '))
  const inspect = async (): Promise<Json> =>
    JSON.parse((await run('service inspect shop_web')).out)[0]
  const grow = async (): Promise<void> => {
    const { id, specVersion, autoscaling } = swarm.getService('web')
    const from = autoscaling?.replicas ?? 0
    const scaleVerdict = { ...emptyScaleVerdict, id, specVersion, from, to: 6, reason: 'figures' }
    await swarm.cli.backend.write({ kind: 'scaleVerdict', scaleVerdict })
  }
  const post = (service: Json, spec: Json, query = '') =>
    swarm.postAsDocker(
      `/services/shop_web/update?version=${numberAt(service, 'Version', 'Index')}${query}`,
      spec,
    )
  return { swarm, run, inspect, grow, post, count: () => swarm.listTaskIds().length }
}

test('a decision is explained in ps, inspect and the events', async () => {
  const { run, grow, inspect } = await start()

  await grow()

  expect((await run('service ps shop_web')).err).toMatch(
    /^shop_web is autoscaled between 2 and 9 tasks, for 0.5 CPUs per task\nshop_web grew from 2 to 6: figures \(.* ago\)\n$/,
  )
  expect((await run('service ls')).out).toContain('6/6')
  expect(numberAt(await inspect(), 'Spec', ...REPLICAS)).toBe(6)
  expect((await run('service inspect --pretty shop_web')).out).toMatch(
    /Autoscaling:\s+Tasks:\s+2 to 9.*Shrinks After:\s+1m30s.*grew from 2 to 6/s,
  )
  expect((await run('events --since 1 --until 0s --filter type=service')).out).toMatch(
    /reason=grew from 2 to 6: figures, replicas.new=6, replicas.old=2/,
  )
})

test('deployments and rollbacks keep the number, which is no revision', async () => {
  const { swarm, run, grow, count } = await start(fileOf('web:1', AUTOSCALE, 'scale: 3'))
  expect(count()).toBe(3)
  await grow()

  expect(await swarm.deploy(undefined, '--plan')).toMatchObject({ code: 0 })
  await swarm.deploy()
  await run('service update --detach shop_web')
  expect([swarm.view().stacks.size, swarm.getService('web').history.length]).toEqual([1, 1])

  for (const change of [
    () => swarm.deploy(fileOf('web:2', AUTOSCALE, 'scale: 3')),
    () => run('stack rollback shop'),
    () => run('service update --env-add A=b shop_web'),
    () => run('service rollback shop_web'),
    () => swarm.deploy(fileOf('web:3')),
  ])
    expect([await change(), count()]).toMatchObject([{ code: 0, err: '' }, 6])
})

test('an exported stack deploys without a change', async () => {
  const { swarm, run, grow } = await start()
  await grow()

  const { out } = await run('stack export shop')

  expect(out).toContain('tsswarm.autoscale: min=2,max=9,cpu=0.5,shrink-after=1m30s')
  expect(await swarm.deploy(out, '--plan')).toMatchObject({ code: 0 })
})

test('the flag changes only what it names, and off keeps the number', async () => {
  const { swarm, run, grow, inspect, count } = await start()
  await grow()
  const tasks = swarm.listTaskIds()

  await run('service update --autoscale max=7,cpu=,memory=1g shop_web')
  expect(at(await inspect(), 'Spec', 'Labels', 'tsswarm.autoscale')).toBe(
    'min=2,max=7,shrink-after=1m30s,memory=1g',
  )
  expect(swarm.listTaskIds()).toEqual(tasks)
  expect(await run('service update --autoscale min=7,cpu= shop_web')).toMatchObject({ err: '' })
  await run('service update --autoscale off shop_web')

  expect([at(await inspect(), 'Autoscaling'), count()]).toEqual([undefined, 7])
  expect((await run('service history shop_web')).out).toContain('autoscaling')
})

test('a manual scale is refused, but 0 stops the service until it is scaled again', async () => {
  const { run, grow, count } = await start()
  await grow()

  for (const replicas of [1, 2, 8])
    expect(await run(`service scale shop_web=${replicas}`)).toMatchObject({
      code: 1,
      err: expect.stringContaining('is autoscaled, so it keeps its 6 replicas'),
    })
  expect([(await run('service scale shop_web=0')).code, count()]).toEqual([0, 0])
  expect([(await run('service scale shop_web=1')).code, count()]).toEqual([0, 2])
})

test("Docker's stack deployment gets a warning about its number", async () => {
  const { grow, inspect, post, count } = await start()
  await grow()
  const read = await inspect()

  const reply = await post(read, setAt(at(read, 'Spec'), REPLICAS, 3))

  expect(reply).toEqual({ Warnings: [expect.stringContaining('keeps its 6 replicas')] })
  expect(count()).toBe(6)
})

test("Docker's stack deployment gets a warning if it turns autoscaling off", async () => {
  const { inspect, post } = await start()
  const read = await inspect()

  const reply = await post(
    read,
    setAt(at(read, 'Spec'), ['Labels', 'tsswarm.autoscale'], undefined),
  )

  expect(reply).toEqual({ Warnings: [expect.stringContaining('is no longer autoscaled')] })
})

test.each(['', '&rollback=previous'])(
  'a decision between a read and a write%s is no conflict',
  async (query) => {
    const { swarm, grow, inspect, post, count } = await start()
    await swarm.deploy(fileOf('web:2', AUTOSCALE))
    const read = await inspect()
    await grow()
    const spec = setAt(at(read, 'Spec'), ['Labels', 'a'], 'b')

    expect(await post(read, spec, query)).toEqual({ Warnings: null })
    expect([swarm.getService('web').specVersion, count()]).toEqual([3, 6])
    expect(await post(read, spec, '&rollback=previous')).toEqual({
      message: expect.stringContaining('update out of sequence'),
    })
  },
)

test.each([
  ['--autoscale max=3,requests=5', 'no route leads to this service'],
  ['--autoscale max=3,cpu=1 --mode global', 'only a replicated service'],
  ['--autoscale max=3,cpu=1,cpu=2', 'cpu is given twice'],
  ['--autoscale max=3,cpu=1,typo=', 'invalid option "typo"'],
])('%s is refused', async (flags, message) => {
  const { run } = await start()

  const { err } = await run(`service create --no-resolve-image --name a ${flags} web:1`)

  expect(err).toContain(message)
})
