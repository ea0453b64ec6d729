/**
 * Runs the first commands of docs/notifications.md against three managers. The leader then dies during
 * a deployment, and a second manager takes the quorum with it. Each cause must give one message.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { dirname, join } from 'node:path'
import { json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { asJson } from './cluster.ts'
import { ProcessCluster } from './process-cluster.ts'

const PATIENCE = { timeout: 120_000 }
const GUIDE = readFileSync(join(import.meta.dirname, '../../docs/notifications.md'), 'utf8')
const cluster = new ProcessCluster(160, 3)
const received: { readonly path: string; readonly body: Readonly<Record<string, unknown>> }[] = []
const server = createServer(async (request, response) => {
  received.push({ path: request.url ?? '', body: asJson(await json(request)) })
  response.end('ok')
})
let origin = ''

beforeAll(async () => {
  await Promise.all([cluster.form(), once(server.listen(0, '127.0.0.1'), 'listening')])
  origin = `http://127.0.0.1:${asJson(server.address())['port']}`
  const body = { Name: 'monitor', URL: `${origin}/hook` }
  await cluster.call(cluster.host(1), 'POST', '/tsswarm/v1/destinations', body)
})

afterAll(() => {
  server.close()
  cluster.close()
})

function listStatuses(key: string): readonly unknown[] {
  return received.filter(({ body }) => body['Key'] === key).map(({ body }) => body['Status'])
}

test("the guide's commands add, test and list a destination", async () => {
  const [, script = ''] = /```sh\n(.*?)```/s.exec(GUIDE) ?? []
  const env = {
    ...process.env,
    PATH: `${dirname(TSSWARM)}:${process.env['PATH']}`,
    TSSWARM_HOST: `unix://${cluster.host(2).socket}`,
  }
  const running = promisify(execFile)('sh', ['-ec', script], { env })
  running.child.stdin?.end(`${origin}/services/hunter2\n`)

  expect((await running).stdout).toMatch(/chat has accepted.*chat +slack .* everything +ok/s)
  expect(received).toEqual([
    {
      path: '/services/hunter2',
      body: expect.objectContaining({ text: expect.stringMatching(/test/) }),
    },
  ])
})

test('a deployment, a lost leader and a lost quorum give one message each', async () => {
  const leader = await cluster.leader()
  const [second, survivor] = cluster.hosts.filter((host) => host !== leader)
  const [lost, last] = [defined(second, 'a manager'), defined(survivor, 'another')]
  const [leaderId, lastId] = await Promise.all(
    [leader, last].map(async (host) => (await cluster.info(host))['NodeID']),
  )
  const TaskTemplate = {
    ContainerSpec: { Image: 'none', Command: ['sleep', '600'] },
    Placement: { Constraints: [`node.id==${lastId}`] },
  }
  const Labels = { 'com.docker.stack.namespace': 'shop' }
  const UpdateConfig = { Monitor: 4e9 }
  const Services = ['shop_a', 'shop_b'].map((Name) => ({
    Spec: { Name, Labels, TaskTemplate, UpdateConfig },
  }))
  await cluster.call(last, 'POST', '/tsswarm/v1/stacks/shop', { Services })

  await cluster.end(leader, 'SIGKILL')
  const keys = ['stack/shop', `problem/node ${leaderId}`]
  await expect.poll(() => keys.flatMap(listStatuses), PATIENCE).toEqual(['succeeded', 'failed'])
  // A manager that dies before it has stored a delivery causes a second copy.
  const list = () => cluster.call(last, 'GET', '/tsswarm/v1/destinations')
  await expect.poll(list, PATIENCE).toMatchObject([{ Queued: 0 }, { Queued: 0 }])

  await cluster.end(lost, 'SIGKILL')
  await expect.poll(() => listStatuses('quorum'), PATIENCE).toEqual(['failed'])
  await cluster.start(lost)
  await expect.poll(() => listStatuses('quorum'), PATIENCE).toEqual(['failed', 'resolved'])

  expect(keys.flatMap(listStatuses)).toEqual(['succeeded', 'failed'])
  expect(cluster.hosts.map((host) => cluster.readLog(host)).join()).not.toContain('hunter2')
}, 480_000)
