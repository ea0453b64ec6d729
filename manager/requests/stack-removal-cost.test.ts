/** Tests that the removal of a stack does not search all services for each of its secrets. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyCaller, emptyStackRemove } from '../../proto/gen/control.ts'
import { secret, service, storeWith } from '../../test/build.ts'
import { readCpuMs } from '../../test/cpu-time.ts'
import { handleStackRemove } from './stacks.ts'

test('a stack with the most secrets is removed quickly from a large swarm', () => {
  const labels = new Map([[STACK_LABEL, 'shop']])
  const view = storeWith({
    secrets: Array.from({ length: 1_000 }, (_, at) =>
      secret({ id: `k${at}`, spec: { annotations: { name: `k${at}`, labels } } }),
    ),
    services: Array.from({ length: 3_000 }, (_, at) => service({ id: `s${at}` })),
  }).view()
  const random = newSeededRandom(1)
  const context = { now: 0, wallMs: 0, random, caller: emptyCaller, managers: [] }
  const startMs = readCpuMs()

  const { reply } = handleStackRemove(view, { ...emptyStackRemove, name: 'shop' }, context)

  expect(reply.objectChanges).toHaveLength(1_000)
  expect(readCpuMs() - startMs).toBeLessThan(1_000)
})
