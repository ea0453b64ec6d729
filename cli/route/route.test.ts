/** Tests the commands for routes and certificates against the production API. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, afterEach, beforeEach, expect, test } from 'vitest'
import { DAY_MS } from '../../lib/clock.ts'
import { at, objectAt } from '../../lib/json/json.ts'
import { getRoutingSpec } from '../../manager/model/routes/routes.ts'
import { lazyApiSigner } from '../../node/io/lazy-signer.ts'
import { emptyFailure, emptyHostCertificate } from '../../proto/gen/routes.ts'
import { WALL_MS } from '../../test/backend.ts'
import { applyTo } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { routerNode } from '../../test/routed-objects.ts'
import { savedForms } from '../../test/saved-texts.ts'
import { TokenWorld } from '../../test/token-world.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-routes-'))
const ca = await lazyApiSigner.createCa(WALL_MS)
let swarm: CliSwarm

beforeEach(async () => {
  swarm = await CliSwarm.start(new TokenWorld().backend)
})
afterEach(() => swarm.close())
afterAll(() => rmSync(folder, { recursive: true }))

function save(name: string, data: string | Uint8Array): string {
  writeFileSync(join(folder, name), data)
  return join(folder, name)
}

function issue(host: string, days: number) {
  const life = { nowMs: WALL_MS - 80 * DAY_MS, notAfterMs: WALL_MS + days * DAY_MS }
  return lazyApiSigner.issue({ usage: 'server', commonName: 'own', hosts: [host], ...life }, ca)
}

function create(...routes: readonly string[]) {
  const flags = routes.flatMap((route) => ['--route', route])
  return swarm.run(
    'service',
    'create',
    '-d',
    '--no-resolve-image',
    '--name',
    'web',
    ...flags,
    'web:1',
  )
}

async function readLabels(name: string) {
  return objectAt(
    await swarm
      .json('service', 'inspect', name)
      .then((list) => (Array.isArray(list) ? list[0] : list)),
    'Spec',
    'Labels',
  )
}

test('--route-add replaces the route with the same host and path, and --route-rm removes one', async () => {
  await create('a.test:80', 'a.test/api:81,strip', 'b.test:80')

  await swarm.run(
    'service',
    'update',
    '-d',
    '--route-add',
    'A.test/api/:82',
    '--route-rm',
    'b.test',
    'web',
  )
  const unknown = await swarm.run('service', 'update', '-d', '--route-rm', 'b.test', 'web')

  expect(await readLabels('web')).toEqual({
    'tsswarm.route': 'a.test:80',
    'tsswarm.route.2': 'A.test/api/:82',
  })
  expect(unknown).toMatchObject({ code: 125, err: expect.stringContaining('has no route b.test') })
})

test('routes that differ only in their match are added and removed apart', async () => {
  const update = (...flags: readonly string[]) =>
    swarm.run('service', 'update', '-d', ...flags, 'web')
  await create('a.test:80', 'a.test/admin:80,allow=::1', 'a.test/admin:80,Match = prefix')

  await update('--route-add', 'a.test/:80,match=exact', '--route-add', 'a.test/x/:80,match=prefix')
  expect((await update('--route-rm', 'a.test/admin$')).err).toContain('has no route')
  await update('--route-rm', 'a.test/admin*')
  expect((await swarm.run('route', 'ls', '-q')).out).toBe(
    'a.test\na.test/$\na.test/admin\na.test/x/*\n',
  )

  await update('--route-rm', 'a.test/$', '--route-rm', 'a.test/x/*')
  expect((await swarm.run('route', 'ls', '-q')).out).toBe('a.test\na.test/admin\n')
})

test('a new route is announced with its address', async () => {
  const flags = ['--no-resolve-image', '--route', 'a.test/api:80', '--route', 'b.test:80,http=only']

  const { out } = await swarm.run('service', 'create', ...flags, 'web:1')

  expect(out).toMatch(
    /\nhttps:\/\/a.test\/api \(its certificate is being ordered\)\nhttp:\/\/b.test\n$/,
  )
})

test('a Compose file has routes, or Traefik labels on request', async () => {
  const file = save(
    'compose.yaml',
    `services:
  web: {image: "web:1", x-tsswarm: {routes: ["shop.test:80"]}}
  old:
    image: web:1
    deploy:
      labels: ["traefik.http.routers.old.rule=Host(\`old.test\`)", traefik.http.services.old.loadbalancer.server.port=80, traefik.enable=true]
  inner:
    image: web:1
    deploy:
      labels: ["traefik.http.routers.inner.rule=Host(\`inner.test\`)"]
`,
  )
  const deploy = ['stack', 'deploy', '-d', '--resolve-image', 'never', '-f', file, 'shop']

  await swarm.run(...deploy)
  expect((await swarm.run('route', 'ls', '-q')).out).toBe('shop.test\n')
  expect((await swarm.run(...deploy, '--traefik')).err).toContain('shop_inner gets no routes')
  expect((await swarm.run('route', 'ls', '-q')).out).toBe('old.test\nshop.test\n')
})

test('route ls shows the cause of a failed order, a near expiry and a missing port', async () => {
  await create('a.example.com:80', 'b.example.com:80', 'c.example.com,http=only')
  const { certificatePem, keyPem } = await issue('b.example.com', 5)
  await swarm.run('cert', 'add', save('both.pem', `${keyPem}${certificatePem}`))
  const failure = { ...emptyFailure, reason: 'it has no address', retryMs: WALL_MS + 120_000 }
  const object = { ...emptyHostCertificate, id: 'c1', name: 'a.example.com', failure }
  swarm.backend.commit([{ kind: 'create', table: 'certificates', object }])

  const { out, err } = await swarm.run('route', 'ls')

  expect(out).toMatch(/^a.example.com +web:80 +1\/1 +failed/m)
  expect(out).toMatch(/^b.example.com +web:80 +1\/1 +expires in \d days +tsswarm-api-ca/m)
  expect(out).toMatch(/^c.example.com +web +0\/1 +none/m)
  expect(err).toContain('certificate for a.example.com: it has no address (next attempt in')
  expect(err).toContain('expires in 5 days: add a new one with "tsswarm cert add"')
  expect(err).toContain('the image exposes no TCP port: write c.example.com:PORT')
})

test('cert add takes files as editors save them, and a renewal replaces the old certificate', async () => {
  const { certificatePem, keyPem } = await issue('*.example.com', 60)
  const key = save('key.pem', keyPem)

  for (const [form, data] of savedForms(`${ca.certificatePem}\n${certificatePem}\n`))
    expect(await swarm.run('cert', 'add', save('chain.pem', data), key), form).toMatchObject({
      code: 0,
    })

  const [stored, ...others] = swarm.backend.store.view().certificates.list()
  expect(others).toEqual([])
  expect(stored?.issued?.chainPem).toBe(`${certificatePem}\n${ca.certificatePem}\n`)
  expect((await swarm.run('cert', 'ls', '--json')).out).not.toContain('PRIVATE')
  await swarm.run('cert', 'rm', '*.example.com')
  expect((await swarm.run('cert', 'ls', '-q')).out).toBe('')
})

test('cert add refuses what a router could not serve', async () => {
  const [good, old] = [await issue('a.example.com', 60), await issue('a.example.com', -1)]
  const add = async (chain: string, key: string) =>
    (await swarm.run('cert', 'add', save('chain.pem', chain), save('key.pem', key))).err

  expect(await add(good.certificatePem, old.keyPem)).toContain('the key does not belong')
  expect(await add(old.certificatePem, old.keyPem)).toContain('the certificate expired on')
  expect(await add(good.keyPem, good.certificatePem)).toContain('there is no certificate')
  expect(await add(good.certificatePem, good.certificatePem)).toContain('no readable private key')
  expect(await add(ca.certificatePem, ca.keyPem)).toContain('has no host')
})

test('route update changes single settings, and keeps a key that it never shows', async () => {
  const settings = (...flags: readonly string[]) => swarm.run('route', 'update', ...flags)
  await settings(
    '--acme-eab-id',
    'kid',
    '--acme-eab-key',
    save('eab', 'c2VjcmV0\r\n'),
    '--http-port',
    '8080',
  )

  const { out } = await settings(
    '--trusted-proxy-add',
    '192.0.2.1',
    '--middleware-add',
    'plain=http=allow',
    '--http-port',
    '',
  )

  expect(out).toMatch(
    /^http-port: +80\n.*^trusted-proxy: +192.0.2.1\/32\nmiddleware: +plain=http=allow$/ms,
  )
  expect(getRoutingSpec(swarm.backend.store.view()).acme?.eabKey).toBe('c2VjcmV0')
  expect(at(await swarm.json('route', 'inspect'), 'Spec', 'ACME')).toEqual({ EABID: 'kid' })
  expect((await settings('--trusted-proxy-rm', '192.0.2.1')).out).not.toContain('trusted-proxy')
  expect((await settings('--acme-eab-key', '')).err).toContain('--acme-eab-id')
  expect((await settings('--proxy-protocol')).err).toContain('only from trusted proxies')
  expect((await settings('--acme-directory', 'http://ca')).err).toContain('https://')
  expect((await settings('--trusted-proxy-add', '0.0.0.0/0')).err).toContain('any address')
})

test('route update warns of a label that no node has', async () => {
  await create('shop.example.com')

  const { err } = await swarm.run('route', 'update', '--node-label', 'typo')

  expect(err).toContain('no node answers for routes')
})

test('route ls names the routers if some nodes are none', async () => {
  await create('shop.example.com')
  const { store } = swarm.backend
  const nodes = [routerNode('edge'), { ...routerNode('spare'), isSpareRouter: true }]
  applyTo(
    store,
    nodes.map((object) => ({ kind: 'create', table: 'nodes', object })),
  )

  expect((await swarm.run('route', 'ls')).out).toContain('answer for routes: edge.')
  await swarm.run('route', 'update', '--node-label', '*')
  expect(at(await swarm.json('route', 'inspect'), 'Spec', 'NodeLabel')).toBe('*')
  expect((await swarm.run('route', 'ls')).out).toContain('answer for routes: edge, spare.')
})
