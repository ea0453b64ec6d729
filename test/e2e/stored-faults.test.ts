/** Tests that no stored object keeps a real manager down. */
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { makeNewerTree } from './newer-tree.ts'

let cluster: Cluster
let host: Host

beforeAll(async () => {
  cluster = await openCluster(80, { hosts: 1, managers: 1 })
  host = cluster.host(1)
})

afterAll(() => cluster?.close())

async function expectToSchedule(name: string): Promise<void> {
  await cluster.untilReady(host, 1)
  await cluster.createService(host, { name })
  await cluster.untilRunning(host, name, 1)
}

/** Kills the daemon, and starts one whose source has these edits. Returns its launcher. */
async function restartWith(
  name: string,
  edits: Parameters<typeof makeNewerTree>[1],
): Promise<string> {
  const program = makeNewerTree(join(cluster.state.place.folder, name), edits)
  await cluster.end(host, 'SIGKILL')
  await cluster.start(host, program)
  await cluster.untilReady(host, 1)
  return program
}

test('a stored service with more volumes than the limit allows can be removed', async () => {
  await restartWith('lenient', [
    { path: 'rules/volume-mounts.ts', from: 'VOLUMES_MAX = 200', to: 'VOLUMES_MAX = 400' },
  ])
  const Mounts = Array.from({ length: 400 }, (_, at) => ({
    Type: 'volume',
    Source: `a_${at}`,
    Target: `/${at}`,
  }))
  const spec = { Name: 'heavy', TaskTemplate: { ContainerSpec: { Image: IMAGE, Mounts } } }
  await cluster.call(host, 'POST', '/services/create', spec)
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
  const readProblems = async (): Promise<string> =>
    JSON.stringify(await cluster.call(host, 'GET', '/tsswarm/v1/problems'))
  const planted = await restartWith('planted', [{ path: 'manager/store/runner.ts', from, to }])

  await cluster.createService(host, { name: 'bad' })
  await expectToSchedule('second')
  await cluster.end(host, 'SIGKILL')
  await cluster.start(host, planted)
  await expectToSchedule('third')

  await expect.poll(readProblems).toContain('service bad is set aside')
  await mustTsswarm(host, 'service', 'rm', 'bad')
  await expect.poll(readProblems).not.toContain('set aside')
})
