/** Tests how a manager collects a search from nodes that are current, older, silent or dishonest. */
import { expect, test } from 'vitest'
import { emptyKeptSelector, type LogSubscription } from '../../proto/gen/dispatcher.ts'
import { emptyLogLine, type LogMessage } from '../../proto/gen/logs.ts'
import { node, service, storeWith, task } from '../../test/build.ts'
import { LogBroker } from './log-broker.ts'

const ORIGIN = { serviceId: 'old', serviceName: 'web', place: '1' }

function search(grep: string, follow = false) {
  const status = { state: 'running' } as const
  const logDriver = { name: 'syslog', options: new Map([['cache-disabled', 'true']]) }
  const store = storeWith({
    services: [service({ id: 'web' })],
    nodes: [node({ id: 'n1' }), node({ id: 'n2' }), node({ id: 'n3', status: { state: 'down' } })],
    tasks: [
      task({ id: 't1', serviceId: 'web', nodeId: 'n1', status }),
      task({ id: 'unreadable', serviceId: 'web', nodeId: 'n2', status, spec: { logDriver } }),
    ],
  })
  const asks = new Map<string, LogSubscription>()
  const broker = new LogBroker({
    addr: () => 'm1:2377',
    loop: { now: () => ({ monotonicMs: 0, wallMs: 0, isOver: () => false }) },
    view: () => store.view(),
    command: async (nodeId, { body }) => {
      if (body?.kind === 'logs') asks.set(`${nodeId}${body.logs.kept ? ' kept' : ''}`, body.logs)
      return true
    },
  })
  const events: string[] = []
  const request = {
    follow,
    stdout: true,
    stderr: true,
    tail: -1,
    sinceMs: 0,
    untilMs: 0,
    taskIds: [],
    serviceId: '',
  }
  const wanted = { grep, serviceIds: ['web'], kept: { ...emptyKeptSelector, names: ['web'] } }
  const { signal } = new AbortController()
  const done = (async () => {
    for await (const event of broker.subscribe({ ...request, search: wanted, signal }))
      events.push(event.kind === 'line' ? String(Buffer.from(event.line.text)) : event.message)
  })()
  /** Sends one line for each task. Its text is the task's ID, and its time is the ID's length. */
  const answer = (key: string, ...taskIds: readonly string[]) => {
    const { id = '', kept } = asks.get(key) ?? {}
    async function* say(): AsyncGenerator<LogMessage> {
      yield { body: { kind: 'start', start: { subscriptionId: id, nodeId: '', canSearch: true } } }
      for (const taskId of taskIds) {
        const lines = [{ ...emptyLogLine, timestampMs: taskId.length, text: Buffer.from(taskId) }]
        yield { body: { kind: 'lines', lines: { taskId, lines, origin: kept && ORIGIN } } }
      }
      yield { body: { kind: 'end', end: { taskId: kept ? '' : 't1', error: '' } } }
    }
    return broker.publish(key.slice(0, 2), say())
  }
  return { broker, asks, events, done, answer }
}

test('every node is asked for its kept logs, and silent ones are named', async () => {
  const { broker, asks, events, done, answer } = search('t')
  await expect.poll(() => [...asks.keys()]).toEqual(['n1', 'n1 kept', 'n2 kept'])
  expect(asks.get('n1 kept')).toMatchObject({ grep: 't', kept: { exceptTaskIds: ['t1'] } })

  await answer('n1', 't1')
  await answer('n1 kept', 't', 'third')
  broker.round({ monotonicMs: 10_000, wallMs: 0, isOver: () => false })
  await done

  expect(events).toEqual(['t', 't1', 'third', 'node n3 is not available, node n2 is not available'])
})

test('a node cannot pass off its lines as those of another node’s task', async () => {
  const { asks, events, done, answer } = search('t')
  await expect.poll(() => asks.size).toBe(3)

  await answer('n2 kept', 't1', 'a,b=c', 'own')
  await Promise.all([answer('n1'), answer('n1 kept'), done])

  expect(events.slice(0, -1)).toEqual(['own'])
})

test('a follower is warned at once, and kept logs are read only once', async () => {
  const { broker, asks, events, done, answer } = search('t', true)
  await expect.poll(() => asks.size).toBe(3)
  expect([...asks.values()].map(({ follow }) => follow)).toEqual([true, false, false])

  await Promise.all([answer('n1'), answer('n1 kept')])
  asks.clear()
  for (const monotonicMs of [10_000, 20_000])
    broker.round({ monotonicMs, wallMs: 0, isOver: () => false })

  await expect.poll(() => events).toEqual(['node n3 is not available', 'node n2 is not available'])
  expect(asks.size).toBe(0)
  broker.close()
  await done
})
