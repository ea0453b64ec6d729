/** Tests the table of claims on the leader, whose view is one object that changes. */
import { expect, test } from 'vitest'
import { service } from '../../../test/build.ts'
import { Store } from '../../store/store.ts'
import { CLAIMS } from './table.ts'

test("the table follows the leader's uncommitted changes", () => {
  const working = new Store().working()
  const labels = new Map([['tsswarm.route', 'shop.test:80']])
  const object = service({ id: 'web', spec: { annotations: { name: 'web', labels } } })
  expect(CLAIMS.hosts(working.view)('shop.test')).toEqual([])

  working.apply([{ kind: 'create', table: 'services', object }])

  expect(CLAIMS.hosts(working.view)('shop.test')).toHaveLength(1)
})
