/** Tests which headers the routes of a service with a login remove. */
import { expect, test } from 'vitest'
import { routeTable } from '../../test/route-world.ts'
import { formatBackend } from './backend.ts'
import { planRoutes } from './route-plan.ts'

test("each route of a service removes its login's header, and other services keep it", () => {
  const web = ['a.test:80,login=auth:80,login-header=X-User,login-header=Cookie', 'a.test/hook:80']
  const plan = planRoutes(routeTable({ services: { web, blog: ['b.test:80'] } }))

  const removed = plan.routes.map((each) => [
    each.key,
    formatBackend(each, [], plan.settings)
      .split('\n')
      .flatMap((line) => (line.includes('del-header') && line.match(/user|cookie/)) || []),
  ])

  expect(Object.fromEntries(removed)).toEqual({
    'a.test': ['user', 'cookie'],
    'a.test/hook': ['user'],
    'b.test': [],
  })
})
