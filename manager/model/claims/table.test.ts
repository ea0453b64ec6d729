/** Tests through the HTTP API that nobody takes a host, a port or a secret that has another owner. */
import { beforeEach, describe, expect, test } from 'vitest'
import { emptyHostCertificate, emptyIssuedCertificate } from '../../../proto/gen/routes.ts'
import {
  emptyBackupSettings,
  emptyVolumeSettings,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import { emptySwarmVolume } from '../../../proto/gen/volumes.ts'
import { member, type Reply } from '../../../test/api-client.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { findNightlyBackup, getProduction } from '../production.ts'

const STACKS = 'POST /tsswarm/v1/stacks'
const PRODUCTION = '/tsswarm/v1/production'
const CREATE = 'POST /services/create'

let world: TokenWorld
let shop: Asker

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
})

describe('a host', () => {
  const add = async (ask: Asker, stack: string, host: string): Promise<number> =>
    (await ask(`${STACKS}/${stack}/routes`, { Add: [{ Service: 'web', Route: `${host}:80` }] }))
      .status

  function certify(...hosts: readonly string[]): void {
    const issued = { ...emptyIssuedCertificate, hosts }
    const name = hosts[0] ?? ''
    const object = { ...emptyHostCertificate, id: 'c', source: 'user', name, issued } as const
    world.backend.commit([{ kind: 'create', table: 'certificates', object }])
  }

  test.each([
    [403, 'one.cust.test'],
    [403, 'two.other.test'],
    [403, 'two.other.test/login'],
    [403, '*.other.test'],
    [403, 'acme.tenants.test'],
    [403, '*.tenants.test'],
    [200, 'three.other.test'],
    [200, 'deep.acme.tenants.test'],
  ])('beside a certificate of the route for all hosts gets %i: %s', async (status, host) => {
    await add(world.admin, 'blog', '*')
    certify('one.cust.test', 'two.other.test', '*.tenants.test')

    expect(await add(shop, 'shop', host)).toBe(status)
  })

  test('of a certificate is free without a route for all hosts, and for the owner of that', async () => {
    certify('*.tenants.test')
    expect(await add(shop, 'shop', 'one.tenants.test')).toBe(200)

    await add(world.admin, 'shop', '*')
    expect(await add(shop, 'shop', 'two.tenants.test')).toBe(200)
  })

  test('that an administrator has given away does not bring its wildcard along', async () => {
    await add(world.admin, 'blog', '*')
    certify('*.tenants.test')
    await add(world.admin, 'shop', 'acme.tenants.test/a')

    expect(await add(shop, 'shop', 'acme.tenants.test/b')).toBe(200)
    expect(await add(shop, 'shop', '*.tenants.test')).toBe(403)
  })

  test('belongs to a stack that remembers it before its first deployment', async () => {
    const wiki = await world.asNew({ Role: 'deploy', Stacks: ['wiki'] })
    await add(wiki, 'wiki', 'wiki.example.test')

    expect(await add(shop, 'shop', 'wiki.example.test/login')).toBe(403)
    expect(await add(shop, 'shop', '*.example.test')).toBe(403)
    const Services = [{ Spec: specOf('wiki', 'web') }]
    expect((await wiki(`${STACKS}/wiki`, { Services })).status).toBe(200)
  })

  test('that a stack only remembers gives no right to a part of a running service', async () => {
    const wiki = await world.asNew({ Role: 'deploy', Stacks: ['wiki'] })
    await add(wiki, 'wiki', 'blog.test/login')
    await add(world.admin, 'blog', 'blog.test')

    const Services = [{ Spec: specOf('wiki', 'web') }]
    expect((await wiki(`${STACKS}/wiki`, { Services })).status).toBe(403)
  })

  test('of the API cannot be remembered, but may lie under a wildcard', async () => {
    const version = member(await world.succeed('GET /tsswarm/v1/routing'), 'Version.Index')
    await world.succeed(`POST /tsswarm/v1/routing?version=${version}`, { APIHost: 'api.our.test' })
    const wiki = await world.asNew({ Role: 'deploy', Stacks: ['wiki'] })

    expect(await add(wiki, 'wiki', 'api.our.test')).toBe(403)
    expect(await add(wiki, 'wiki', '*.our.test')).toBe(200)
  })
})

