/** Tests the budget on a slow or busy host, and with handlers that hang on the leader. */
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import type { WriteRequest } from '../../proto/gen/control.ts'
import { decodeStoreEntry } from '../../proto/gen/store.ts'
import { node } from '../../test/build.ts'
import { newTestStopwatch, spin } from '../../test/runner.ts'
import { Leadership } from '../leadership.ts'
import { Draft } from './draft.ts'
import { Store } from './store.ts'
import { WorkBudget } from './work-budget.ts'

const SPENDER = { caller: 'a', action: 'deploy', isAdmin: false }

/** Runs work of this length on a host that gives the thread a share of a slower processor. */
function runOn({ share = 1, slowness = 1, workMs = 0 }): string {
  let cpuMs = 0
  const budget = new WorkBudget({
    monotonicMs: () => 0,
    // Between two readings lies one probe of the processor's speed.
    cpuMs: () => (cpuMs += 15 * slowness),
    runFor: (limitMs, work) => {
      const hasEnded = workMs * slowness <= limitMs * share
      cpuMs += Math.min(workMs * slowness, limitMs * share)
      if (hasEnded) work()
      return hasEnded
    },
  })
  try {
    return budget.run(SPENDER, () => 'done')
  } catch (error) {
    return String(error)
  }
}

test.each([
  [{ workMs: 1_900 }, 'done'],
  [{ workMs: 2_100 }, 'wait 20 s'],
  [{ workMs: 1_500, share: 0.2 }, 'done'],
  [{ workMs: 2_500, share: 0.5 }, 'wait 20 s'],
  [{ workMs: 500, slowness: 15 }, 'done'],
  [{ workMs: 1_000, share: 0.01 }, 'on this overloaded host: try again'],
])('work %j ends with "%s"', (host, outcome) => {
  expect(runOn(host)).toContain(outcome)
})

test("only an administrator's flood of one kind runs without a time limit", () => {
  const budget = new WorkBudget(newTestStopwatch({ nowMs: 0 }))
  const admin = { ...SPENDER, isAdmin: true }
  const count = (spender: typeof SPENDER): number =>
    Array.from({ length: 100 }, () => budget.needsLimit(spender)).filter(Boolean).length

  expect([admin, SPENDER, { ...admin, action: 'plan' }].map(count)).toEqual([20, 100, 20])
})

test('a flood that lasts gets one limit a second, and the limits return after it', () => {
  const clock = { nowMs: 0 }
  const budget = new WorkBudget(newTestStopwatch(clock))
  const count = (nowMs: number): number => {
    clock.nowMs = nowMs
    const limits = Array.from({ length: 200 }, () =>
      budget.needsLimit({ ...SPENDER, isAdmin: true }),
    )
    return limits.filter(Boolean).length
  }

  expect([0, 1_000, 2_000, 4_000].map(count)).toEqual([20, 1, 1, 20])
})

function writeOf(tokenId: string, id: string): WriteRequest {
  const request: WriteRequest = {
    caller: undefined,
    body: { kind: 'serviceRemove', serviceRemove: { id } },
  }
  const identity = { tokenId, narrowedTo: '' }
  return { caller: undefined, body: { kind: 'restricted', restricted: { identity, request } } }
}

test('a handler that hangs is ended once, and the other writes of its batch are stored', () => {
  const clock = { nowMs: 0 }
  const store = new Store()
  const requests = [
    writeOf('a', 'n1'),
    writeOf('b', 'hang'),
    writeOf('b', 'hang'),
    writeOf('a', 'n2'),
  ]
  const leader = new Leadership({
    store,
    term: 1,
    electedMs: 0,
    members: () => [],
    random: newSeededRandom(1),
    log: silentLog,
    loops: () => [],
    budget: new WorkBudget(newTestStopwatch(clock, 10)),
    handle: (view, { body }) => {
      const inner = body?.kind === 'restricted' ? body.restricted.request?.body : undefined
      const id = inner?.kind === 'serviceRemove' ? inner.serviceRemove.id : ''
      const draft = new Draft(view)
      draft.apply([{ kind: 'create', table: 'nodes', object: node({ id }) }])
      return id === 'hang' ? spin() : { changes: draft.changes, reply: { id } }
    },
  })
  const run = () => leader.run({ monotonicMs: 0, wallMs: 0, isOver: () => false })
  const answers = (): readonly string[] =>
    run().flatMap((effect) =>
      effect.kind !== 'answer'
        ? []
        : 'id' in effect.outcome
          ? effect.outcome.id
          : effect.outcome.code,
    )
  for (const [id, request] of requests.entries())
    leader.writer.submit({ from: 'shell', id }, request)

  for (const effect of run())
    if (effect.kind === 'propose') store.apply(1, decodeStoreEntry(effect.data))
  leader.writer.committed(1)

  expect(answers()).toEqual(['n1', 'resource-exhausted', 'n2'])
  expect([...store.view().nodes.list()].map(({ id }) => id)).toEqual(['n1', 'n2'])
  clock.nowMs += 2_000
  for (const effect of run()) if (effect.kind === 'read-index') leader.writer.readDone(effect.id, 1)
  expect(answers()).toEqual(['resource-exhausted'])
  expect(clock.nowMs).toBe(4_000)
})
