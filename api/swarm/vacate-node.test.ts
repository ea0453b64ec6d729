/**
 * Tests the forced removal of a running node. Its tasks must keep running until their successors
 * are running on other nodes.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { isDead } from '../../manager/model/task.ts'
import { ApiClient, member } from '../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../test/backend.ts'
import { node } from '../../test/build.ts'
import { reportJobs, withVolumeSupport } from '../../test/volume-world.ts'
import { vacateNode } from './vacate-node.ts'

const WEB = {
  Name: 'web',
  TaskTemplate: { ContainerSpec: { Image: 'nginx' } },
  Mode: { Replicated: { Replicas: 4 } },
}

test('its tasks have moved before a running node is removed by force', async () => {
  const client = new ApiClient()
  await client.ask('POST /services/create', WEB)
  const { store } = client.backend
  const tasksOf = (id: string) => [...store.view().tasks.by('node', id)].filter((t) => !isDead(t))
  expect(tasksOf('node2').length).toBeGreaterThan(0)
  const seen: number[] = []
  client.backend.watch((_, view) => {
    if (view.nodes.get('node2') === undefined) seen.push(tasksOf('node1').length)
  })

  expect((await client.ask('DELETE /nodes/beta')).status).toBe(400)
  expect((await client.ask('DELETE /nodes/beta?force=1')).status).toBe(200)

  expect(seen[0]).toBe(4)
  expect(store.view().nodes.get('node2')).toBeUndefined()
})

test('a manager is refused and keeps its tasks', async () => {
  const client = new ApiClient()
  await client.ask('POST /services/create', WEB)

  expect((await client.ask('DELETE /nodes/alpha?force=1')).status).toBe(400)

  const { body } = await client.ask('GET /nodes/alpha')
  expect(member(body, 'Spec.Availability')).toBe('active')
})

test('a node that is down is removed at once', async () => {
  const down = node({ id: 'node3', status: { state: 'down' }, description: { hostname: 'gamma' } })
  const nodes = [...(SMALL_WORLD.nodes ?? []), down]
  const client = new ApiClient(new TestBackend({ ...SMALL_WORLD, nodes }))
  const before = client.backend.store.view().index

  expect((await client.ask('DELETE /nodes/gamma')).status).toBe(200)

  expect(client.backend.store.view().nodes.get('node3')).toBeUndefined()
  expect(client.backend.store.view().index).toBeGreaterThan(before)
})

test.each(['done', 'failed'] as const)(
  'a slow move of a volume is awaited until it is %s',
  async (state) => {
    const backend = new TestBackend(withVolumeSupport(SMALL_WORLD, { node2: ['data'] }))
    const ContainerSpec = {
      Image: 'db',
      Mounts: [{ Type: 'volume', Source: 'data', Target: '/d' }],
    }
    await new ApiClient(backend).ask('POST /services/create', { TaskTemplate: { ContainerSpec } })
    reportJobs(backend)
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    onTestFinished(() => void vi.useRealTimers())
    const onVacated = vi.fn()

    void vacateNode(backend, 'node2', []).then(onVacated)
    await vi.advanceTimersByTimeAsync(600_000)
    expect(onVacated).not.toHaveBeenCalled()
    for (let round = 0; round < 6; round++) reportJobs(backend, () => ({ state, error: 'no room' }))
    await vi.advanceTimersByTimeAsync(0)

    expect(onVacated).toHaveBeenCalled()
  },
)
