/** Tests the owners and shares of images, dependencies, domains, addresses and stored objects. */

import { beforeEach, describe, expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import {
  emptyConfig,
  emptyNodeDescription,
  emptyService,
  emptyVolumeSupport,
  type LoadedImage,
} from '../../../proto/gen/objects.ts'
import { emptyConfigSpec, emptyServiceSpec } from '../../../proto/gen/specs.ts'
import { emptySwarmVolume } from '../../../proto/gen/volumes.ts'
import { BUILD_LABEL } from '../../../rules/stack/mapping.ts'
import { member } from '../../../test/api-client.ts'
import { buildOf, digestOfBuild } from '../../../test/held-images.ts'
import { type Asker, inStack, specOf, TokenWorld } from '../../../test/token-world.ts'
import { specOf as volumeSpec } from '../../../test/volume-swarm.ts'
import type { Change } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import { getCaller, NOBODY } from '../access/access.ts'
import { listExposedHosts } from '../access/domains.ts'
import { checkShares } from '../access/shares.ts'
import { checkMayFollow } from '../following/tag-status.ts'
import { listTombstones } from '../stacks.ts'

const API = '/tsswarm/v1'
const CREATE = 'POST /services/create'
const BLOG = { Role: 'deploy', Stacks: ['blog'] }
const PREVIEWS = { Role: 'deploy', Stacks: ['shop-pr-*'], PreviewsOnly: true }
const PREVIEW = { ExpiresSeconds: 3_600 }
let world: TokenWorld
let blog: Asker

const view = () => world.backend.store.view()
const labelled = (stack: string, name: string, labels: object, container = {}): object => ({
  ...specOf(stack, name, container),
  Labels: { ...inStack(stack, name).Labels, ...labels },
})
const routed = (stack: string, name: string, route: string, container = {}): object =>
  labelled(stack, name, { 'tsswarm.route': route }, container)

/** Returns the refusal, or an empty text. */
async function send(ask: Asker, operation: string, body?: object): Promise<string> {
  const { status, text } = await ask(operation, body)
  return status < 400 ? '' : text
}

function deploy(ask: Asker, stack: string, Spec: object, more = {}): Promise<string> {
  return send(ask, `POST ${API}/stacks/${stack}`, { Services: [{ Spec }], ...more })
}

beforeEach(async () => {
  world = await new TokenWorld().deploy()
  blog = await world.asNew(BLOG)
})

describe('an image that was built for a stack', () => {
  const [DIGEST, GRANT] = [digestOfBuild(1), '--grant images-from=shop']
  const run = (ask: Asker, stack: string, Image: string, more = {}) =>
    deploy(ask, stack, specOf(stack, 'app', { Image }), more)

  function hold(...images: readonly LoadedImage[]): void {
    const node = view().nodes.get('node1')
    if (node === undefined) throw new Error('there is no node')
    const description = {
      ...(node.description ?? emptyNodeDescription),
      loadedImages: images.filter(({ name }) => name !== ''),
      imageCopies: images.filter(({ name }) => name === ''),
    }
    world.backend.commit([{ kind: 'update', table: 'nodes', object: { ...node, description } }])
  }

  test.each([
    'tsswarm.shop-web-files:tsswarm-stack.shop',
    'index.docker.io/library/tsswarm.shop-app:tsswarm-stack.shop.v2',
    `tsswarm.shop-app:tsswarm-stack.shop@${DIGEST}`,
  ])('has its owner in the name %s', async (image) => {
    const ci = await world.asNew(PREVIEWS)

    expect(await run(ci, 'shop-pr-1', image, PREVIEW)).toContain(GRANT)
    const own = image.replace('stack.shop', 'stack.shop-pr-1')
    expect(await run(ci, 'shop-pr-1', own, PREVIEW)).toBe('')
    const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
    expect(await run(shop, 'shop', own)).toContain(`${GRANT}-pr-1`)
  })

  test.each([
    'shop:7',
    'docker.io/library/shop:7',
    `other@${DIGEST}`,
    `tsswarm.a:tsswarm-stack.blog@${DIGEST}`,
    `r.test/a@${digestOfBuild(2)}`,
  ])('outlives its stack, and %s needs a grant', async (image) => {
    hold(buildOf(1, { stack: 'shop' }), buildOf(2, { name: '', stack: 'shop' }))
    await world.succeed(`DELETE ${API}/stacks/shop`)
    const team = await world.asNew({ Role: 'deploy', Labels: { team: 'a' } })

    expect(await run(blog, 'blog', image)).toContain(GRANT)
    const squatter = labelled('shop', 'app', { team: 'a' }, { Image: image })
    expect(await send(team, CREATE, squatter)).toContain(GRANT)
    const granted = await world.asNew({ ...BLOG, Grants: ['images-from=shop'] })
    expect(await run(granted, 'blog', image)).toBe('')
  })

  test('is known from the record in a revision, if no node names its stack', async () => {
    const Image = `shop-web:latest@${DIGEST}`
    const record = { [BUILD_LABEL]: `hash ${Image}`, team: 'a' }
    await deploy(world.admin, 'shop', labelled('shop', 'web', record, { Image }))
    const team = await world.asNew({ Role: 'deploy', Labels: { team: 'a' } })
    expect(await send(team, CREATE, labelled('shop', 'b', { team: 'a' }, { Image }))).toBe('')
    await deploy(world.admin, 'shop', specOf('shop', 'web'))

    for (const image of ['shop-web', `a@${DIGEST}`])
      expect(await run(blog, 'blog', image)).toContain(GRANT)
  })

  test("is not claimed by a token's own record", async () => {
    hold(buildOf(1), buildOf(2, { name: '', stack: 'shop' }))
    const recording = (digest: string) =>
      labelled('blog', 'app', { [BUILD_LABEL]: `hash tsswarm.a@${digest}` })
    const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })

    expect(await deploy(blog, 'blog', recording(DIGEST))).toBe('')
    expect(await run(shop, 'shop', `shop:7@${DIGEST}`)).toBe('')
    await deploy(blog, 'blog', recording(digestOfBuild(2)))
    expect(await run(blog, 'blog', `a@${digestOfBuild(2)}`)).toContain(GRANT)
  })

  test('is neither resolved nor followed for another scope', async () => {
    await run(blog, 'blog', `shop:7@${digestOfBuild(3)}`)
    hold(buildOf(1, { stack: 'shop' }))
    const [[token], [service]] = [view().tokens.list(), view().services.by('name', 'blog_app')]
    const caller = getCaller(view(), { tokenId: token?.id ?? '', narrowedTo: '' }, 0)

    expect(await send(blog, 'GET /distribution/shop:7/json')).toContain(GRANT)
    expect(() => checkMayFollow(view(), caller, service?.spec)).toThrow(GRANT)
  })
})

