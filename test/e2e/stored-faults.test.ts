/** Tests that no stored object keeps a real manager down. */
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { callApi } from '../../deploy/quickstart/api.ts'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { makeReleasedTree } from '../released-tree.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { makeNewerTree } from './newer-tree.ts'

const STALL_MS = 180_000

let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(80, { hosts: 1, managers: 1, program: makeReleasedTree('2745ba0') })
  host = cluster.host(1)
})

afterAll(() => cluster?.close())

async function expectToSchedule(name: string): Promise<void> {
  await cluster.untilReady(host, 1)
  await cluster.createService(host, { name })
  await cluster.untilRunning(host, name, 1)
}

test('a service with 400 volumes, which stalls the released manager, can be removed', async () => {
  const Mounts = Array.from({ length: 400 }, (_, at) => ({
    Type: 'volume',
    Source: `a_${at}`,
    Target: `/${at}`,
  }))
  const spec = { Name: 'heavy', TaskTemplate: { ContainerSpec: { Image: IMAGE, Mounts } } }
  // The released manager may stall before it has answered, and then drop the connection.
  const creation = {
    method: 'POST',
    path: '/services/create',
    body: spec,
    timeoutMs: STALL_MS,
  } as const
  await callApi({ socket: host.socket, ...creation }).then(
    (answer) => expect(answer).toMatchObject({ status: 201 }),
    (error: unknown) => expect(error).toMatchObject({ code: 'ECONNRESET' }),
  )
  await cluster.end(host, 'SIGKILL')

  await cluster.start(host)

  await expectToSchedule('first')
  expect(await mustTsswarm(host, 'service', 'ls')).toContain('heavy')
  await mustTsswarm(host, 'service', 'rm', 'heavy')
  expect(await mustTsswarm(host, 'service', 'ls')).not.toContain('heavy')
})

test('a service that sends every part into an endless loop is set aside, also after a restart', async () => {
  const from = '    this.#subject = subject\n'
  const to = `${from}while (this.#view().services.get(subject.id)?.spec?.annotations?.name === 'bad');\n`
  const planted = makeNewerTree(join(cluster.state.place.folder, 'planted'), [
    { path: 'manager/store/runner.ts', from, to },
  ])
  const restart = async (): Promise<void> => {
    await cluster.end(host, 'SIGKILL')
    await cluster.start(host, planted)
  }
  const readProblems = async (): Promise<string> =>
    JSON.stringify(await cluster.call(host, 'GET', '/tsswarm/v1/problems'))
  await restart()
  await cluster.untilReady(host, 1)

  await cluster.createService(host, { name: 'bad' })
  await expectToSchedule('second')
  await restart()
  await expectToSchedule('third')

  await expect.poll(readProblems).toContain('service bad is set aside')
  await mustTsswarm(host, 'service', 'rm', 'bad')
  await expect.poll(readProblems).not.toContain('set aside')
})
