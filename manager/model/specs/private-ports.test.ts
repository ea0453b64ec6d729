/** Tests who may open a database's port. `api/stacks/port-notes.test.ts` tests which ports close. */
import { expect, test } from 'vitest'
import { PUBLIC_PORTS_LABEL } from '../../../rules/docker/public-ports.ts'
import { member } from '../../../test/api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { listStackServices } from '../stacks.ts'

const TOKEN = { Role: 'deploy', Stacks: ['shop', 'new'] }

function deploy(ask: Asker, stack: string, isPublic: boolean, more: object = {}) {
  const Spec = {
    ...specOf(stack, 'db'),
    Labels: { ...inStack(stack, 'db').Labels, ...(isPublic && { [PUBLIC_PORTS_LABEL]: '5432' }) },
    EndpointSpec: { Ports: [{ TargetPort: 5432, PublishMode: 'host' }] },
  }
  return ask(`POST /tsswarm/v1/stacks/${stack}`, { Services: [{ Spec }], ...more })
}

function listMarks(world: TokenWorld, stack: string): readonly boolean[] {
  return listStackServices(world.backend.store.view(), stack).flatMap(
    ({ spec }) => spec?.endpoint?.ports.map((port) => port.isPrivate) ?? [],
  )
}

test('a token needs the grant to open a port, also for a new service, but not to keep it open', async () => {
  const world = await new TokenWorld().deploy()
  const ci = await world.asNew(TOKEN)
  const trusted = await world.asNew({ ...TOKEN, Grants: ['open'] })
  await deploy(ci, 'shop', false)

  for (const stack of ['shop', 'new'])
    expect(member((await deploy(ci, stack, true)).body, 'message')).toMatch(
      /port 5432 of \w+_db .*lets more clients in.*--grant open/,
    )
  expect([listMarks(world, 'shop'), listMarks(world, 'new')]).toEqual([[true], []])
  await deploy(trusted, 'shop', true)
  expect((await deploy(ci, 'shop', true)).status).toBe(200)
  expect(listMarks(world, 'shop')).toEqual([false])
})

test("a preview does not get the public ports of production's file", async () => {
  const world = await new TokenWorld().deploy()
  // The preview would otherwise expire at once.
  world.backend.stepsMax = 0

  await deploy(await world.asNew(TOKEN), 'new', true, { ExpiresSeconds: 600 })

  const [db] = listStackServices(world.backend.store.view(), 'new')
  expect(db?.spec?.annotations?.labels.has(PUBLIC_PORTS_LABEL)).toBe(false)
  expect(listMarks(world, 'new')).not.toContain(false)
})

test('a token needs the grant to open a port for UDP, also beside an open one for TCP', async () => {
  const world = await new TokenWorld().deploy()
  const ci = await world.asNew(TOKEN)
  const publish = (ask: Asker, stack: string, ...protocols: readonly string[]) => {
    const Labels = { ...inStack(stack, 'db').Labels, [PUBLIC_PORTS_LABEL]: '11211' }
    const Ports = protocols.map((Protocol) => ({ TargetPort: 11211, Protocol }))
    const Spec = { ...specOf(stack, 'db'), Labels, EndpointSpec: { Ports } }
    return ask(`POST /tsswarm/v1/stacks/${stack}`, { Services: [{ Spec }] })
  }
  await publish(world.admin, 'shop', 'tcp')

  for (const reply of [await publish(ci, 'new', 'udp'), await publish(ci, 'shop', 'tcp', 'udp')])
    expect(reply.text).toMatch(/11211\/udp .*--grant open/)
})