describe('the secrets of backups', () => {
  const listSecrets = () =>
    [...world.backend.store.view().secrets.list()]
      .map(({ id, spec }) => ({ SecretID: id, SecretName: spec?.annotations?.name ?? '' }))
      .filter(({ SecretName }) => SecretName.startsWith('tsswarm-'))

  async function expectGuarded(secrets: ReturnType<typeof listSecrets>): Promise<void> {
    const ask = await world.asNew({ Role: 'deploy' })
    for (const secret of secrets) {
      const Secrets = [{ ...secret, File: { Name: 'key', UID: '0', GID: '0', Mode: 256 } }]
      const replacement = { Name: secret.SecretName, Data: btoa('mine') }
      const replies = [
        await ask(CREATE, specOf('shop', 'thief', { Secrets })),
        await world.update(ask, `/secrets/${secret.SecretID}`, replacement),
      ]
      for (const { text } of replies) expect(text).toContain('protects the backups')
    }
  }

  beforeEach(async () => {
    const body = { BackupTo: 's3:s3.example.com/shop', Credentials: btoa('keys') }
    await world.succeed(`POST ${PRODUCTION}`, body)
  })

  test('stay guarded and in use after the production settings, because the backups go on', async () => {
    await world.succeed(`DELETE ${PRODUCTION}`)

    expect(listSecrets()).toHaveLength(3)
    await expectGuarded(listSecrets())
    const password = listSecrets().find(({ SecretName }) => SecretName.includes('-volumes-'))
    expect((await world.admin(`DELETE /secrets/${password?.SecretID}`)).text).toContain('is in use')
  })

  test('stay guarded while a volume names them, after the swarm has got new ones', async () => {
    const view = world.backend.store.view()
    const { destination } = findNightlyBackup(getProduction(view), 'volumes') ?? {}
    const settings = { ...emptyVolumeSettings, backup: { ...emptyBackupSettings, destination } }
    const object = { ...emptySwarmVolume, id: 'v', name: 'old', settings, stated: settings }
    world.backend.commit([{ kind: 'create', table: 'volumes', object }])
    for (const cluster of view.clusters.list()) {
      const production = { ...getProduction(view), id: 'other' }
      const object = { ...cluster, production, backupSchedule: undefined }
      world.backend.commit([{ kind: 'update', table: 'clusters', object }])
    }

    await expectGuarded(listSecrets().filter(({ SecretName }) => !SecretName.includes('-swarm-')))
  })
})

describe('a port of the swarm', () => {
  const publishing = (PublishedPort: number, port: object = {}, Image = 'web:1'): object => ({
    ...specOf('shop', 'db', { Image }),
    EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort, ...port }] },
  })
  const deploy = (ask: Asker, Spec: object): Promise<Reply> =>
    ask(`${STACKS}/shop`, { Services: [{ Spec }] })

  test.each([
    [400, 7_950, {}],
    [400, 7_999, { PublishMode: 'host' }],
    [403, 2_377, {}],
    [403, 7_946, {}],
    [403, 4_789, { Protocol: 'udp' }],
    [403, 12_377, {}],
    [200, 7_949, {}],
    [200, 8_000, {}],
    [200, 7_950, { Protocol: 'udp' }],
  ])('gets %i from a token without a scope: %i %j', async (status, number, port) => {
    for (const node of [...world.backend.store.view().nodes.list()].slice(0, 1)) {
      const description = node.description && { ...node.description, imagePort: 12_377 }
      world.backend.commit([{ kind: 'update', table: 'nodes', object: { ...node, description } }])
    }
    const ask = await world.asNew({ Role: 'deploy' })

    expect((await deploy(ask, publishing(number, port))).status).toBe(status)
  })

  test('is refused to an administrator too', async () => {
    await world.succeed(CREATE, publishing(8_080))
    const replies = [
      await world.admin(CREATE, { ...publishing(7_951), ...inStack('shop', 'other') }),
      await world.update(world.admin, '/services/shop_db', publishing(7_951)),
      await deploy(world.admin, publishing(7_951)),
    ]
    for (const reply of replies)
      expect(reply).toMatchObject({ status: 400, text: expect.stringContaining('mirrors') })
  })

  test('stays with a service that has it, and returns in a rollback', async () => {
    await deploy(world.admin, publishing(7_949))
    const view = world.backend.store.view()
    const older = (spec: ServiceSpec): ServiceSpec => {
      const ports = spec.endpoint?.ports.map((port) => ({ ...port, publishedPort: 7_950 })) ?? []
      return { ...spec, endpoint: spec.endpoint && { ...spec.endpoint, ports } }
    }
    for (const service of view.services.by('name', 'shop_db')) {
      const object = { ...service, spec: service.spec && older(service.spec) }
      world.backend.commit([{ kind: 'update', table: 'services', object }])
    }

    expect((await deploy(shop, publishing(7_950, {}, 'web:2'))).status).toBe(200)
    expect((await deploy(shop, publishing(8_080))).status).toBe(200)
    await world.succeed(`${STACKS}/shop/rollback`)
  })
})
