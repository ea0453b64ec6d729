/** Tests the problem of a task that runs, but does not listen on its published port. */
import { expect, test } from 'vitest'
import { emptyActivity, emptySuccession, type Task } from '../../proto/gen/objects.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { node, type Part, service, storeWith, task } from '../../test/build.ts'
import { listNow, summarize } from '../../test/problems.ts'

const TITLE =
  '"queue" does not answer on a published port: its task runs, but nothing listens on TCP'
const EARLIER = { succession: { ...emptySuccession, listeningPorts: [5_672, 15_672] } }

test.each<[string, readonly number[], Part<Task>, string | undefined]>([
  ['all ports', [5_672, 15_672], {}, `problem ${TITLE} ports 5672, 15672 for other hosts`],
  ['a port that has worked', [5_672], EARLIER, `problem ${TITLE} port 5672 for other hosts`],
  ['a port that was never used', [5_672], {}, `warning ${TITLE} port 5672 for other hosts`],
  ['a port that is no longer published', [80], {}, undefined],
  ['its ports while it stops', [5_672, 15_672], { desiredState: 'shutdown' }, undefined],
])('a task that does not listen on %s', (_, unansweredPorts, part, expected) => {
  const ports = [5_672, 15_672].map((port) => ({
    ...emptyPortConfig,
    targetPort: port,
    publishedPort: port,
  }))
  const status = { state: 'running', activity: { ...emptyActivity, unansweredPorts } } as const
  const view = storeWith({
    nodes: [node({ id: 'h1' })],
    services: [
      service({ id: 'q', spec: { annotations: { name: 'queue' }, endpoint: { ports } }, ports }),
    ],
    tasks: [
      task({ id: 't1', serviceId: 'q', nodeId: 'h1', desiredState: 'running', status, ...part }),
    ],
  }).view()

  const found = listNow(view).find(({ key }) => key === 'unanswered q')

  expect(found && summarize(found)).toBe(expected)
})
