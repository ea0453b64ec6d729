/** Tests when a task without a health check counts as running. */
import { expect, test } from 'vitest'
import { emptyNetworkAddress } from '../proto/gen/objects.ts'
import { change, full, Host } from '../test/agent-host.ts'
import { task } from '../test/build.ts'

const ROUTED = task({
  id: 't1',
  nodeId: 'n1',
  desiredState: 'running',
  networks: [{ ...emptyNetworkAddress, networkId: 'ingress', addresses: ['10.0.0.3/24'] }],
  serviceAnnotations: { labels: new Map([['tsswarm.route', 'shop.test:80']]) },
  status: { state: 'assigned' },
})

function start(subject = ROUTED): Host {
  const host = new Host()
  host.run()
  host.assign(full(5, [subject]))
  host.done('prepare t1')
  host.done('start t1')
  return host
}

function readAfter(host: Host, ms: number): string {
  host.wait(ms)
  const status = host.agent.listContainers()[0]?.status
  return `${status?.state}: ${status?.error}`
}

test('a task without a route waits for no port', () => {
  const host = start({ ...ROUTED, serviceAnnotations: undefined })

  expect([readAfter(host, 450), readAfter(host, 50)]).toEqual(['starting: ', 'running: '])
  expect(host.log).not.toContain('check-listening')
})

test('a routed task that listens at once waits no longer than any other', () => {
  const host = start()
  host.step({ kind: 'listening', taskId: 't1' })

  expect([readAfter(host, 450), readAfter(host, 50)]).toEqual(['starting: ', 'running: '])
  expect(host.log.filter((kind) => kind === 'check-listening')).toHaveLength(1)
})

test('a routed task starts until its program listens, and says so', () => {
  const host = start()

  expect(readAfter(host, 6_000)).toMatch(/^starting: the program listens on no TCP port/)
  host.step({ kind: 'listening', taskId: 't1' })
  expect(readAfter(host, 0)).toBe('running: ')
})

test('a routed task that never listens runs after a minute', () => {
  const host = start()

  expect(readAfter(host, 59_950)).toMatch(/^starting/)
  expect(readAfter(host, 50)).toBe('running: ')
})

test('a task that waits for its port can be stopped at once', () => {
  const host = start()

  host.assign(change(5, 6, { updates: [{ ...ROUTED, desiredState: 'shutdown' }] }))

  expect(host.underway()).toEqual(['stop t1'])
})
