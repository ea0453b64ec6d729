/** Tests that a change costs the dashboard only the rows of routes that it can affect. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { applyTo, storeWith } from '../../test/build.ts'
import { failedCertificate, routedService, runningTask } from '../../test/routed-objects.ts'
import { RouteRows } from './route-rows.ts'

test('a task changes the rows of its service, and a certificate or the time those of all', () => {
  const [a, b] = [routedService('a', 'a.example.com:80'), routedService('b', 'b.example.com:80')]
  const store = storeWith({ services: [a, b] })
  const rows = new RouteRows()
  const update = (wallMs: number, ...changed: readonly string[]): number =>
    new Set(rows.update(store.view(), new Set(changed), wallMs)).size
  expect([update(0), update(5_000)]).toEqual([2, 0])

  applyTo(store, [{ kind: 'create', table: 'tasks', object: runningTask(a) }])
  expect([update(5_000, 'a'), rows.find('a a.example.com')?.HealthyTasks]).toEqual([1, 1])

  const object = failedCertificate('b.example.com', 'no address')
  applyTo(store, [{ kind: 'create', table: 'certificates', object }])
  expect([update(5_000), rows.find('b b.example.com')?.Certificate?.State]).toEqual([2, 'failed'])
  expect(update(5_000 + MINUTE_MS)).toBe(2)

  applyTo(store, [{ kind: 'remove', table: 'services', id: 'b' }])
  expect([update(5_000 + MINUTE_MS, 'b'), rows.find('b b.example.com')]).toEqual([1, undefined])
})
