/** Tests what the dashboard learns about the origin of a rollout. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyCommitRun, emptyFollowedBranch } from '../../proto/gen/branches.ts'
import { emptyStack } from '../../proto/gen/objects.ts'
import { applyTo, service, storeWith } from '../../test/build.ts'
import { serviceToRow } from './overview-rows.ts'

test.each([
  [4, 'second'],
  [5, undefined],
])('the rollout of revision %i names the commit that made it: %s', (specVersion, Commit) => {
  const web = service({
    specVersion,
    spec: { annotations: { name: 'shop_web', labels: new Map([[STACK_LABEL, 'shop']]) } },
    updateStatus: { state: 'updating', targetSpecVersion: specVersion },
  })
  const store = storeWith({ services: [web] })
  const services = web.spec ? [web.spec] : []
  // The third commit has changed only another service.
  const made = [
    { commit: 'third', revision: 3, specVersions: [4] },
    { commit: 'second', revision: 2, specVersions: [4] },
    { commit: 'first', revision: 1, specVersions: [3] },
  ]
  const commits = made.map(({ commit, revision }) => ({ ...emptyCommitRun, commit, revision }))
  applyTo(store, [
    ...made.map(({ commit: id, revision, specVersions }) => {
      const object = { ...emptyStack, id, name: 'shop', revision, services, specVersions }
      return { kind: 'create', table: 'stacks', object } as const
    }),
    {
      kind: 'create',
      table: 'branches',
      object: { ...emptyFollowedBranch, id: 'b', stack: 'shop', commits },
    },
  ])

  const { Rollout } = serviceToRow(web, { view: store.view(), explain: (task) => task }, [])

  expect(Rollout).toMatchObject({ Revision: specVersion, Commit })
})
