/**
 * Tests that a token cannot learn about, block or misuse what is outside its scope by indirect
 * ways. `restricted-write.test.ts` tests the direct ones.
 */
import { beforeEach, describe, expect, test } from 'vitest'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { emptyUpdateStatus } from '../../proto/gen/objects.ts'
import { member } from '../../test/api-client.ts'
import { type Asker, inStack, REGISTRY_AUTH, specOf, TokenWorld } from '../../test/token-world.ts'
import { listCopies } from './registry-auth.ts'

const SHOP = { Role: 'deploy', Stacks: ['shop'] }
const DEPLOY = 'POST /tsswarm/v1/stacks/shop'
const CREATE = 'POST /services/create'

let world: TokenWorld
let shop: Asker

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  shop = await world.asNew(SHOP)
})

const deployment = (...specs: readonly object[]) => ({ Services: specs.map((Spec) => ({ Spec })) })
const guessOf = (data: string) => ({ ...inStack('blog', 'key'), Data: btoa(data) })

async function fileOf(kind: 'Secret' | 'Config', name: string): Promise<object> {
  const id = member(await world.succeed(`GET /${kind.toLowerCase()}s/${name}`), 'ID')
  const File = { Name: 'key', UID: '0', GID: '0', Mode: 0o400 }
  return { [`${kind}s`]: [{ [`${kind}ID`]: id, [`${kind}Name`]: name, File }] }
}

describe('a right and a wrong guess get the same reply', () => {
  test.each(['Secrets', 'Configs'])('in the %s of a deployment that fails later', async (kind) => {
    for (const container of [{ CapabilityAdd: ['CAP_SYS_ADMIN'] }, { Dir: 'relative' }]) {
      const guess = async (data: string): Promise<string> => {
        const services = deployment(specOf('shop', 'g', container))
        return (await shop(DEPLOY, { ...services, [kind]: [guessOf(data)] })).text
      }

      expect(await guess('data of blog')).toBe(await guess('wrong'))
    }
  })

  test('in the settings of a network', async () => {
    const guess = async (Internal: boolean): Promise<string> => {
      const Networks = [{ ...inStack('blog', 'net'), Driver: 'overlay', Internal }]
      return (await shop(DEPLOY, { Networks })).text
    }

    expect(await guess(false)).toBe(await guess(true))
  })

  test('in a plan or an update of a secret that the caller may only use', async () => {
    const ask = await world.asNew({ ...SHOP, Grants: ['secret=blog_key'] })
    const guess = async (data: string): Promise<readonly string[]> => [
      (await ask(`${DEPLOY}?plan=1`, { Secrets: [guessOf(data)] })).text,
      (await world.update(ask, '/secrets/blog_key', guessOf(data))).text,
    ]

    expect(await guess('data of blog')).toEqual(await guess('data of blob'))
  })
})

describe('a label of a service with host access', () => {
  const withLabel = (container: object, dir: string): object => ({
    ...specOf('shop', 'root', { Privileged: true, ...container }),
    Labels: { ...inStack('shop', 'root').Labels, dir },
  })
  const relabel = async (container: object): Promise<number> => {
    await world.succeed(CREATE, withLabel(container, 'one'))
    return (await world.update(shop, '/services/shop_root', withLabel(container, 'two'))).status
  }

  test.each([
    [403, { Mounts: [{ Type: 'bind', Source: '/m/{{.Service.Labels.dir}}', Target: '/x' }] }],
    [403, { Env: ['A={{.Task.Slot}}{{with .Service}}{{.Labels.dir}}{{end}}'] }],
    [200, { Env: ['A={{.Task.Slot}}'], Hostname: '{{ .Node.Hostname }}' }],
  ])('is changed with status %i if the container has %j', async (status, container) => {
    expect(await relabel(container)).toBe(status)
  })

  test('cannot be changed if a config is a template', async () => {
    const config = { ...inStack('shop', 't'), Data: btoa('{{.Service.Labels.dir}}') }
    await world.succeed('POST /configs/create', { ...config, Templating: { Name: 'golang' } })

    expect(await relabel(await fileOf('Config', 'shop_t'))).toBe(403)
  })
})

