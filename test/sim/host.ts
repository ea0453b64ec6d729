/**
 * Describes the simulated hosts as their agents report them. All hosts have the same CPUs and
 * memory, but differ in processor architecture, rack and generic resources. A generic resource is
 * either a set of named units or a plain count. A host's description never changes.
 */
import { sha256 } from '../../lib/crypto.ts'
import type { SeededRandom } from '../../lib/random.ts'
import { emptyNodeDescription, type NodeDescription } from '../../proto/gen/objects.ts'
import {
  emptyGenericResource,
  emptyResources,
  type GenericResource,
} from '../../proto/gen/types.ts'
import { drawBy } from './workload/draw.ts'

/** Returns the node's address as seen by the managers. It is derived from the node id. */
export function addressOfHost(nodeId: string): string {
  return `10.${sha256(new TextEncoder().encode(nodeId)).subarray(0, 3).join('.')}`
}

export function describeHost(hostname: string, random: SeededRandom): NodeDescription {
  const draw = drawBy(random)
  return {
    ...emptyNodeDescription,
    plugins: [{ type: 'Network', name: 'overlay' }],
    dataPathMtu: 1_500,
    imagePort: 2_378,
    hostname,
    platform: { architecture: draw('x86_64', 'x86_64', 'x86_64', 'aarch64'), os: 'linux' },
    resources: {
      ...emptyResources,
      nanoCpus: 4e9,
      memoryBytes: 8 * 1024 ** 3,
      generic: draw([], named('gpu', 1), named('gpu', 2), [
        ...named('gpu', 3),
        ...counted('disk', 2),
      ]),
    },
    engineLabels: new Map([['rack', draw('r1', 'r2')]]),
  }
}

function named(kind: string, count: number): readonly GenericResource[] {
  return Array.from({ length: count }, (_, at) => ({
    ...emptyGenericResource,
    kind,
    name: `${kind}-${at + 1}`,
    count: 1,
  }))
}

function counted(kind: string, count: number): readonly GenericResource[] {
  return [{ ...emptyGenericResource, kind, count }]
}
