/** Tests which entries of the list give way to the tests of `doctor`. */
import { expect, test } from 'vitest'
import { ADMIN } from '../../manager/model/access/access.ts'
import { node, storeWith } from '../../test/build.ts'
import { HEALTHY_HOST } from '../../test/problems.ts'
import { listProblemFindings, newExamination } from './listed-findings.ts'

test('a late report is no wrong clock if doctor has compared that clock itself', () => {
  const view = storeWith({ nodes: [node({ id: 'a' }), node({ id: 'b' })] }).view()
  const hosts = new Map([
    ['a', HEALTHY_HOST],
    ['b', { ...HEALTHY_HOST, aheadMs: -9_000 }],
  ])
  const reports = { nodeId: 'a', raft: { hasLeader: true, faults: [], unreachedIds: [] }, hosts }
  const listChecks = (...timed: readonly string[]): readonly string[] =>
    listProblemFindings(
      ADMIN,
      { view, wallMs: 0, reports },
      { ...newExamination(), timed: new Set(timed) },
    )
      .flatMap(({ findings }) => findings)
      .map(({ check }) => check)

  expect(listChecks('a')).toContain('clock')
  expect(listChecks('a', 'b')).not.toContain('clock')
})

test.for([true, false])('doctor vouches for the services only with a leader: %s', (hasLeader) => {
  const view = storeWith({ nodes: [node({ id: 'a' })] }).view()
  const raft = { hasLeader, faults: [], unreachedIds: [] }
  const reports = { nodeId: 'a', raft, hosts: new Map() }

  const all = listProblemFindings(ADMIN, { view, wallMs: 0, reports }, newExamination())

  expect(all.some(({ findings }) => findings.some(({ result }) => result === 'ok'))).toBe(hasLeader)
})
