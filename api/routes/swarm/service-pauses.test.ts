/** Tests pausing and resuming an update or a rollback, using the real reconcilers. */
import { expect, test } from 'vitest'
import { ApiClient, member } from '../../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../../test/backend.ts'
import { service, task } from '../../../test/build.ts'

const withImage = (image: string) => ({ container: { image } })

/**
 * Returns an API client for a cluster in which an update from `web:1` to `web:2` has begun but has
 * not created a task yet.
 */
function newClient(state: 'updating' | 'rollback-started'): ApiClient {
  const mode = { kind: 'replicated', replicated: { replicas: 2 } } as const
  const web = service({
    id: 'web',
    specVersion: 2,
    spec: { mode, task: withImage('web:2') },
    previousSpec: service({ id: 'web', spec: { mode, task: withImage('web:1') } }).spec,
    updateStatus: { state, targetSpecVersion: 2 },
  })
  const tasks = [1, 2].map((slot) =>
    task({
      id: `old${slot}`,
      serviceId: 'web',
      slot,
      nodeId: 'node2',
      specVersion: 1,
      spec: withImage('web:1'),
      status: { state: 'running' },
    }),
  )
  return new ApiClient(new TestBackend({ ...SMALL_WORLD, services: [web], tasks }))
}

async function observe(client: ApiClient): Promise<readonly unknown[]> {
  const { body } = await client.ask('GET /services/web')
  const images = [...client.backend.store.view().tasks.by('desired', 'running')].map(
    ({ spec }) => spec?.container?.image,
  )
  const previous = member(body, 'PreviousSpec.TaskTemplate.ContainerSpec.Image')
  return [member(body, 'UpdateStatus.State'), images, previous]
}

test.each([
  ['updating', 'paused', 'completed'],
  ['rollback-started', 'rollback_paused', 'rollback_completed'],
] as const)('%s: no task is replaced between pause and resume', async (state, paused, ended) => {
  const client = newClient(state)

  for (const _ of ['first', 'repeated']) {
    expect((await client.ask('POST /tsswarm/v1/services/web/pause')).status).toBe(204)
    expect(await observe(client)).toEqual([paused, ['web:1', 'web:1'], 'web:1'])
  }
  expect((await client.ask('POST /tsswarm/v1/services/web/resume')).status).toBe(204)
  expect(await observe(client)).toEqual([ended, ['web:2', 'web:2'], 'web:1'])
  expect((await client.ask('POST /tsswarm/v1/services/web/pause')).body).toEqual({
    message: 'service web has no unfinished update or rollback',
  })
})
