/**
 * Tests how the agent's state is encoded for the disk. Unchanged bytes are copied from the previous
 * result, and the outcome must match a complete encoding.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeAgentState, emptyAgentState, encodeAgentState } from '../proto/gen/agent.ts'
import { task } from '../test/build.ts'
import { SavedState } from './saved-state.ts'
import { newRecord, type TaskRecord, toKnown } from './task.ts'

const record = (id: string): TaskRecord =>
  newRecord(task({ id, serviceId: 'web' }), undefined, 1_000)

test('the encoded state decodes correctly, whatever was encoded before', () => {
  const saved = new SavedState()
  const [first, second] = [record('a'), record('b')]
  const rest = { ...emptyAgentState, mark: { epoch: 1, index: 9 }, formerManagers: [] }
  const read = (records: readonly TaskRecord[]): unknown =>
    decodeAgentState(saved.encode(rest, records))

  expect(read([])).toEqual({ ...rest, tasks: [] })
  expect(read([first, second])).toEqual({ ...rest, tasks: [first, second].map(toKnown) })
  const changed = { ...first, isForgotten: true }
  expect(read([changed, second])).toEqual({ ...rest, tasks: [changed, second].map(toKnown) })
})

/** Each edit changes one input of the encoding. Long texts make the length prefixes grow. */
const EDITS: readonly ((known: TaskRecord, text: string) => TaskRecord | undefined)[] = [
  () => undefined,
  (known) => ({ ...known, failures: known.failures + 1 }),
  (known) => ({ ...known, isForgotten: !known.isForgotten }),
  (known, text) => ({ ...known, task: { ...known.task, serviceId: text } }),
  (known, text) => ({ ...known, status: { ...known.status, message: text } }),
  (known, text) => ({ ...known, ending: { state: 'failed', error: text } }),
]

test('incremental encoding of many changing tasks equals a complete one', async () => {
  const edit = fc.record({
    id: fc.nat(30).map((number) => `t${number}`),
    change: fc.constantFrom(...EDITS),
    text: fc.constantFrom(0, 1, 200, 20_000).map((length) => 'x'.repeat(length)),
  })
  const isReversed = fc.constantFrom(false, false, false, true)
  const write = fc.record({ edits: fc.array(edit), index: fc.nat(), isReversed })
  await fc.assert(
    fc.property(fc.array(write, { maxLength: 40, size: 'max' }), (writes) => {
      const saved = new SavedState()
      const records = new Map<string, TaskRecord>()
      for (const { edits, index, isReversed } of writes) {
        for (const { id, change, text } of edits) {
          const known = records.get(id)
          const changed = known === undefined ? record(id) : change(known, text)
          if (changed === undefined) records.delete(id)
          else records.set(id, changed)
        }
        const list = [...records.values()]
        if (isReversed) list.reverse()
        const rest = { ...emptyAgentState, mark: { epoch: 1, index } }
        const whole = encodeAgentState({ ...rest, tasks: list.map(toKnown) })
        expect(Buffer.compare(saved.encode(rest, list), whole)).toBe(0)
      }
    }),
  )
})
