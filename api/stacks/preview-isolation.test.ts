/** Tests that the file of production serves a preview, which stays away from production's data. */
import { expect, onTestFinished, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { listRoutes } from '../../manager/model/routes/routes.ts'
import { findPreview } from '../../manager/model/stack-settings/previews.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { deployAs, startProduction } from '../../test/production-swarm.ts'
import { StackSwarm } from '../../test/stack-swarm.ts'

const PREVIEW = '--expires 3d pr-1'
const SHOP = `
services:
  web:
    image: web:1
    x-tsswarm: { routes: ["shop.example.com:3000"] }
    networks: { back: { ipv4_address: 10.77.0.5 } }
    secrets: [key]
    configs: [conf]
    volumes: ["/srv/uploads:/up", "/srv/app.yml:/app/app.yml", "/srv/fonts:/fonts:ro", "/etc/localtime:/etc/localtime"]
  db:
    image: db:1
    ports: ["5432:5432", "9187"]
    networks: [back]
    volumes: ["data:/data", "disk:/disk", "nfs:/nfs", "/srv/uploads:/up:ro"]
networks:
  back: { name: backend, ipam: { config: [{ subnet: 10.77.0.0/24 }] } }
secrets:
  key: { name: shop-key, environment: KEY }
configs:
  conf: { name: shop-conf, content: "$KEY" }
volumes:
  data: { name: shop-data }
  disk: { driver_opts: { type: none, o: bind, device: /mnt/disk } }
  nfs: { driver_opts: { type: nfs, o: addr=192.0.2.1, device: ":/exports/a" } }
`
const NAMED =
  'services: { db: { image: "db:1", volumes: ["data:/d"] } }\nvolumes: { data: { name: shop-data } }'

function specOf(swarm: StackSwarm, name: string): ServiceSpec {
  return defined([...swarm.view().services.by('name', name)][0]?.spec, name)
}

function listMounts(swarm: StackSwarm, name: string): readonly string[] {
  return (specOf(swarm, name).task?.container?.mounts ?? []).map(
    ({ source, readOnly, volumeOptions }) =>
      `${source}${readOnly ? ' ro' : ''}${volumeOptions.size > 0 ? ' with options' : ''}`,
  )
}

test.each([true, false])(
  'a preview takes nothing from production (mirrors: %s)',
  async (hasMirrors) => {
    const swarm = await startProduction()
    if (!hasMirrors) await swarm.cli.run('swarm', 'update', '--production=false', '--yes')
    expect(await deployAs(swarm, SHOP, 'shop', { env: { KEY: 'a' } })).toMatchObject({ code: 0 })
    const production = ['shop_web', 'shop_db'].map((name) => specOf(swarm, name))
    const deploy = () =>
      deployAs(swarm, SHOP, `--route web=pr.example.com ${PREVIEW}`, { env: { KEY: 'b' } })

    const { code, err } = await deploy()

    expect([code, err]).toEqual([0, expect.not.stringContaining('warning')])
    expect(['shop_web', 'shop_db'].map((name) => specOf(swarm, name))).toEqual(production)
    expect(listMounts(swarm, 'pr-1_web')).toEqual([
      'pr-1_host-srv-uploads',
      '/srv/app.yml ro',
      '/srv/fonts ro',
      '/etc/localtime',
    ])
    const own = ['pr-1_shop-data', 'pr-1_disk-local', 'pr-1_nfs-local', 'pr-1_host-srv-uploads']
    expect(listMounts(swarm, 'pr-1_db').map((each) => each.replace(/ ro$/, ''))).toEqual(own)
    expect(findPreview(swarm.view(), 'pr-1')?.volumes).toEqual(own.toSorted())
    const web = specOf(swarm, 'pr-1_web')
    expect(web.task?.container).toMatchObject({
      secrets: [
        { name: 'pr-1_shop-key', target: production[0]?.task?.container?.secrets[0]?.target },
      ],
      configs: [
        { name: 'pr-1_shop-conf', target: production[0]?.task?.container?.configs[0]?.target },
      ],
    })
    expect(swarm.view().networks.get(web.task?.networks[0]?.target ?? '')?.spec).toMatchObject({
      annotations: { name: 'pr-1_backend' },
      ipam: [],
    })
    expect(listRoutes(swarm.view(), web)).toMatchObject([{ host: 'pr.example.com', port: 3000 }])
    expect(specOf(swarm, 'pr-1_db').endpoint?.ports).toMatchObject([{ targetPort: 9187 }])
    expect(err).toContain('note: the preview leaves out the published port 5432 of db')
    expect(err).toContain('note: the preview leaves out the route shop.example.com of web')
    expect((await deploy()).out).toContain('nothing has changed')
  },
)

test('a preview leaves out ports and hosts, even if they are free', async () => {
  const swarm = await StackSwarm.start()
  onTestFinished(() => swarm.close())
  const file =
    'services: { web: { image: x, ports: ["8080:81"], x-tsswarm: { routes: ["a.example.com:81"] } } }'

  await deployAs(swarm, file, PREVIEW)

  const web = specOf(swarm, 'pr-1_web')
  expect([web.endpoint?.ports, listRoutes(swarm.view(), web)]).toEqual([[], []])
})

test('a route takes the port that the file has published, and a host with the name stays', async () => {
  const swarm = await startProduction()
  const file = `services:
  web: { image: x, ports: ["80:8080"] }
  api: { image: x, x-tsswarm: { routes: ["api.pr-1.example.com:81"] } }`

  await deployAs(swarm, file, `--route web=a.example.com ${PREVIEW}`)

  expect(
    ['pr-1_web', 'pr-1_api'].flatMap((name) => listRoutes(swarm.view(), specOf(swarm, name))),
  ).toMatchObject([{ port: 8080 }, { host: 'api.pr-1.example.com' }])
})

test.each(['--traefik ', ''])('a preview drops the labels for Traefik (%s)', async (flag) => {
  const swarm = await startProduction()
  const labels =
    '{ traefik.http.routers.a.rule: "Host(`a.example.com`)", traefik.http.services.a.loadbalancer.server.port: 81, team: a }'
  const file = `services: { web: { image: x, deploy: { labels: ${labels} } } }`
  await deployAs(swarm, file, `${flag}shop`)

  expect(await deployAs(swarm, file, `${flag}${PREVIEW}`)).toMatchObject({ code: 0 })

  const keys = [...(specOf(swarm, 'pr-1_web').annotations?.labels.keys() ?? [])]
  expect(keys.filter((key) => /traefik|team/.test(key))).toEqual(['team'])
})

test('an external volume is shared, but keeps the settings of its owner', async () => {
  const swarm = await startProduction()
  await deployAs(swarm, NAMED, 'shop')
  const file = NAMED.replace('name:', 'external: true, x-tsswarm: { mirrors: 0 }, name:')

  expect((await deployAs(swarm, file, PREVIEW)).err).toMatch(/volume shop-data.*--allow-shared/)
  expect(await deployAs(swarm, file, `--allow-shared ${PREVIEW}`)).toMatchObject({ code: 0 })

  expect(listMounts(swarm, 'pr-1_db')).toEqual(['shop-data'])
  expect(specOf(swarm, 'pr-1_db').volumes).toMatchObject([{ settings: undefined }])
})

test('two volumes of the file stay two volumes', async () => {
  const swarm = await startProduction()
  const file =
    'services: { db: { image: x, volumes: ["one:/a", "two:/b"] } }\nvolumes: { one: , two: { name: one } }'

  await deployAs(swarm, file, PREVIEW)

  expect(listMounts(swarm, 'pr-1_db')).toEqual([
    'pr-1_one',
    expect.stringMatching(/^pr-1_one-\w+$/),
  ])
})

test.each([
  ['shop-data', NAMED, 'pr-1_shop-data'],
  ['/srv/a', NAMED.replace('data:/d', '/srv/a:/d'), 'pr-1_host-srv-a'],
  [
    'shop-data with options',
    NAMED.replace('name:', 'driver_opts: { type: none, o: bind, device: /mnt/a }, name:'),
    'pr-1_shop-data-local',
  ],
])(
  'a running preview keeps its data in %s, and is refused once another stack has it too',
  async (mount, file, own) => {
    const swarm = await startProduction()
    await deployAs(swarm, file, 'pr-1')
    const deploy = () => deployAs(swarm, file, `--make-preview ${PREVIEW}`)
    expect([(await deploy()).code, listMounts(swarm, 'pr-1_db')]).toEqual([0, [mount]])
    await deployAs(swarm, file, 'shop')

    expect((await deploy()).err).toContain('which is also in use outside of it')

    expect(listMounts(swarm, 'pr-1_db')).toEqual([mount])
    await swarm.cli.run('stack', 'rm', 'pr-1')
    expect([(await deploy()).code, listMounts(swarm, 'pr-1_db')]).toEqual([0, [own]])
  },
)

test("an update of a preview's service may neither read nor write production's data", async () => {
  const swarm = await startProduction()
  await deployAs(swarm, NAMED.replace('"data:/d"', '"data:/d", "/srv/a:/a"'), 'shop')
  await deployAs(swarm, NAMED, PREVIEW)
  const mount = async (text: string): Promise<string> =>
    (await swarm.cli.run('service', 'update', '-d', '--mount-add', `dst=/x,${text}`, 'pr-1_db')).err

  expect(await mount('src=shop-data')).toContain('a preview must not write to shop-data')
  expect(await mount('type=bind,src=/srv/a/b')).toContain('a preview must not write to /srv/a/b')
  expect(await mount('src=shop-data,ro')).toContain('--allow-shared')
  expect(await mount('src=shop-data')).toContain('a preview must not write to shop-data')
})

test('a preview must not write to the volume of a stack that was removed', async () => {
  const swarm = await startProduction()
  await deployAs(swarm, NAMED, 'shop')
  await deployAs(swarm, NAMED, PREVIEW)
  await swarm.cli.run('stack', 'rm', 'shop')

  const words = ['-d', '--mount-add', 'dst=/x,src=shop-data', 'pr-1_db']
  const { err } = await swarm.cli.run('service', 'update', ...words)

  expect(err).toContain('a preview must not write to shop-data')
})
