/** Tests the host names that `docker run --link` makes resolvable inside a container. */
import { expect, test } from 'vitest'
import { emptyTask } from '../../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec } from '../../../proto/gen/specs.ts'
import {
  emptyStandaloneContainer,
  emptyStandaloneOptions,
  emptyStandaloneStatus,
  type StandaloneContainer,
  type StandaloneState,
} from '../../../proto/gen/standalone.ts'
import { inStartOrder, withLinks, withLiveLinks, withoutLinkVariables } from './links.ts'

const ID = 'ab'.repeat(32)
const spec = { ...emptyTaskSpec, container: { ...emptyContainerSpec, hosts: ['10.0.0.1\told'] } }
const web: StandaloneContainer = {
  ...emptyStandaloneContainer,
  name: 'web',
  task: { ...emptyTask, spec },
  options: { ...emptyStandaloneOptions, links: [{ containerId: ID, alias: 'db' }] },
}

function linked(state: StandaloneState): StandaloneContainer {
  const status = { ...emptyStandaloneStatus, state, address: '172.28.0.3' }
  return { ...emptyStandaloneContainer, id: ID, name: 'sql', task: emptyTask, status }
}

test('a link adds a hosts entry for a running container', () => {
  expect(withLinks(web, [linked('running')]).spec?.container?.hosts).toEqual([
    '10.0.0.1\told',
    '172.28.0.3\tdb sql abababababab',
  ])
  expect(() => withLinks(web, [linked('exited')])).toThrow(
    'Cannot link to a non running container: /sql AS /web/db',
  )
  const hostsOf = (state: StandaloneState) =>
    withLiveLinks(web, [linked(state)]).spec?.container?.hosts.length
  expect([hostsOf('running'), hostsOf('exited')]).toEqual([2, 1])
})

test('a link describes the ports and variables of the other container', () => {
  const config = JSON.stringify({
    ExposedPorts: { '5432/tcp': {}, '53/udp': {} },
    Env: ['PATH=/bin', 'USER=a=b'],
  })
  const env = withLinks(web, [{ ...linked('running'), config }]).spec?.container?.env

  expect(env).toEqual([
    ...['DB_NAME=/web/db', 'DB_PORT=udp://172.28.0.3:53'],
    ...['DB_PORT_53_UDP=udp://172.28.0.3:53', 'DB_PORT_53_UDP_ADDR=172.28.0.3'],
    ...['DB_PORT_53_UDP_PORT=53', 'DB_PORT_53_UDP_PROTO=udp'],
    ...['DB_PORT_5432_TCP=tcp://172.28.0.3:5432', 'DB_PORT_5432_TCP_ADDR=172.28.0.3'],
    ...['DB_PORT_5432_TCP_PORT=5432', 'DB_PORT_5432_TCP_PROTO=tcp', 'DB_ENV_USER=a=b'],
  ])
})

test('containers start after those that they need', () => {
  const newContainer = (id: string, networkContainer: string, links: readonly string[] = []) => ({
    ...emptyStandaloneContainer,
    id,
    options: {
      ...emptyStandaloneOptions,
      networkContainer,
      links: links.map((containerId) => ({ containerId, alias: '' })),
    },
  })
  const all = [newContainer('a', 'c'), newContainer('b', '', ['a', 'gone']), newContainer('c', '')]

  expect(inStartOrder(all).map(({ id }) => id)).toEqual(['c', 'a', 'b'])
})

test.each(['pidContainer', 'ipcContainer'])('a container starts after its %s', (key) => {
  const all = [
    { ...emptyStandaloneContainer, id: 'a', options: { ...emptyStandaloneOptions, [key]: 'b' } },
    { ...emptyStandaloneContainer, id: 'b' },
  ]

  expect(inStartOrder(all).map(({ id }) => id)).toEqual(['b', 'a'])
})

test('removing a link removes its variables, and restores those that it had overridden', () => {
  const container = { ...web, config: JSON.stringify({ Env: ['A=1', 'DB_PORT=5432'] }) }
  const env = ['A=1', 'DB_PORT=tcp://172.28.0.3:5432', 'DB_NAME=/web/db']

  const left = withoutLinkVariables(env, web.options?.links ?? [], container)

  expect(left).toEqual(['A=1', 'DB_PORT=5432'])
})
