/** Tests which ports of a standalone container are closed to the internet. */
import { expect, test } from 'vitest'
import { newPorts } from '../shape/standalone/standalone-ports.ts'
import { listPrivatePortWarnings } from './private-ports.ts'

const isOfDatabase = ({ targetPort }: { readonly targetPort: number }) => targetPort === 5432

test.each([
  [[''], true],
  [['10.0.0.1'], true],
  [['0.0.0.0'], false],
  [['0.0.0.0', '::'], false],
  [['203.0.113.1'], false],
])("whether a database's port on %j is private: %s", (addresses, isPrivate) => {
  const bound = new Map([['5432/tcp', addresses.map((address) => ({ address, port: '15432' }))]])

  const ports = newPorts(bound, [], false, isOfDatabase).map(({ port }) => port)

  expect(ports.map((port) => port.isPrivate)).toEqual([isPrivate])
  expect(listPrivatePortWarnings(ports).join().endsWith(' 0.0.0.0:15432:5432')).toBe(isPrivate)
})

test("publishing all ports leaves a database's port private", () => {
  const ports = newPorts(new Map(), ['80/tcp', '5432/tcp'], true, isOfDatabase)

  expect(ports.map(({ port }) => port.isPrivate)).toEqual([false, true])
})
