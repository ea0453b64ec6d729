/** Tests that the wait for a stack ends, and tells the truth, if a one-time service no longer runs. */
import { expect, test } from 'vitest'
import { serviceToJson } from '../../api/shape/objects.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyTaskSpec } from '../../proto/gen/specs.ts'
import { service } from '../../test/build.ts'
import type { Client } from '../client.ts'
import type { World } from '../command.ts'
import { waitForStack } from './wait-for-stack.ts'

const MIGRATE = service({
  id: 'migrate',
  spec: {
    mode: { kind: 'replicated', replicated: { replicas: 1 } },
    task: { restart: { condition: 'none' } },
  },
})

function wait(stored: Service, State: string, node: string, isRollback: boolean): Promise<unknown> {
  const answers: Record<string, unknown> = {
    '/services': [],
    '/services/migrate': JSON.parse(JSON.stringify(serviceToJson(stored))),
    '/tasks': [{ ID: 't', Slot: 1, NodeID: 'n', DesiredState: 'shutdown', Status: { State } }],
    '/nodes': [{ ID: 'n', Status: { State: node } }],
  }
  let nowMs = 1_000_000
  const world = {
    nowMs: () => nowMs,
    sleep: async (ms: number) => {
      nowMs += ms
    },
    onInterrupt: () => () => undefined,
  } as unknown as World
  const client = { get: async (path: string) => answers[path] } as unknown as Client
  const changes = [{ ID: 'migrate', Name: 'migrate', Action: 'none' }] as const
  return waitForStack({ world, client }, changes, { isQuiet: true, timeoutMs: 60_000, isRollback })
}

const ENDS = [
  ['failed', 'ready'],
  ['running', 'down'],
] as const

test.each(ENDS)('going back ignores an old run that is %s on a %s node', async (state, node) => {
  await expect(wait(MIGRATE, state, node, true)).resolves.toEqual({ isInterrupted: false })
})

test.each(ENDS)(
  'a deployment ignores a spared run that is %s on a %s node',
  async (state, node) => {
    const spared = { ...MIGRATE, sparedTask: emptyTaskSpec }

    await expect(wait(spared, state, node, false)).resolves.toEqual({ isInterrupted: false })
  },
)

test('a deployment does not wait for the node of a finished run', async () => {
  await expect(wait(MIGRATE, 'complete', 'down', false)).resolves.toEqual({ isInterrupted: false })
})

test('a deployment gives up on a run that was lost with its node', async () => {
  await expect(wait(MIGRATE, 'running', 'down', false)).rejects.toThrow('no more attempts')
})
