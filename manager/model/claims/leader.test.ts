/** Tests the table of claims on the leader, whose view is one object that changes. */
import { expect, test, vi } from 'vitest'
import { emptyMount } from '../../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../../proto/gen/types.ts'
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

test('the table finds an owner without reading all services, revisions or volumes', () => {
  const working = new Store().working()
  const port = { ...emptyPortConfig, publishedPort: 8_080 }
  const spec = {
    annotations: { name: 'shop_web', labels: new Map([['com.docker.stack.namespace', 'shop']]) },
    endpoint: { ports: [port] },
    task: {
      container: { mounts: [{ ...emptyMount, type: 'volume', source: 'shop_data' } as const] },
    },
  }
  working.apply([{ kind: 'create', table: 'services', object: service({ id: 'web', spec }) }])
  const { view } = working
  const scans = [view.services, view.stacks, view.volumes].map((table) => vi.spyOn(table, 'list'))

  expect(CLAIMS.ports(view)(port)).toMatchObject([{ kind: 'published' }])
  expect(CLAIMS.volumes(view)('shop_data')).toMatchObject([{ kind: 'mounted' }])
  expect(CLAIMS.prefixes(view)('shop_key')).toMatchObject([{ stack: 'shop' }])
  expect([CLAIMS.hosts(view)('a.test'), CLAIMS.formerHosts(view)('a.test')]).toEqual([[], []])
  expect(CLAIMS.secrets(view, 'shop_key')).toBeUndefined()
  for (const scan of scans) expect(scan).not.toHaveBeenCalled()
})
