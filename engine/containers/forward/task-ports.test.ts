/** Tests what a node decides before it forwards a connection. `cli/forward` tests the whole path. */
import { expect, test } from 'vitest'
import { checkRoom } from './forward-limits.ts'
import { chooseAddresses, parseListener } from './listeners.ts'
import { checkOwnNetwork } from './task-ports.ts'

test.each([
  ['00000000', ['127.0.0.1']],
  ['0100007F', ['127.0.0.1']],
  ['0500000A', ['10.0.0.5']],
  ['00000000000000000000000000000000', ['127.0.0.1', '::1']],
  ['00000000000000000000000001000000', ['0:0:0:0:0:0:0:1']],
  ['0000000000000000FFFF00000100007F', ['0:0:0:0:0:ffff:7f00:1']],
])('a server on %s is tried at %j', (hex, addresses) => {
  const listener = parseListener(`   0: ${hex}:1538 00000000:0000 0A 00000000:00000000`)

  expect(chooseAddresses(listener ? [listener] : [], 5_432)).toEqual(addresses)
})

test('an established connection is no listener', () => {
  expect(parseListener('   1: 0100007F:1538 0100007F:C350 01 00000000:00000000')).toBeUndefined()
})

test('a closed port is refused with the open ones', () => {
  const listeners = [8_080, 443, 443].map((port) => ({ address: '0.0.0.0', port }))

  expect(() => chooseAddresses(listeners, 80)).toThrow('a port that is open (443, 8080)')
  expect(() => chooseAddresses([], 80)).toThrow('port 80 or on any other')
})

test("a process on the daemon's own network is refused", async () => {
  await expect(checkOwnNetwork(process.pid)).rejects.toThrow('uses the network of its host')
})

test("a caller's tasks are limited before those of the node", () => {
  const open = [...Array(32).keys()].map((at) => ({ taskId: `t${at}`, caller: `c${at >> 3}` }))
  const own = open.slice(0, 8)

  expect(() => checkRoom(own, { taskId: 'new', caller: 'c0' })).toThrow('to 8 tasks')
  expect(() => checkRoom(own, { taskId: 'new', caller: 'other' })).not.toThrow()
  expect(() => checkRoom(open, { taskId: 'new', caller: 'other' })).toThrow('to 32 tasks')
  expect(() => checkRoom(open, { taskId: 't0', caller: 'other' })).not.toThrow()
})
