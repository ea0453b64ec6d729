/**
 * Follows docs/follow-a-tag.md on one host with a real registry. A good image, a broken one and a good
 * one are pushed to a tag, and a webhook gets one message for each. The tests build on each other.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { buildImage, busyboxLayer, pushImage } from '../../deploy/quickstart/image.ts'
import { at, type Json, textAt } from '../../lib/json/json.ts'
import { asJson, type Cluster, openCluster } from './cluster.ts'
import { Guide } from './guide.ts'

const PATIENCE = { timeout: 120_000, interval: 200 }
/** The daemon needs no certificate for a registry on its own host. */
const REGISTRY = '127.0.0.1:5000'
const PAGE = readFileSync(join(import.meta.dirname, '../../docs/follow-a-tag.md'), 'utf8')
const LAYER = busyboxLayer()

const messages: Json[] = []
const webhook = createServer(async (request, response) => {
  messages.push(JSON.parse(JSON.stringify(await json(request))))
  response.end('ok')
})
let cluster: Cluster
let registry: ChildProcess | undefined
let guide: Guide

beforeAll(async () => {
  cluster = await openCluster(77, { hosts: 1, managers: 1 })
  guide = new Guide(PAGE.replaceAll('registry.example.com', REGISTRY), cluster, {})
  const { folder } = cluster.state.place
  const config = join(folder, 'registry.yml')
  const storage = { filesystem: { rootdirectory: join(folder, 'registry') } }
  writeFileSync(config, JSON.stringify({ version: 0.1, storage, http: { addr: ':5000' } }))
  const inside = `--net=/run/netns/${cluster.host(1).netns}`
  registry = spawn('nsenter', [inside, 'docker-registry', 'serve', config], { stdio: 'ignore' })
  await vi.waitFor(() => fetch(`${getOrigin()}/v2/`), PATIENCE)
})

afterAll(() => {
  registry?.kill('SIGKILL')
  webhook.close()
  cluster.close()
})

function getOrigin(): string {
  return `http://${cluster.host(1).address}:5000`
}

/** Pushes an image, and returns its name with its digest. The version `broken` exits at once. */
async function push(name: string, version: string): Promise<string> {
  const script = version === 'broken' ? 'exit 3' : 'trap "exit 0" TERM; sleep 1000 & wait'
  const config = { Cmd: ['sh', '-c', script], Env: ['PATH=/bin', `VERSION=${version}`] }
  const image = buildImage({ name, layers: [LAYER], config })
  await pushImage(getOrigin(), image)
  return `${REGISTRY}/${name}@${image.manifest.digest}`
}

async function read(path: string): Promise<Json> {
  return JSON.parse(JSON.stringify(await cluster.call(cluster.host(1), 'GET', path)))
}

async function getImage(service: string): Promise<string> {
  return textAt(
    await read(`/services/${service}`),
    'Spec',
    'TaskTemplate',
    'ContainerSpec',
    'Image',
  )
}

function listResults(): readonly string[] {
  return messages
    .map((message) => textAt(message, 'Title'))
    .filter((title) => /\bweb\b/.test(title))
}

function run(command: string): Promise<string> {
  return mustTsswarm(cluster.host(1), ...command.split(' '))
}

const DEPLOYED = 'service web was deployed'
const ROLLED_BACK = 'the deployment of service web has failed, and is rolled back'
let fixed = ''

test('a service begins to follow its tag', async () => {
  const first = await push('web:prod', 'first')

  expect(await guide.follow('Follow a tag')).toMatch(
    /web +\S+web:prod +prod@\w{12} +following +local/,
  )
  expect(await getImage('web')).toBe(first)
})

test('a good push is deployed, and a broken one is rolled back and reported once', async () => {
  const outside = uplinkAddressOf(cluster.state.place.net)
  await once(webhook.listen(0, outside), 'listening')
  const URL = `http://${outside}:${asJson(webhook.address())['port']}/`
  await cluster.call(cluster.host(1), 'POST', '/tsswarm/v1/destinations', { Name: 'hook', URL })
  await run('service update -d --follow-interval 5s --update-monitor 2s --rollback-monitor 1s web')

  const good = await push('web:prod', 'good')
  await expect.poll(listResults, PATIENCE).toEqual([DEPLOYED])
  expect(await getImage('web')).toBe(good)

  const broken = await push('web:prod', 'broken')
  await expect
    .poll(async () => at(await read('/services/web'), 'UpdateStatus', 'State'), PATIENCE)
    .toBe('rollback_completed')
  await expect.poll(listResults, PATIENCE).toEqual([DEPLOYED, ROLLED_BACK])
  expect(await read('/services/web')).toMatchObject({
    Following: { Failed: [{ Version: broken }] },
  })
  expect(await tsswarm(cluster.host(1), ['service', 'follow', 'run', 'web'])).toMatchObject({
    exitCode: 1,
    stderr: expect.stringMatching(/is not tried again: .*non-zero exit \(3\)/),
  })
  expect(await getImage('web')).toBe(good)
}, 480_000)

test('the next good push is deployed', async () => {
  fixed = await push('web:prod', 'fixed')

  await guide.follow('Check now')

  expect(await getImage('web')).toBe(fixed)
  await expect.poll(listResults, PATIENCE).toEqual([DEPLOYED, ROLLED_BACK, DEPLOYED])
  expect((await run('audit')).match(/local +swarm +ok +follow tag +web/g)).toHaveLength(3)
})

test('a manual rollback pauses, and only a retry brings the image back', async () => {
  await push('api:1.2.0', '1.2.0')
  // The second section has a service of its own, so it starts now for the next test.
  const [output] = await Promise.all([
    guide.follow('Go back, pause and resume'),
    guide.follow('Follow a range of versions'),
  ])

  expect(output).toMatch(/gets no new images.*not tried again: a user rolled it back.*deploying/s)
  expect(await getImage('web')).toBe(fixed)
})

test('a range moves to its highest version, and the Compose file does not take it back', async () => {
  await push('api:2.0.0', '2.0.0')
  const newest = await push('api:1.10.0', '1.10.0')
  await run('service follow run --detach shop_api')
  await expect.poll(() => getImage('shop_api'), PATIENCE).toBe(newest)

  const file = join(guide.folder, 'compose.yaml')
  const again = await tsswarm(cluster.host(1), ['stack', 'deploy', '-d', '-c', file, 'shop'])

  expect(again).toMatchObject({
    stdout: expect.stringContaining('nothing has changed'),
    stderr: expect.stringContaining('service shop_api keeps image'),
  })
  expect(await getImage('shop_api')).toBe(newest)
})
