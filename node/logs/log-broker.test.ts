/**
 * Tests how a manager receives logs from agents. It must accept lines only from the node it asked,
 * and only for the tasks it requested.
 */
import { expect, test } from 'vitest'
import type { AgentCommand } from '../../proto/gen/dispatcher.ts'
import type { LogMessage } from '../../proto/gen/logs.ts'
import { node, storeWith, task } from '../../test/build.ts'
import { LogBroker } from './log-broker.ts'

const LINE = { stream: 'stdout', timestampMs: 1, timestampNs: 0 } as const
const REQUEST = {
  follow: false,
  stdout: true,
  stderr: true,
  tail: -1,
  sinceMs: 0,
  untilMs: 0,
  taskIds: [],
  serviceId: 'web',
}

/**
 * Starts reading the logs of two tasks on two nodes. Returns the reader and the ids of the requests
 * that the manager sent to the nodes.
 */
function newWorld() {
  const store = storeWith({
    nodes: [node({ id: 'n1' }), node({ id: 'n2' })],
    tasks: [
      task({ id: 't1', serviceId: 'web', nodeId: 'n1', status: { state: 'running' } }),
      task({ id: 't2', serviceId: 'web', nodeId: 'n2', status: { state: 'running' } }),
    ],
  })
  const asks = new Map<string, string>()
  const broker = new LogBroker({
    addr: () => 'm1:2377',
    loop: { now: () => ({ monotonicMs: 0, wallMs: 0, isOver: () => false }) },
    view: () => store.view(),
    command: async (nodeId: string, { body }: AgentCommand) => {
      if (body?.kind === 'logs') asks.set(nodeId, body.logs.id)
      return true
    },
  })
  const signal = new AbortController().signal
  const read = async (): Promise<string[]> => {
    const lines: string[] = []
    for await (const event of broker.subscribe({ ...REQUEST, signal }))
      lines.push(event.kind === 'line' ? String(Buffer.from(event.line.text)) : event.message)
    return lines
  }
  return { broker, asks, read }
}

/** Returns the messages that an agent sends for one task's log: a start, one line, and an end. */
function messagesOf(ask: string, taskId: string, text: string): readonly LogMessage[] {
  const line = { ...LINE, text: Buffer.from(text) }
  return [
    { body: { kind: 'start', start: { subscriptionId: ask, nodeId: '', canSearch: true } } },
    { body: { kind: 'lines', lines: { taskId, lines: [line], origin: undefined } } },
    { body: { kind: 'end', end: { taskId, error: '' } } },
  ]
}

async function* say(messages: readonly LogMessage[]): AsyncGenerator<LogMessage> {
  yield* messages
}

test('logs are accepted only from the requested node and about the requested tasks', async () => {
  const { broker, asks, read } = newWorld()
  const reading = read()
  await expect.poll(() => asks.size).toBe(2)
  const [first = '', second = ''] = [asks.get('n1'), asks.get('n2')]

  await broker.publish('n1', say(messagesOf(second, 't2', 'forged by n1')))
  await broker.publish('n2', say(messagesOf(second, 't2', 'from n2')))
  const forged = messagesOf(first, 't2', 'forged too').slice(0, 2)
  await broker.publish('n1', say([...forged, ...messagesOf(first, 't1', 'from n1').slice(1)]))

  expect((await reading).toSorted()).toEqual(['from n1', 'from n2'])
})

test('each node gets a different, long request id', async () => {
  const { broker, asks, read } = newWorld()
  const reading = read()
  await expect.poll(() => asks.size).toBe(2)

  const ids = [...asks.values()].map((ask) => ask.split('/')[1] ?? '')

  expect(new Set(ids).size).toBe(2)
  for (const id of ids) expect(id.length).toBeGreaterThanOrEqual(20)
  broker.close()
  await reading
})

test('a follower gets each line once although the stream breaks', async () => {
  const { broker, asks } = newWorld()
  const signal = new AbortController().signal
  const lines: string[] = []
  const reading = (async () => {
    for await (const event of broker.subscribe({ ...REQUEST, follow: true, signal }))
      if (event.kind === 'line') lines.push(String(Buffer.from(event.line.text)))
  })()
  await expect.poll(() => asks.size).toBe(2)
  const first = asks.get('n1') ?? ''
  const output = (timestampMs: number, text: string, stream: 'stdout' | 'stderr' = 'stdout') => ({
    stream,
    timestampMs,
    timestampNs: 5,
    text: Buffer.from(text),
  })
  const send = (ask: string, sent: readonly ReturnType<typeof output>[]) =>
    broker.publish(
      'n1',
      say([
        { body: { kind: 'start', start: { subscriptionId: ask, nodeId: '', canSearch: true } } },
        { body: { kind: 'lines', lines: { taskId: 't1', lines: sent, origin: undefined } } },
      ]),
    )

  await send(first, [output(1, 'a\n'), output(2, 'x\n', 'stderr'), output(3, 'b\nc\n')])
  for (const at of [1, 2, 3])
    broker.round({ monotonicMs: at * 1_000, wallMs: 0, isOver: () => false })
  await expect.poll(() => asks.get('n1')).not.toBe(first)
  await send(asks.get('n1') ?? '', [
    ...[output(2, 'x\n', 'stderr'), output(3, 'b\nc\n'), output(3, 'begun')],
    output(4, 'd\n'),
  ])

  await expect.poll(() => lines).toEqual(['a\n', 'x\n', 'b\nc\n', 'begun', 'd\n'])
  broker.close()
  await reading
})