describe('a dependency on a service outside the scope', () => {
  const dependent = (Service: string): object => ({
    ...specOf('blog', 'x'),
    Dependencies: [{ Service, Condition: 'started', Restart: true }],
  })

  test('needs a grant, even if the service does not exist yet', async () => {
    for (const name of ['shop_web', 'SHOP_web', 'shop_later'])
      expect(await send(blog, CREATE, dependent(name))).toContain(`--grant service=${name}`)

    expect(await deploy(blog, 'blog', dependent('blog_web'))).toBe('')
    const granted = await world.asNew({ ...BLOG, Grants: ['service=shop_web'] })
    expect(await deploy(granted, 'blog', dependent('shop_web'))).toBe('')
    expect(await deploy(blog, 'blog', dependent('shop_web'))).toBe('')
  })

  test('is no part of the deployment that restarts it', async () => {
    const id = String(member(await world.succeed(CREATE, dependent('shop_web')), 'ID'))
    const Services = [{ Spec: specOf('shop', 'web', { Image: 'web:2' }) }]

    const reply = await world.succeed(`POST ${API}/stacks/shop`, { Services })

    expect(view().services.get(id)?.spec?.task?.forceUpdate).toBe(1)
    expect(member(reply, 'Changes')).toMatchObject([{ Name: 'shop_web' }])
    expect(String(member(reply, 'Warnings'))).toContain('is not part of stack shop')
    expect([...view().stacks.list()].some((each) => each.verification?.specVersions.has(id))).toBe(
      false,
    )
  })
})

