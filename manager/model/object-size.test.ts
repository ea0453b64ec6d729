/** Tests that no request stores an object that does not fit into a log entry, now or later. */
import { expect, test } from 'vitest'
import { network, node, storeWith, task } from '../../test/build.ts'
import { inStack, specOf, TokenWorld } from '../../test/token-world.ts'
import type { Change } from '../store/change.ts'
import { checkObjectSizes } from './object-size.ts'

const text = (length: number): string => 'x'.repeat(length)
const tooLarge = { status: 400, text: expect.stringContaining('which is larger than') }

test('a network with a large label is refused, alone and in a stack', async () => {
  const world = new TokenWorld()
  const ask = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
  const { Name, Labels } = inStack('shop', 'net')
  const large = { Name, Driver: 'overlay', Labels: { ...Labels, x: text(2_000_000) } }

  expect(await ask('POST /networks/create', large)).toMatchObject(tooLarge)
  expect(await world.admin('POST /tsswarm/v1/stacks/shop', { Networks: [large] })).toMatchObject(
    tooLarge,
  )
})

test('a service is refused if it would be too large with its previous spec and its ports', async () => {
  const world = new TokenWorld()
  const withEnv = (name: string): object => specOf('a', 'b', { Env: [`${name}=${text(390_000)}`] })
  const Ports = [{ Name: text(390_000), TargetPort: 80 }]
  await world.succeed('POST /services/create', withEnv('A'))
  const update = (spec: object) => world.update(world.admin, '/services/a_b', spec)

  expect((await update(withEnv('B'))).status).toBe(200)
  expect(await update({ ...specOf('a', 'b'), EndpointSpec: { Ports } })).toMatchObject(tooLarge)
})

test.each<Change>([
  { kind: 'update', table: 'nodes', object: node({ description: { hostname: text(600_000) } }) },
  {
    kind: 'update',
    table: 'tasks',
    object: task({ status: { container: { containerId: text(1_100_000) } } }),
  },
])('an agent cannot make one of the $table too large', (change) => {
  expect(() => checkObjectSizes(storeWith().view(), [change])).toThrow('which is larger than')
})

test('a large object of an earlier version can be changed, but cannot grow', () => {
  const withLabel = (length: number) =>
    network({ id: 'n', spec: { annotations: { labels: new Map([['x', text(length)]]) } } })
  const view = storeWith({ networks: [withLabel(500_000)] }).view()
  const check = (length: number) => () =>
    checkObjectSizes(view, [{ kind: 'update', table: 'networks', object: withLabel(length) }])

  expect(check(500_000)).not.toThrow()
  expect(check(501_000)).toThrow('the network would take')
})
