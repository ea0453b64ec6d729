/**
 * Tests which of a host's routes are reported to the managers, so that new swarm networks do not
 * overlap with the surrounding physical networks.
 */
import { expect, test } from 'vitest'
import { listSiteRoutes } from './site-routes.ts'

test('listSiteRoutes() returns the host’s routes, except its own addresses and the default route', () => {
  const routes = [
    ...['0.0.0.0/0', '10.0.0.0/16', '10.0.3.7/32', '127.0.0.0/8', '10.0.255.255/32'],
    ...['192.168.7.0/24', '169.254.1.0/24', '172.17.0.0/16', '192.168.7.0/24', 'fd00::/8'],
  ]

  expect(listSiteRoutes(routes)).toEqual(['10.0.0.0/16', '172.17.0.0/16', '192.168.7.0/24'])
})
