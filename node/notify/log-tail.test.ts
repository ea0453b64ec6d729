/** Tests which log lines a message gets, and that a silent node does not hold it up. */
import { once } from 'node:events'
import { expect, test } from 'vitest'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { emptyNotice } from '../../proto/gen/notify.ts'
import { node, storeWith } from '../../test/build.ts'
import { routedService, runningTask } from '../../test/routed-objects.ts'
import { readLogTail } from './log-tail.ts'

const WEB = routedService('web', 'a.test:80')
const view = storeWith({
  nodes: ['n1', 'n2'].map((id) => node({ id, description: { hostname: id } })),
  services: [WEB],
  tasks: ['n1', 'n2'].map((id) => runningTask(WEB, { id, nodeId: id })),
}).view()

/** `logs` has the pieces of each task's log, one for each millisecond. Other tasks never answer. */
function read(logs: Readonly<Record<string, readonly string[]>>): Promise<string> {
  return readLogTail(
    view,
    async function* ({ taskIds: [taskId = ''], signal }) {
      if (logs[taskId] === undefined) await once(signal, 'abort')
      for (const [timestampMs, piece] of (logs[taskId] ?? []).entries()) {
        const line = { ...emptyLogLine, timestampMs, text: Buffer.from(piece) }
        yield { kind: 'line', nodeId: taskId, taskId, line }
      }
    },
    { ...emptyNotice, logServiceId: WEB.id },
    100,
  )
}

test('the last ten lines of all tasks come in order, cut and without control characters', async () => {
  const n1 = ['old\n'.repeat(50), '', `\x1b[31mred\x1b[0m\r\n${'x'.repeat(9_000)}`, 'rest\nlast\n']
  expect((await read({ n1, n2: ['', 'other\n'] })).split('\n')).toEqual([
    'Last log lines:',
    ...Array.from({ length: 6 }, () => '| old'),
    ...['| other', '| red', `| ${'x'.repeat(159)}…`, '| last'],
  ])
})

test('a silent node is named, and an empty log is told from it', async () => {
  expect(await read({ n1: ['a\n'] })).toBe('Last log lines:\n| a\nThe log on n2 could not be read.')
  expect(await read({ n1: [], n2: [] })).toBe('The tasks have logged nothing.')
})
