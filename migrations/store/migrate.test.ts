/** Tests the order of the migrations, and that a leader can fail in their middle. */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { BUILDER_LABEL, findBuilderMark } from '../../manager/model/images/builders.ts'
import { groupChanges, splitChanges } from '../../manager/store/entry.ts'
import { emptyDestination, emptyDestinationSpec } from '../../proto/gen/notify.ts'
import { applyTo, cluster, storeWith } from '../../test/build.ts'
import { buildOf, holder, userOf } from '../../test/held-images.ts'
import { migrate } from './migrate.ts'

test.each([
  [4, ['true', undefined]],
  [5, [undefined, undefined]],
])(
  `in data of version %d, the workers get the ${BUILDER_LABEL} labels %j`,
  (clusterVersion, marks) => {
    const store = storeWith({
      clusters: [cluster({ clusterVersion })],
      nodes: [holder('w1', [buildOf(1)]), holder('w2', [buildOf(2)])],
      services: [userOf(1)],
    })

    applyTo(store, migrate(store.view(), newSeededRandom(1)))

    expect(['w1', 'w2'].map((id) => findBuilderMark(store.view().nodes.get(id)))).toEqual(marks)
  },
)

test.each([
  [7, 'slack', false],
  [7, 'ntfy', true],
  [8, 'slack', true],
] as const)('in data of version %d, %s keeps its log lines: %s', (clusterVersion, type, keeps) => {
  const store = storeWith({ clusters: [cluster({ clusterVersion })] })
  const spec = { ...emptyDestinationSpec, type, getsLogs: true }
  const object = { ...emptyDestination, id: 'd', spec }
  applyTo(store, [{ kind: 'create', table: 'destinations', object }])

  applyTo(store, migrate(store.view(), newSeededRandom(1)))

  expect(store.view().destinations.get('d')?.spec?.getsLogs).toBe(keeps)
})

test('the next leader completes a migration of which only the first entry was committed', () => {
  const old = cluster({ clusterVersion: 4 })
  const nodes = Array.from({ length: 2_500 }, (_, at) => holder(`w${at}`, [buildOf(1)]))
  const newStore = () => storeWith({ clusters: [old], nodes, services: [userOf(1)] })
  const [whole, broken] = [newStore(), newStore()]
  const changes = migrate(whole.view(), newSeededRandom(1))
  // A request of the same batch has changed the cluster before the migration.
  const batch = [{ kind: 'update', table: 'clusters', object: old } as const, ...changes]
  const [first = [], ...lost] = splitChanges(groupChanges(batch, whole.view()))

  applyTo(whole, changes)
  applyTo(broken, first)
  applyTo(broken, migrate(broken.view(), newSeededRandom(1)))

  const [expected, actual] = [whole, broken].map((store) =>
    (['clusters', 'nodes', 'services'] as const).flatMap((table) =>
      [...store.view()[table].list()].map(({ meta, ...rest }) => rest),
    ),
  )
  expect(lost).not.toEqual([])
  expect(actual).toEqual(expected)
  expect(migrate(broken.view(), newSeededRandom(1))).toEqual([])
})