describe('a token with domains', () => {
  const Domains = ['*.pr.example.com', 'blog.example.com']

  test.each([
    [true, ['a.pr.example.com', 'a.b.pr.example.com', '*.pr.example.com', 'blog.example.com']],
    [false, ['pr.example.com', 'apr.example.com', '*.example.com', 'a.blog.example.com', '*']],
  ])('gets (%s) the hosts %j', async (isAllowed, hosts) => {
    for (const scope of [BLOG, { Role: 'operator' }]) {
      const ask = await world.asNew({ ...scope, Domains })
      for (const host of hosts)
        expect(await deploy(ask, 'blog', routed('blog', 'web', `${host}:80`))).toMatch(
          isAllowed ? /^$/ : /is limited to the domains/,
        )
    }
  })

  test('shows them, and has them in the audit log', async () => {
    const ask = await world.asNew({ ...BLOG, Domains })

    expect(member((await ask(`GET ${API}/whoami`)).body, 'Domains')).toEqual(Domains)
    expect(JSON.stringify(world.audited)).toContain('only *.pr.example.com and blog.example.com')
  })

  test.each([
    [{ Role: 'admin', Domains }, 'takes no'],
    ...['*', 'a.*.com', 'A.com', 'a.com/x', ''].map((each) => [
      { ...BLOG, Domains: [each] },
      'invalid domain',
    ]),
  ] as [object, string][])('is refused as %j', async (wanted, message) => {
    await expect(world.createToken(wanted)).rejects.toThrow(message)
  })
})

describe("a free host that gets a login's cookies", () => {
  const LOGIN = 'auth_proxy:80/'
  const route = (ask: Asker, host: string, name = 'web') =>
    deploy(ask, 'blog', routed('blog', name, `${host}:80`))
  const runLogin = (ask: Asker, container = {}) =>
    deploy(ask, 'auth', routed('auth', 'proxy', 'auth.staff.example.com:80', container))
  const protect = (host: string) =>
    deploy(world.admin, 'shop', routed('shop', 'web', `${host}:80,login=${LOGIN}`))

  test('needs --domain, and a host that the scope has stays', async () => {
    await route(blog, 'old.staff.example.com', 'old')
    await runLogin(world.admin)
    await protect('wiki.staff.example.com')

    for (const host of ['a.staff.example.com', 'a.b.staff.example.com', 'staff.example.com'])
      expect(await route(blog, host)).toContain(`--domain ${host}`)
    expect(await route(blog, '*.example.com')).toContain('--domain')
    expect(await route(blog, 'blog.example.com')).toBe('')
    expect(await route(blog, 'old.staff.example.com/more')).toBe('')
    expect(listExposedHosts(view())).toMatchObject([{ host: 'old.staff.example.com' }])
    const allowed = await world.asNew({ ...BLOG, Domains: ['a.staff.example.com'] })
    expect(await route(allowed, 'a.staff.example.com')).toBe('')
  })

  test.each([
    ['a protected site', {}, 'wiki.example.com'],
    ['a flag', { Args: ['--cookie-domain', '.example.com'] }, 'a.staff.example.com'],
    ['a variable', { Env: ['X_COOKIE_DOMAINS=a.org,.example.com'] }, 'a.staff.example.com'],
  ])('lies in a wider domain if %s shows that', async (_, container, site) => {
    await runLogin(world.admin, container)
    await protect(site)

    expect(await route(blog, 'blog.example.com')).toContain('--domain')
    expect(await route(blog, 'a.org')).toBe('')
  })

  test('is open to previews if the login is theirs', async () => {
    await runLogin(world.admin)
    const version = member(await world.succeed(`GET ${API}/routing`), 'Version.Index')
    await world.succeed(`POST ${API}/routing?version=${version}`, { PreviewLogin: LOGIN })
    const web = routed('shop-pr-1', 'web', 'pr-1.staff.example.com:80')

    expect(await deploy(await world.asNew(PREVIEWS), 'shop-pr-1', web, PREVIEW)).toBe('')
    expect(await route(blog, 'a.staff.example.com')).toContain('--domain')
  })

  test("is reserved by a token's login only where no other scope has a host", async () => {
    const shop = await world.asNew({ Role: 'deploy', Stacks: ['shop'] })
    await route(blog, 'blog.example.com')
    const gate = (domain: string) =>
      deploy(shop, 'shop', routed('shop', 'web', `gate.${domain}:80,login=shop_web:80/`))

    expect([await gate('example.com'), await route(blog, 'b.example.com', 'b')]).toEqual(['', ''])
    expect(await gate('shop.org')).toBe('')
    expect(await route(blog, 'c.shop.org', 'c')).toContain('--domain')
    expect(await send(shop, CREATE, routed('shop', 'own', 'own.shop.org:80'))).toBe('')
  })
})

