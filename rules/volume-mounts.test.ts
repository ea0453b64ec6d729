/** Tests which mounts of a task can have a home. */
import { expect, test } from 'vitest'
import type { Mount } from '../proto/gen/specs.ts'
import { task } from '../test/build.ts'
import { volumeMount } from '../test/volume-swarm.ts'
import { listVolumeMounts, type VolumeMount } from './volume-mounts.ts'

test.each<[string, Partial<Mount>, Partial<VolumeMount> | undefined]>([
  ['data', {}, { name: 'data', isWritable: true, isPerSlot: false, isMovable: true }],
  ['data', { readOnly: true }, { isWritable: false, isMovable: true }],
  ['data', { volumeOptions: new Map([['type', 'nfs']]) }, { isMovable: false }],
  ['d-{{.Task.Slot}}', {}, { name: 'd-2', isPerSlot: true, isMovable: true }],
  ['d-{{ .Task.Slot }}-{{.Task.Slot}}', {}, { name: 'd-2-2', isPerSlot: true }],
  ['d-{{.Task.Slot}}', { target: '/{{.Unknown}}' }, undefined],
  ['{{.Service.Name}}-d', {}, { name: 'db-d', isPerSlot: false, isMovable: true }],
  ['d-{{.Node.Hostname}}', {}, { isMovable: false }],
  ['d-{{.Node.ID}}-{{.Task.Slot}}', {}, { isPerSlot: false, isMovable: false }],
  ['d-{{.Task.ID}}', {}, { isMovable: false }],
  ['{{.Task.Name}}', {}, { isMovable: false }],
  ['{{.Unknown}}', {}, undefined],
  ['{{"/x"}}', {}, undefined],
  ['', {}, undefined],
  ['/host', { type: 'bind' }, undefined],
])('the source "%s" with %o', (source, part, expected) => {
  const spec = { container: { mounts: [volumeMount(source, part)] } }

  const mounts = listVolumeMounts(task({ serviceId: 'db', slot: 2, spec }))

  expect(mounts).toMatchObject(expected === undefined ? [] : [expected])
})