describe('a token for a stack', () => {
  test.each([
    [403, 'wiki_web'],
    [403, 'shop_eu_web'],
    [201, 'shop_db'],
    [201, 'db'],
    [201, ''],
  ])('gets status %i for a service with the name "%s"', async (status, Name) => {
    await world.createToken({ Role: 'deploy', Stacks: ['shop_eu'] })

    expect((await shop(CREATE, { ...specOf('shop', 'x'), Name })).status).toBe(status)
  })

  test("names its own services in affinities, and keeps an administrator's affinities", async () => {
    const apart = (...names: readonly string[]): object => {
      const Affinities = names.map((Service) => ({ Service, Anti: true }))
      return specOf('shop', 'db', {}, { Placement: { Affinities } })
    }
    await world.succeed(CREATE, apart('blog_new'))

    const reply = await shop(DEPLOY, deployment(apart('blog_new', 'shop_web', 'shop_later')))

    expect(reply.status).toBe(200)
  })

  test.each([
    [403, 'blog_net', 'blog_web'],
    [403, 'blog_net', 'tasks.BLOG_db'],
    [201, 'blog_net', 'my_db'],
    [201, 'shop_net', 'blog_web'],
  ])('gets status %i on the network %s for the alias %s', async (status, Target, alias) => {
    const ask = await world.asNew({ ...SHOP, Grants: ['network=blog_net'] })
    const spec = specOf('shop', 'db', {}, { Networks: [{ Target, Aliases: [alias] }] })

    expect((await ask(CREATE, spec)).status).toBe(status)
  })
})

test('no reply names a hidden service', async () => {
  const EndpointSpec = { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] }
  const uses = [await fileOf('Secret', 'shop_key'), { Networks: [{ Target: 'shop_net' }] }]
  const after = (Service: string) => [{ Service, Condition: 'started', Restart: true }]
  const hidden = { ...specOf('blog', 'hidden', ...uses), Dependencies: after('shop_web') }
  await world.succeed(CREATE, { ...hidden, EndpointSpec })
  await world.succeed(CREATE, { ...specOf('blog', 'front'), Dependencies: after('blog_hidden') })
  const Secrets = [{ ...inStack('shop', 'key'), Data: btoa('new') }]

  const replies = [
    await shop(CREATE, { ...specOf('shop', 'db'), EndpointSpec }),
    await shop(DEPLOY, deployment({ ...specOf('shop', 'db'), EndpointSpec })),
    await shop(DEPLOY, deployment({ ...specOf('shop', 'web'), Dependencies: after('blog_front') })),
    await shop('DELETE /networks/ingress'),
    await shop('DELETE /networks/shop_net'),
    await shop('DELETE /secrets/shop_key'),
    await shop('DELETE /tsswarm/v1/stacks/shop'),
    await shop(DEPLOY, { Secrets }),
    await shop(DEPLOY, deployment(specOf('shop', 'web', { Image: 'web:2' }))),
  ]

  expect(replies.map(({ status }) => status)).toEqual([...Array(7).fill(400), 403, 200])
  expect(replies.filter(({ text }) => text.includes('hidden'))).toEqual([])
  expect((await world.admin('DELETE /networks/shop_net')).text).toContain('blog_hidden')
})

test('a rollback of a stack does not send credentials to the registry of an old revision', async () => {
  await shop(DEPLOY, deployment(specOf('shop', 'db', { Image: 'own.example/db:1' })))
  const Services = [{ Spec: specOf('shop', 'db'), RegistryAuth: REGISTRY_AUTH }]
  await world.succeed(DEPLOY, { Services })

  await world.succeed(`${DEPLOY}/rollback`)

  const [service] = world.backend.store.view().services.by('name', 'shop_db')
  const expected = { image: 'own.example/db:1', registryAuth: '' }
  expect(service?.spec?.task?.container).toMatchObject(expected)
})

test('a token cannot arm an automatic rollback to a spec that needs a grant', async () => {
  const Mounts = [{ Type: 'bind', Source: '/etc', Target: '/x' }]
  await world.update(world.admin, '/services/shop_web', specOf('shop', 'web', { Mounts }))
  await world.update(world.admin, '/services/shop_web', specOf('shop', 'web'))
  for (const web of world.backend.store.view().services.by('name', 'shop_web')) {
    const targetSpecVersion = web.specVersion
    const updateStatus = { ...emptyUpdateStatus, state: 'paused', targetSpecVersion } as const
    world.backend.commit([{ kind: 'update', table: 'services', object: { ...web, updateStatus } }])
  }
  const armed = { ...specOf('shop', 'web'), UpdateConfig: { FailureAction: 'rollback' } }

  expect((await world.update(shop, '/services/shop_web', armed)).text).toContain('host-path')
})

test("new credentials of a token replace only those of its own stack's services", async () => {
  const [{ id: tokenId } = { id: '' }] = world.backend.store.view().tokens.list()
  const copies = listCopies(world.backend.store.view(), parseReference('web:1').registry)
  const body = {
    kind: 'registryAuthRenew',
    registryAuthRenew: { registryAuth: 'new', copies },
  } as const
  const restricted = { identity: { tokenId, narrowedTo: '' }, request: { caller: undefined, body } }

  await world.backend.write({ kind: 'restricted', restricted })

  const stored = ['shop_web', 'blog_web']
    .flatMap((name) => [...world.backend.store.view().services.by('name', name)])
    .map(({ spec }) => spec?.task?.container?.registryAuth)
  expect(stored).toEqual(['new', REGISTRY_AUTH])
})
