/** Tests that reserved names leave the records of older versions. A stub stands in for containerd. */
import { expect, test } from 'vitest'
import type { ContainerdClient } from '../../engine/containerd/client.ts'
import { specOf } from '../../engine/containerd/container-records.ts'
import { EXIT_LABEL, LABELS_EXTENSION, STARTED_LABEL } from '../../engine/containerd/labels.ts'
import { TASK_ID_LABEL } from '../../lib/docker/labels.ts'
import { silentLog } from '../../lib/log.ts'
import { type Container, emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { cleanRecords } from './clean-records.ts'

type Labels = Readonly<Record<string, string>>
type Update = { readonly container: Container; readonly updateMask: { readonly paths: string[] } }

const toAny = (json: object) => ({ ...emptyAny, value: Buffer.from(JSON.stringify(json)) })

function newRecord(given: Labels, later: Labels = {}, annotations: Labels = {}): Container {
  return {
    ...emptyContainer,
    id: 't1',
    labels: new Map(Object.entries({ ...given, ...later })),
    extensions: new Map([[LABELS_EXTENSION, toAny(given)]]),
    spec: toAny({ process: {}, annotations }),
  }
}

async function clean(...records: readonly Container[]): Promise<readonly Update[]> {
  const updates: Update[] = []
  const update = async (request: Update): Promise<void> => {
    if (request.container.id === 'stuck') throw new Error('no space left on device')
    updates.push(request)
  }
  const client = {
    containers: { listStream: () => records.map((container) => ({ container })), update },
  }
  await cleanRecords(client as unknown as ContainerdClient, silentLog)
  return updates
}

test('a user’s reserved labels are removed, and the labels that tsswarm set stay', async () => {
  const given = {
    [TASK_ID_LABEL]: 't1',
    mine: 'x',
    [STARTED_LABEL]: 'x',
    [EXIT_LABEL]: 'x',
    'containerd.io/restart.status': 'running',
  }
  const record = newRecord(given, { [STARTED_LABEL]: 'today', 'containerd.io/restart.count': '3' })

  const [update] = await clean({ ...record, id: 'stuck' }, record)

  expect(Object.fromEntries(update?.container.labels ?? [])).toEqual({
    [EXIT_LABEL]: '',
    'containerd.io/restart.status': '',
    'containerd.io/restart.count': '',
  })
})

test('reserved annotations are removed from the runtime spec', async () => {
  const updates = await clean(newRecord({}, {}, { a: 'b', 'org.systemd.property.Slice': 'x' }))

  expect(updates.map(({ container }) => specOf(container).annotations)).toEqual([{ a: 'b' }])
  expect(updates[0]?.updateMask.paths).toEqual(['spec'])
})

test('a clean record is not written', async () => {
  expect(await clean(newRecord({ mine: 'x' }, { [EXIT_LABEL]: '{}' }, { a: 'b' }))).toEqual([])
})
