/** Tests that a host without cgroup features drops the settings that need them, with warnings. */
import { expect, test } from 'vitest'
import { emptyResourceRequirements, emptyTaskSpec } from '../../../proto/gen/specs.ts'
import {
  emptyBlockLimits,
  emptyStandaloneOptions,
  emptyStandaloneResources,
} from '../../../proto/gen/standalone.ts'
import { emptyResources } from '../../../proto/gen/types.ts'
import { type CgroupFeature, selectSupported } from './supported-limits.ts'

const memory = { ...emptyResources, memoryBytes: 10 }
const disk = [{ path: '/dev/sda', value: 10 }]
const common = {
  ...emptyResourceRequirements,
  limits: memory,
  reservations: memory,
  memorySwappiness: 0,
  pidsLimit: 5,
  cpusetCpus: '0',
}
const own = {
  ...emptyStandaloneResources,
  oomKillDisable: true,
  cpuShares: 2,
  cpuQuotaUs: 5_000,
  blkioWeight: 10,
  blockLimits: { ...emptyBlockLimits, weights: disk, readBytes: disk },
}
const LOSSES: readonly (readonly [CgroupFeature, readonly string[]])[] = [
  ['memory', ['memory limit', 'memory soft limit']],
  ['swap', ['Memory limited without swap.']],
  ['swappiness', ['Memory swappiness discarded.']],
  ['oomKillDisable', ['OomKillDisable discarded.']],
  ['pids', ['PIDs limit discarded.']],
  ['cpuShares', ['Shares discarded.']],
  ['cpuQuota', ['CPU period/quota discarded.']],
  ['cpuset', ['Cpuset discarded.']],
  ['ioWeight', ['Weight discarded.', 'Weight-device discarded.']],
  ['ioLimits', ['I/O limits discarded.']],
]

test.each(LOSSES)('a host without the feature %s warns about %j', (missing, parts) => {
  const features = new Set(LOSSES.map(([name]) => name).filter((name) => name !== missing))

  const { warnings } = selectSupported(
    features,
    { ...emptyTaskSpec, resources: common },
    { ...emptyStandaloneOptions, resources: own },
  )

  expect(warnings).toEqual(parts.map((part) => expect.stringContaining(part)))
})

test('a container without limits gets no warning', () => {
  expect(selectSupported(new Set(), emptyTaskSpec, undefined).warnings).toEqual([])
})
