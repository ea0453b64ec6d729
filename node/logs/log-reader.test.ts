/**
 * Tests the order in which a reader gets log lines from several agents, and that a slow reader
 * makes the agents wait.
 */
import { expect, test } from 'vitest'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { LogReader } from './log-reader.ts'

const signal = new AbortController().signal

function line(taskId: string, timestampMs: number, bytes = 1) {
  const text = new Uint8Array(bytes)
  return {
    kind: 'line',
    nodeId: 'n',
    taskId,
    line: { ...emptyLogLine, timestampMs, text },
  } as const
}

async function read(reader: LogReader): Promise<readonly string[]> {
  const events: string[] = []
  for await (const event of reader.events(signal))
    events.push(event.kind === 'gap' ? event.message : `${event.taskId}${event.line.timestampMs}`)
  return events
}

test('without follow the reader waits for all streams and sorts their lines', async () => {
  const reader = new LogReader(false)
  for (const ask of ['s/1', 's/2', 's/3']) reader.open(ask)
  const events = read(reader)

  await reader.push('s/1', line('a', 5))
  await reader.push('s/1', line('a', 7))
  reader.close('s/1')
  await reader.push('s/2', line('b', 4))
  await reader.push('s/2', line('b', 6))
  reader.close('s/2')
  reader.end('node 3 is not available')

  expect(await events).toEqual(['b4', 'a5', 'b6', 'a7', 'node 3 is not available'])
})

test('with follow lines are passed on at once, including those of later streams', async () => {
  const reader = new LogReader(true)
  reader.open('s/1')
  const events = read(reader)

  await reader.push('s/1', line('a', 5))
  reader.close('s/1')
  reader.open('s/2')
  await reader.push('s/2', line('b', 4))
  reader.end('')

  expect(await events).toEqual(['a5', 'b4'])
})

test('a sender blocks until a slow reader reads or cancels', async () => {
  const reader = new LogReader(false)
  reader.open('s/1')
  const large = line('a', 1, 200_000)

  let waiting = 'waits'
  const first = reader.push('s/1', large).then(() => {
    waiting = 'goes on'
  })
  await Promise.resolve()
  expect(waiting).toBe('waits')
  const events = reader.events(signal)
  expect((await events.next()).value).toBe(large)
  await first
  const second = reader.push('s/1', large)
  reader.cancel()

  await second
  expect((await events.next()).done).toBe(true)
})
