/** Tests the checker that allows each slot one writer of a volume. */
import { expect, test } from 'vitest'
import { emptyServiceSpec, emptyUpdateConfig, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { service, storeWith, task } from '../../build.ts'
import { VolumeDisk } from '../volumes/disk.ts'
import { SlotWriterChecker } from './slot-writers.ts'

const COPY = new VolumeDisk().add({
  name: 'rows',
  volumeId: 'v1',
  epoch: 1,
  hasBlockFile: false,
  hasSnapshots: false,
  history: undefined,
})
const EAGER = { update: { ...emptyUpdateConfig, order: 'start-first' } } as const
const TWO = { mode: { kind: 'replicated', replicated: { replicas: 2 } } } as const

test.for<[string, Partial<ServiceSpec>, number, boolean, number]>([
  ['a second writer', {}, 1, true, 1],
  ['a reader', {}, 1, false, 0],
  ['a writer of another slot', {}, 2, true, 0],
  ['a second writer with start-first', EAGER, 1, true, 0],
  ['a second writer among several replicas', TWO, 1, true, 0],
])('the checker judges %s', ([, spec, slot, isWritable, count]) => {
  const services = [service({ id: 's1', spec: { ...emptyServiceSpec, ...spec } })]
  const view = storeWith({ services }).view()
  const checker = new SlotWriterChecker()
  checker.look(view, view)
  const old = { task: task({ id: 't1', serviceId: 's1', slot: 1 }), copy: COPY, isWritable: true }
  const next = { task: task({ id: 't2', serviceId: 's1', slot }), copy: COPY, isWritable }

  expect([...checker.checkStart(next, [old])]).toHaveLength(count)
})
