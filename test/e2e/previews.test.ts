/**
 * Runs previews on three hosts, with Debian's pebble as the authority (docs/previews.md). The tests
 * build on each other.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { Pebble, TestDns } from './pebble.ts'

const SLOW = { timeout: 120_000, interval: 500 }
const FILE = `
services:
  web:
    image: ${IMAGE}
    command: [sh, -c, 'echo $$NAME >>/data/index.html; exec httpd -f -p 80 -h /data']
    environment: [NAME]
    stop_grace_period: 1s
    secrets: [key]
    volumes: [data:/data, uploads:/uploads, borrowed:/borrowed, seed:/seed]
    deploy:
      placement: { constraints: ['node.hostname==$HOME_NODE'] }
      update_config: { monitor: 1s }
  agent:
    image: ${IMAGE}
    command: [sleep, '1000']
    stop_grace_period: 1s
    volumes: [cache:/cache]
    deploy: { mode: global, update_config: { monitor: 1s } }
secrets:
  key: { file: compose.yaml }
volumes:
  data:
  uploads:
  borrowed:
  cache:
  seed: { external: true }
`

let cluster: Cluster
let dns: TestDns
let pebble: Pebble

beforeAll(async () => {
  cluster = await openCluster(67, { hosts: 3, managers: 3 })
  dns = new TestDns(cluster.state.place, cluster.host(1).address)
  pebble = await Pebble.start(cluster.state.place, dns, 14_000)
  const wildcard = ['--acme-dns-hook', dns.hook, '--acme-wildcard-add', '*.preview.example.com']
  await mustTsswarm(cluster.host(1), 'route', 'update', ...pebble.flags, ...wildcard)
})

afterAll(() => {
  pebble?.signal('SIGKILL')
  dns?.close()
  cluster.close()
})

function deploy(name: string, home: Host, lifetime: string): Promise<string> {
  const path = join(cluster.state.place.folder, 'compose.yaml')
  writeFileSync(path, FILE.replace('$HOME_NODE', home.name).replace('[NAME]', `[NAME=${name}]`))
  const route = `web=${name}.preview.example.com:80`
  return mustTsswarm(
    home,
    'stack',
    'deploy',
    '-f',
    path,
    '--expires',
    lifetime,
    '--allow-shared',
    '--route',
    route,
    name,
  )
}

/** Returns the status and the text of a page, whose certificate it has verified. */
function visit({ address }: Host, name: string): Promise<string> {
  const host = `${name}.preview.example.com`
  const options = { host: address, servername: host, headers: { host }, ca: pebble.root }
  return new Promise((resolve, reject) => {
    get({ ...options, agent: false }, (reply) =>
      resolve(text(reply).then((page) => `${reply.statusCode} ${page.trim()}`)),
    ).on('error', reject)
  })
}

function folderOf({ stateDirectory }: Host, name: string): string {
  return join(stateDirectory, 'volumes', 'named', name, '_data')
}

/** Returns the stack's volumes that have files on each host. */
function listFolders(stack: string): readonly string[] {
  return cluster.hosts.flatMap((host) =>
    ['data', 'uploads', 'borrowed', 'cache']
      .filter((key) => existsSync(folderOf(host, `${stack}_${key}`)))
      .map((key) => `${host.name} ${key}`),
  )
}

test('two previews have separate data, and one leaves only the volumes that others have used', async () => {
  const home = await cluster.leader()
  const run = (...args: readonly string[]): Promise<string> => mustTsswarm(home, ...args)
  await run('volume', 'create', 'seed')
  await deploy('pr-1', home, '1h')
  await deploy('pr-2', home, '1h')
  for (const name of ['pr-1', 'pr-2'])
    await expect.poll(() => visit(home, name), SLOW).toBe(`200 ${name}`)
  await run('run', '--rm', '--network', 'none', '-v', 'pr-2_uploads:/u', IMAGE, 'touch', '/u/mine')
  await run(
    'service',
    'create',
    '--name',
    'tool',
    '--mount',
    'source=pr-2_borrowed,target=/b',
    '--stop-grace-period',
    '1s',
    IMAGE,
    'sleep',
    '1000',
  )
  await run('service', 'rm', 'tool')
  expect(listFolders('pr-2')).toHaveLength(6)

  expect(await run('stack', 'expire', 'pr-2')).toContain('stack pr-2: removed')

  expect(listFolders('pr-2')).toEqual([`${home.name} uploads`, `${home.name} borrowed`])
  expect(readFileSync(join(folderOf(home, 'pr-1_data'), 'index.html'), 'utf8')).toBe('pr-1\n')
})

test('a preview expires although its home, the leader, is dead, and that host deletes its files later', async () => {
  const home = await cluster.leader()
  const [other = home] = cluster.hosts.filter((host) => host !== home)
  const list = (...args: readonly string[]): Promise<string> => mustTsswarm(other, ...args)
  await deploy('pr-1', home, '20s')
  await cluster.end(home, 'SIGKILL')

  await expect.poll(() => list('stack', 'ls'), SLOW).toContain('being removed')
  const atHome = ['data', 'uploads', 'borrowed', 'cache'].map((key) => `${home.name} ${key}`)
  await expect.poll(() => listFolders('pr-1'), SLOW).toEqual(atHome)
  expect(await list('audit')).toMatch(/swarm +ok +expire stack +pr-1/)
  await cluster.start(home)
  await expect.poll(() => list('stack', 'ls'), SLOW).not.toContain('pr-1')

  expect(listFolders('pr-1')).toEqual([])
  expect(existsSync(folderOf(home, 'seed'))).toBe(true)
  for (const kind of ['service', 'route', 'secret', 'network'])
    expect(await list(kind, 'ls')).not.toContain('pr-')
  expect(await list('events', '--since', '10m', '--until', '0s', '--filter', 'type=stack')).toMatch(
    /stack expiry pr-1.*stack expire pr-1.*cause=time.*stack remove pr-1/s,
  )
})

test('sixty previews cause one order', async () => {
  const host = await cluster.leader()
  const names = Array.from({ length: 60 }, (_, at) => `many-${at}`)
  for (const name of names) {
    const Labels = { [STACK_LABEL]: name }
    const Spec = {
      Name: `${name}_web`,
      Labels,
      TaskTemplate: { ContainerSpec: { Image: IMAGE } },
      Mode: { Replicated: { Replicas: 0 } },
    }
    const RouteEdit = { Add: [{ Service: 'web', Route: `${name}.preview.example.com:80` }] }
    const body = { Services: [{ Spec }], RouteEdit, ExpiresSeconds: 3_600 }
    await cluster.call(host, 'POST', `/tsswarm/v1/stacks/${name}`, body)
  }

  // A route without a task answers late, so the visits go together.
  const visitAll = (): Promise<readonly string[]> =>
    Promise.all(names.map((name) => visit(host, name)))
  await expect.poll(visitAll, SLOW).toEqual(names.map(() => expect.stringMatching(/^503/)))
  expect(pebble.orders).toBe(1)
})
