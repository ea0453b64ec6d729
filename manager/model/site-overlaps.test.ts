/**
 * Tests the detection of swarm networks whose subnets overlap with routes on the nodes. Also tests
 * the warning message.
 */
import { expect, test } from 'vitest'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { network, node } from '../../test/build.ts'
import { findSiteOverlaps, formatSiteOverlaps } from './site-overlaps.ts'

const on = (id: string, subnet: string) =>
  network({ id, spec: { annotations: { name: id } }, ipam: [{ ...emptyIpamConfig, subnet }] })
const at = (id: string, ...routes: readonly string[]) => node({ id, description: { routes } })

test.each([
  ['contains it', '10.0.0.0/16', ['app']],
  ['is inside', '10.0.1.128/25', ['app']],
  ['is a single address', '10.0.1.9/32', ['app']],
  ['is beside it', '10.0.2.0/24', []],
])('a network overlaps with a route that %s', (_what, route, names) => {
  const found = findSiteOverlaps([on('app', '10.0.1.0/24')], [at('h1', route)])

  expect(found.map(({ name }) => name)).toEqual(names)
})

test('a new network is compared with the subnet of its request', () => {
  const ipam = [{ ...emptyIpamConfig, subnet: '10.0.1.0/24' }]
  const asked = { ...on('app', ''), ipam: [] }
  const spec = asked.spec && { ...asked.spec, ipam }

  expect(findSiteOverlaps([{ ...asked, spec }], [at('h1', '10.0.0.0/8')])).toHaveLength(1)
  expect(findSiteOverlaps([asked], [at('h1', '10.0.0.0/8')])).toEqual([])
})

test('the message names networks, routes and nodes, and shortens long lists', () => {
  const nodes = ['h1', 'h2', 'h3', 'h4', 'h5'].map((id) => at(id, '10.0.0.0/16'))

  const one = findSiteOverlaps([on('app', '10.0.1.0/24')], nodes.slice(0, 2))
  const two = findSiteOverlaps([on('app', '10.0.1.0/24'), on('db', '10.0.2.0/24')], nodes)

  expect(formatSiteOverlaps(one)).toBe(
    'network "app" (10.0.1.0/24) overlaps with routes of nodes: 10.0.0.0/16 (h1, h2). ' +
      'Tasks on it cannot reach other machines that have these addresses',
  )
  expect(formatSiteOverlaps(two)).toMatch(
    /^networks "app" \(10.0.1.0\/24\), "db" \(10.0.2.0\/24\) overlap .* \(h1, h2, h3 and 2 more\)/,
  )
})
