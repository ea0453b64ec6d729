/** Tests which published ports the managers close to the internet, and what clients hear of it. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { TestBackend } from '../../test/backend.ts'
import { cluster, network, node, service } from '../../test/build.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { serviceToRow } from '../dashboard/overview-rows.ts'

const CLOSED = 'is closed on public addresses and to clients from the internet'
const QUICK = ['--detach', '--no-resolve-image']

async function open({
  clusterVersion = CLUSTER_VERSION,
  oldest = CLUSTER_VERSION,
  services = [] as Service[],
} = {}) {
  const swarm = await CliSwarm.start(
    new TestBackend({
      clusters: [cluster({ clusterVersion })],
      nodes: [CLUSTER_VERSION, oldest].map((version, at) =>
        node({ id: `node${at + 1}`, description: { version, hostname: `h${at + 1}` } }),
      ),
      networks: [network({ id: 'ingress', spec: { ingress: true } })],
      services,
    }),
  )
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-ports-'))
  onTestFinished(async () => {
    await swarm.close()
    rmSync(folder, { recursive: true })
  })
  const run = async (...words: string[]): Promise<string> => {
    const { code, out, err } = await swarm.run(...words)
    return `${code === 0 ? '' : 'FAILED '}${out}${err}`
  }
  return {
    swarm,
    run,
    create: (line: string) =>
      run('service', 'create', ...QUICK, '--name', 'db', ...line.split(' ')),
    update: (line: string) => run('service', 'update', ...QUICK, ...line.split(' '), 'db'),
    deploy: (db: object) => {
      const path = join(folder, 'compose.yaml')
      const base = { image: 'postgres:18', ports: ['5432:5432'] }
      writeFileSync(path, JSON.stringify({ services: { db: { ...base, ...db } } }))
      return run('stack', 'deploy', '-d', '--resolve-image', 'never', '-f', path, 'shop')
    },
    listMarks: () =>
      [...swarm.backend.store.view().services.list()].flatMap(
        ({ spec }) => spec?.endpoint?.ports.map((port) => port.isPrivate) ?? [],
      ),
  }
}

test.each([
  ['-p 15432:5432 app', true],
  ['-p 6379:7000 app', true],
  ['-p target=3306,mode=host app', true],
  ['-p target=5432,published=5432,address=10.0.0.1 app', true],
  ['-p target=5432,published=5432,address=203.0.113.1 app', true],
  ['-p 11211:11211/udp app', true],
  ['-p 5433:5433 example.com/library/postgres:18', true],
  ['-p 3307:3307 --mount type=bind,src=/srv,dst=/var/lib/mysql app', true],
  ['-p 8080:80 --mount type=bind,src=/srv,dst=/var/lib/mysql app', false],
  ['-p 9187:9187 postgres/exporter', false],
  ['-p 5432:5432/udp app', false],
  ['-p target=5432,published=5432,address=127.0.0.1 app', false],
  ['-p target=5432,published=5432,mode=host --network host app', false],
  ['-p 15432:5432 --public-ports 5432 app', false],
])('whether "%s" gets a private port: %s', async (line, isPrivate) => {
  const { create, listMarks } = await open()

  expect((await create(line)).includes(CLOSED)).toBe(isPrivate)
  expect(listMarks()).toEqual([isPrivate])
})

test('a Compose file deploys with a closed port, and only its key keeps the port open', async () => {
  const { deploy, run, listMarks } = await open()

  expect(await deploy({})).toContain(
    `port 5432 of shop_db (PostgreSQL) ${CLOSED}: to open it, use --public-ports 5432, or "x-tsswarm.public_ports: [5432]"`,
  )
  expect(await deploy({})).toMatch(/nothing has changed.*is closed on public/s)
  expect(await run('service', 'inspect', '--pretty', 'shop_db')).toContain(
    'closed to the internet)',
  )
  expect(await deploy({ 'x-tsswarm': { public_ports: [5432] } })).toMatch(
    /revision 2\nwarning: [^\n]* is no longer private[^\n]*\n$/,
  )
  expect(listMarks()).toEqual([false])
  expect(await deploy({})).toContain(CLOSED)
  expect(listMarks()).toEqual([true])
})

test("Docker's client gets the warning, and opens the port with the label", async () => {
  const { swarm, listMarks } = await open()
  const create = async (name: string, port: number, Labels: object): Promise<string> => {
    const Ports = [{ TargetPort: 5432, PublishedPort: port }]
    const TaskTemplate = { ContainerSpec: { Image: 'app' } }
    const body = { Name: name, Labels, TaskTemplate, EndpointSpec: { Ports } }
    return send(swarm.host, 'POST', '/v1.47/services/create', body)
  }

  expect(await create('a', 1, {})).toContain('service label tsswarm.public-ports=5432')
  expect(await create('b', 2, { 'tsswarm.public-ports': '5432' })).not.toContain(CLOSED)
  expect(await create('c', 3, { 'tsswarm.public-ports': 'all' })).toContain('invalid value')
  expect(listMarks().sort()).toEqual([false, true])
})

test('a port stays private when its service no longer looks like a database', async () => {
  const { deploy, listMarks } = await open()
  await deploy({ ports: ['5433:5433'] })

  expect(await deploy({ ports: ['5433:5433'], image: 'own:1' })).toContain(CLOSED)
  expect(listMarks()).toEqual([true])
})

test('a public port that the container lacks is named', async () => {
  const { create } = await open()

  expect(await create('-p 15432:5432 --public-ports 15432 app')).toMatch(
    /use --public-ports 5432,.*names 15432 among its public ports/s,
  )
})

test('a port of the previous release stays open until its user closes it', async () => {
  const ports = [{ ...emptyPortConfig, targetPort: 5432, publishedPort: 5432 }]
  const old = service({ spec: { annotations: { name: 'db' }, endpoint: { ports } } })
  const { update, listMarks } = await open({ services: [old] })

  expect(await update('--image app:2 --publish-add 6379:6379')).toContain(
    'is open to the internet: to close it, run "tsswarm service update --public-ports none db"',
  )
  expect(listMarks()).toEqual([false, true])
  await update('--public-ports none')
  await update('--label-rm tsswarm.public-ports')
  expect(listMarks()).toEqual([true, true])
})

test('while a manager is older, a new port stays open, and the user hears of it', async () => {
  const { deploy, listMarks } = await open({ clusterVersion: CLUSTER_VERSION - 1 })

  expect(await deploy({})).toContain('port 5432 of shop_db (PostgreSQL) is open to the internet')
  expect(listMarks()).toEqual([false])
})

test('a node that is too old to close the port is named everywhere', async () => {
  const { swarm, deploy, run } = await open({ oldest: CLUSTER_VERSION - 1 })

  expect(await deploy({})).toContain(`${CLOSED}, but stays open on h2 until an upgrade`)
  expect(await run('service', 'inspect', '--pretty', 'shop_db')).toContain('except on h2')
  expect(await send(swarm.host, 'GET', '/tsswarm/v1/protection')).toContain('internet on h2')
  const view = swarm.backend.store.view()
  const rows = [...view.services.list()].map((each) =>
    serviceToRow(each, { view, explain: (task) => task }, []),
  )
  expect(rows[0]?.Ports[0]?.Private).toEqual({ OpenOn: ['h2'] })
})

function send(host: string, method: string, path: string, body?: object): Promise<string> {
  return new Promise((resolve, reject) => {
    const headers = { 'content-type': 'application/json' }
    request({ socketPath: host.slice('unix://'.length), path, method, headers }, (reply) =>
      resolve(text(reply)),
    )
      .on('error', reject)
      .end(body && JSON.stringify(body))
  })
}
