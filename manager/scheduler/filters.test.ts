/** Tests that tasks share their cached nodes only if they need the same of them. */
import { expect, test } from 'vitest'
import { emptyTask } from '../../proto/gen/objects.ts'
import type { NetworkDemand } from '../model/demands.ts'
import { requirementKey } from './filters.ts'

const DEMAND: Required<NetworkDemand> = {
  driver: 'fabric',
  ipamPlugin: 'fabric',
  isEncrypted: false,
  mtu: 0,
}

test.each(Object.keys(DEMAND))('networks that differ in %s have different keys', (field) => {
  const other = { ...DEMAND, [field]: 1 }

  expect(requirementKey(emptyTask, [other])).not.toBe(requirementKey(emptyTask, [DEMAND]))
})
