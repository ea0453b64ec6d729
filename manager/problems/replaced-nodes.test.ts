/** Tests what users learn about the old node of a host that was reinstalled and joined again. */
import { expect, test } from 'vitest'
import type { Node } from '../../proto/gen/objects.ts'
import { ApiClient } from '../../test/api-client.ts'
import { TestBackend } from '../../test/backend.ts'
import { node, type Part, storeWith } from '../../test/build.ts'
import { listReplacedAdvice, warnOfReplaced } from './replaced-nodes.ts'

const MANAGER = { spec: { role: 'manager' }, member: { raftAddr: '10.0.0.2:7946' } } as const
const DOWN = { status: { state: 'down', addr: '10.0.0.2' } } as const

function newSwarm(before: Part<Node>, after: Part<Node>) {
  const host = {
    description: { hostname: 'h2' },
    status: { state: 'ready', addr: '10.0.0.2' },
  } as const
  const old = node({ ...host, ...before, id: 'old' })
  return { old, view: storeWith({ nodes: [old, node({ ...host, ...after, id: 'new' })] }).view() }
}

test('a new manager warns of the manager that had its address, before that one counts as down', () => {
  expect(warnOfReplaced(newSwarm(MANAGER, MANAGER).view, 'new')).toEqual([
    expect.stringMatching(/quorum.*: tsswarm node demote old && tsswarm node rm --force old$/),
  ])
  const elsewhere = { ...MANAGER, member: { raftAddr: '10.0.0.3:7946' } }
  expect(warnOfReplaced(newSwarm(elsewhere, MANAGER).view, 'new')).toEqual([])
})

test.each<[string, Part<Node>, Part<Node>, string | undefined]>([
  ['a worker', {}, {}, 'tsswarm node rm --force old'],
  [
    'a manager that returns as a worker',
    MANAGER,
    {},
    'tsswarm node demote old && tsswarm node rm --force old',
  ],
  ['another host behind the same address', {}, { description: { hostname: 'h3' } }, undefined],
  [
    'another host with the same name',
    {},
    { status: { state: 'ready', addr: '10.0.0.3' } },
    undefined,
  ],
  ['two nodes that are down', {}, DOWN, undefined],
])('doctor gives the right command for %s', (_, before, after, command) => {
  const { view, old } = newSwarm({ ...before, ...DOWN }, after)
  const advice = listReplacedAdvice([...view.nodes.list()]).get(old.id)

  expect(advice?.fix.split(': ').at(-1)).toBe(command)
})

test('the error for a name of two nodes tells them apart', async () => {
  const [old, next] = ['o'.repeat(25), 'n'.repeat(25)]
  const description = { hostname: 'h2' }
  const nodes = [node({ id: old, description, ...DOWN }), node({ id: next, description })]

  const { body } = await new ApiClient(new TestBackend({ nodes })).ask('GET /nodes/h2')

  expect(body).toEqual({
    message: `node h2 is ambiguous (2 matches found): use the ID of the node that is down (${old}) or ready (${next})`,
  })
})