describe('the addresses of a scope', () => {
  const create = (ask: Asker, name: string, Subnet: string, more = {}) =>
    send(ask, 'POST /networks/create', {
      ...inStack('blog', name),
      Driver: 'overlay',
      IPAM: { Config: [{ Subnet }] },
      ...more,
    })
  const replicated = (Replicas: number) => ({ Mode: { Replicated: { Replicas } } })

  function setPool(pool: string): void {
    for (const cluster of view().clusters.list())
      world.backend.commit([
        { kind: 'update', table: 'clusters', object: { ...cluster, addressPools: [pool] } },
      ])
  }

  test.each(['10.128.0.0/9', '172.16.0.0/12', '192.0.0.0/8'])('exclude %s', async (subnet) => {
    expect(await create(blog, 'a', subnet)).toContain('the share of its scope')
    expect(await create(blog, 'a', '172.20.0.0/16')).toBe('')
    expect(await create(world.admin, 'b', '10.128.0.0/9')).toBe('')
  })

  test('exclude a wide IPv6 subnet', async () => {
    const wide = (subnet: string) => create(blog, 'a', subnet, { EnableIPv6: true })

    expect(await wide('fd00::/9')).toContain('/48')
    expect(await wide('fd00:1::/64')).toBe('')
  })

  test('count a small subnet as the whole one that it blocks', async () => {
    setPool('10.50.0.0/21')
    const replies: string[] = []
    for (const at of [3, 4, 5, 6, 7]) replies.push(await create(blog, `n${at}`, `10.50.${at}.0/29`))

    expect(replies[0]).toBe('')
    expect(replies[4]).toContain('addresses of the address pools')
  })

  test('include those of its tasks on the ingress network', async () => {
    setPool('10.50.0.0/24')
    const web = (count: number) => ({ ...routed('blog', 'web', 'b.test:80'), ...replicated(count) })

    expect(await deploy(blog, 'blog', web(300))).toContain('addresses of the ingress network')
    expect(await deploy(blog, 'blog', web(0))).toBe('')
  })

  test('are half of a shared network, and no fixed one of others', async () => {
    const IPAM = { Config: [{ Subnet: '10.9.0.0/27' }] }
    await world.succeed('POST /networks/create', { Name: 'proxy', Driver: 'overlay', IPAM })
    const on = (stack: string, count: number, Addresses?: readonly string[]) => ({
      ...specOf(stack, 'web', {}, { Networks: [{ Target: 'proxy', Addresses }] }),
      ...replicated(count),
    })
    expect(await deploy(world.admin, 'shop', on('shop', 1, ['10.9.0.9']))).toBe('')
    const ask = await world.asNew({ ...BLOG, Grants: ['network=proxy'] })

    expect(await deploy(ask, 'blog', on('blog', 14))).toContain('addresses of network proxy')
    expect(await deploy(ask, 'blog', on('blog', 1, ['10.9.0.9']))).toContain('10.9.0.9')
    expect(await deploy(ask, 'blog', on('blog', 5))).toBe('')
  })
})

describe('what the managers store for a scope', () => {
  const labels = new Map([[STACK_LABEL, 'blog']])
  const annotations = (at: number) => ({ name: `blog_${at}`, labels })
  const data = new Uint8Array(1_000_000)
  const mode = { kind: 'replicated', replicated: { replicas: 100_000 } } as const
  const MAKERS: Readonly<Record<string, (id: string, at: number) => Change>> = {
    tasks: (id, at) => ({
      kind: 'create',
      table: 'services',
      object: {
        ...emptyService,
        id,
        spec: { ...emptyServiceSpec, annotations: annotations(at), mode },
      },
    }),
    'bytes of configs': (id, at) => ({
      kind: 'create',
      table: 'configs',
      object: {
        ...emptyConfig,
        id,
        spec: { ...emptyConfigSpec, annotations: annotations(at), data },
      },
    }),
    'volumes with a home or settings': (id, at) => ({
      kind: 'create',
      table: 'volumes',
      object: { ...emptySwarmVolume, id, ...annotations(at) },
    }),
  }

  test.each([
    ['tasks', 4, 6],
    ['bytes of configs', 200, 300],
    ['volumes with a home or settings', 100, 10_001],
  ])('has a share of %s', (what, allowed, refused) => {
    const check = (length: number) => () => {
      const changes = Array.from({ length }, (_, at) => MAKERS[what]?.(`id${at}`, at) ?? []).flat()
      const caller = { ...NOBODY, stacks: ['blog'] }
      checkShares({ caller, before: view(), after: viewAfter(view(), changes) }, changes)
    }

    expect(check(allowed)).not.toThrow()
    expect(check(refused)).toThrow(`${what}, because the share`)
  })
})

