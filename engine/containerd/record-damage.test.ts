/** Tests how `tsswarm doctor` learns of the damaged parts of a container's record. */
import { expect, test } from 'vitest'
import { TASK_NAME_LABEL } from '../../lib/docker/labels.ts'
import { type Container, emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { readVolumeUser } from '../volumes/volume-users.ts'
import { IMAGE_CHECK_EXTENSION, parseImageCheck } from './image-check.ts'
import { EXIT_LABEL, LABELS_EXTENSION, PORTS_LABEL, STOP_SIGNAL_LABEL } from './labels.ts'
import { findRecordDamage } from './record-damage.ts'

const toAny = (text: string) => ({ ...emptyAny, value: Buffer.from(text) })
const intact: Container = {
  ...emptyContainer,
  id: 't1',
  labels: new Map([[TASK_NAME_LABEL, 'web.1.t1']]),
  spec: toAny('{"process":{}}'),
}

test('an intact record is not reported', () => {
  expect(findRecordDamage(intact)).toBeUndefined()
})

test.each([
  [EXIT_LABEL, 'x'],
  [EXIT_LABEL, '{}'],
  [PORTS_LABEL, '{"ports":[{"targetPort":-1,"publishedPort":1}]}'],
  ['io.tsswarm.networks', '{"networks":[{"addresses":["x"]}]}'],
  [STOP_SIGNAL_LABEL, 'x'],
])('the label %s=%s is reported with the container’s name', (name, value) => {
  const labels = new Map([...intact.labels, [name, value]])

  expect(findRecordDamage({ ...intact, labels })).toMatchObject({
    name: 'container web.1.t1',
    reason: expect.stringContaining(name),
  })
})

test.each([LABELS_EXTENSION, IMAGE_CHECK_EXTENSION])(
  'a damaged extension %s is reported and skipped',
  (name) => {
    const record = { ...intact, extensions: new Map([[name, toAny('{')]]) }

    expect(findRecordDamage(record)?.reason).toContain(name)
    expect(parseImageCheck(record).shell).toEqual(['/bin/sh', '-c'])
    expect(readVolumeUser(record).names).toEqual([])
  },
)

test('a damaged runtime spec is reported', () => {
  expect(findRecordDamage({ ...intact, spec: toAny('null') })?.reason).toContain('runtime spec')
})
