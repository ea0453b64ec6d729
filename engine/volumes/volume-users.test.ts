/** Tests reading a container's volume names from its containerd record. */
import { expect, test } from 'vitest'
import { emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { EXIT_LABEL, LABELS_EXTENSION, STARTED_LABEL, VOLUMES_LABEL } from '../containerd/labels.ts'
import { readVolumeUser } from './volume-users.ts'

test('volumes are read from the labels, or from the extension if they were too long', () => {
  const value = new TextEncoder().encode(JSON.stringify({ [VOLUMES_LABEL]: 'long longer' }))
  const extensions = new Map([[LABELS_EXTENSION, { ...emptyAny, value }]])
  const read = (labels: readonly (readonly [string, string])[], more = {}): unknown =>
    readVolumeUser({ ...emptyContainer, id: 't1', labels: new Map(labels), ...more })

  expect(read([[VOLUMES_LABEL, 'a b']])).toEqual({
    taskId: 't1',
    names: ['a', 'b'],
    state: 'created',
  })
  expect(read([[STARTED_LABEL, 'x']], { extensions })).toMatchObject({
    names: ['long', 'longer'],
    state: 'started',
  })
  expect(
    read([
      [STARTED_LABEL, 'x'],
      [EXIT_LABEL, 'x'],
    ]),
  ).toMatchObject({ names: [], state: 'ended' })
})
