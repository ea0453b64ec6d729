/**
 * Tests the simulated messages between a manager's two threads. They must stay in order, be batched
 * when possible, and wait for a stalled thread to resume.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import type { ConsensusInput, MainEvent } from '../../manager/consensus/consensus-interface.ts'
import { emptyMessage, type Message } from '../../manager/raft/message.ts'
import { Schedule } from './schedule.ts'
import { Threads } from './threads.ts'

function newThreads({ isLeader = true, stalledUntilMs = 0 } = {}) {
  const schedule = new Schedule()
  const sent: Message[] = []
  const events: (readonly MainEvent[])[] = []
  const inputs: (readonly ConsensusInput[])[] = []
  const threads = new Threads(
    {
      nowMs: () => schedule.nowMs,
      after: (ms, work) => schedule.after(ms, work),
      stalledMs: () => Math.max(0, stalledUntilMs - schedule.nowMs),
      isLeader: () => isLeader,
      send: (message) => sent.push(message),
      toMain: (batch) => events.push(batch),
      toThread: (batch) => inputs.push(batch),
    },
    { random: newSeededRandom(1), turnMeanMs: 1 },
  )
  const run = (untilMs: number): void => {
    while (schedule.step(untilMs));
  }
  return { threads, sent, events, inputs, run }
}

const ready = (id: number): MainEvent => ({ kind: 'read-ready', id, index: 1 })
const read = (id: number): ConsensusInput => ({ kind: 'read-index', id })
const append: Message = { ...emptyMessage, type: 'append', to: 2, commit: 3 }

test("messages that arrive before the thread's turn are read together, in order", () => {
  const { threads, events, inputs, run } = newThreads()
  for (let id = 1; id <= 3; id++) {
    threads.tellMain([ready(id)])
    threads.push(read(id))
    threads.flush()
  }
  expect([events, inputs]).toEqual([[], []])
  run(100)
  threads.tellMain([ready(4)])
  run(200)

  expect(events).toEqual([[ready(1), ready(2), ready(3)], [ready(4)]])
  expect(inputs).toEqual([[read(1), read(2), read(3)]])
})

test('a stalled main thread reads nothing, and sends its decisions when it continues', () => {
  const { threads, events, inputs, run } = newThreads({ stalledUntilMs: 500 })
  threads.tellMain([ready(1)])
  threads.push(read(1))
  threads.flush()

  run(499)
  expect([events, inputs]).toEqual([[], []])
  run(502)
  expect([events, inputs]).toEqual([[[ready(1)]], [[read(1)]]])
})

test('commit and applied indexes are delayed as in production', () => {
  const { threads, sent, inputs, run } = newThreads()
  threads.push({ kind: 'applied', index: 1 })
  threads.flush()
  threads.push({ kind: 'applied', index: 2 })
  threads.flush()
  threads.send([append])
  run(4)
  expect(sent).toEqual([])
  run(39)
  threads.flush()

  expect(sent).toEqual([append])
  expect(inputs).toEqual([[{ kind: 'applied', index: 1 }]])
  run(41)
  threads.flush()
  run(200)
  expect(inputs.at(-1)).toEqual([{ kind: 'applied', index: 2 }])
})

test('a manager that ends sends its last messages and reads no more', () => {
  const { threads, sent, events, run } = newThreads({ isLeader: false })
  threads.send([append])
  threads.tellMain([ready(1)])
  threads.close()
  run(1_000)

  expect(sent).toEqual([append])
  expect(events).toEqual([])
})