test.each([
  ['import', { Bytes: 1 }],
  ['adopt', { Node: 'node1', Empty: true }],
  ['restore', { Source: 'shop-pr-1_y' }],
  ['set', { Standbys: 1 }],
])('a token for previews makes no lasting volume with %s', async (action, body) => {
  const ci = await world.asNew(PREVIEWS)

  expect(await send(ci, `POST ${API}/volumes/shop-pr-2_x/${action}`, body)).toContain(
    'may deploy only previews',
  )
})

test("a scope cannot delete a volume's last copies", async () => {
  const forget = (Force: boolean) => send(blog, `POST ${API}/volumes/blog_x/forget`, { Force })

  expect(await forget(true)).toContain('may not delete the last copies')
  expect(await forget(false)).toContain('has no home')
})

test("the records of a token's removed stacks push out only its own", async () => {
  const ci = await world.asNew({ Role: 'deploy', Stacks: ['pr-*'] })
  const cycle = async (stack: string) => {
    expect(await deploy(ci, stack, specOf(stack, 'web'))).toBe('')
    expect(await send(ci, `DELETE ${API}/stacks/${stack}`)).toBe('')
  }
  await world.succeed(`DELETE ${API}/stacks/shop`)
  await cycle('pr-0')
  const record = defined(listTombstones(view(), 'pr-0')[0], 'the stack was removed')
  world.backend.commit(
    Array.from({ length: 499 }, (_, at): Change => {
      const object = { ...record, id: `z${at}`, name: `pr-x${at}` }
      return { kind: 'create', table: 'stacks', object }
    }),
  )

  await cycle('pr-1')

  expect(listTombstones(view(), 'shop')).toHaveLength(1)
  expect([...view().stacks.list()].filter(({ name }) => name.startsWith('pr-'))).toHaveLength(500)
})

describe('the disk space that a scope reserves', () => {
  const GIB = 2 ** 30
  const SHARE = /MiB reserved for volumes on node \w+, because the share/
  const set = (ask: Asker, name: string, gib: number) =>
    send(ask, `POST ${API}/volumes/${name}/set`, { Snapshots: true, Size: gib * GIB })

  const setRooms = (firstGib: number, otherGib: number): void =>
    world.backend.commit(
      [...view().nodes.list()].map((node): Change => {
        const roomBytes = (node.id === 'node1' ? firstGib : otherGib) * GIB
        const volumeSupport = { ...emptyVolumeSupport, rsync: true, btrfs: true, roomBytes }
        const description = { ...(node.description ?? emptyNodeDescription), volumeSupport }
        return { kind: 'update', table: 'nodes', object: { ...node, description } }
      }),
    )

  test('is half of what the others leave', async () => {
    setRooms(100, 0)

    expect(await set(blog, 'blog_a', 30)).toBe('')
    expect(await set(blog, 'blog_b', 30)).toMatch(SHARE)
    expect(await set(world.admin, 'shop_a', 60)).toBe('')
    expect(await set(blog, 'blog_a', 31)).toMatch(SHARE)
    expect(await set(blog, 'blog_a', 29)).toBe('')
  })

  test('includes each volume that a service declares, on each node that could get it', () => {
    setRooms(100, 100)
    const check = (replicas: number, standbys: number, on?: string) => () => {
      const spec = volumeSpec('blog_db', {
        replicas,
        ...(on && { on }),
        mounts: ['blog_{{.Task.Slot}}'],
        settings: { snapshots: true, standbys, sizeBytes: 10 * GIB },
        spec: { annotations: { name: 'blog_db', labels: new Map([[STACK_LABEL, 'blog']]) } },
      })
      const object = { ...emptyService, id: 'db', spec }
      const changes = [{ kind: 'create', table: 'services', object }] as const
      const caller = { ...NOBODY, stacks: ['blog'] }
      checkShares({ caller, before: view(), after: viewAfter(view(), changes) }, changes)
    }

    expect(check(5, 1)).not.toThrow()
    expect(check(6, 0)).toThrow(SHARE)
    setRooms(100, 15)
    expect(check(1, 0)).toThrow(/each node that could get it/)
    expect(check(5, 0, 'alpha')).not.toThrow()
    expect(check(6, 0, 'alpha')).toThrow(SHARE)
  })
})
