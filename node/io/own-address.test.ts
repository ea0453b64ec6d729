/** Tests where a node behind NAT reaches itself. */
import { expect, test } from 'vitest'
import { toDialAddress, toOwnHost } from './own-address.ts'

const OWN = {
  advertiseAddr: '203.0.113.1:12377',
  listenAddr: '0.0.0.0:2377',
  raftListenAddr: '172.31.0.5:7946',
}

test.for([
  ['203.0.113.1:12377', '127.0.0.1:2377'],
  ['203.0.113.1:7946', '172.31.0.5:7946'],
  // Another node can be behind the same router.
  ['203.0.113.1:2377', '203.0.113.1:2377'],
  ['203.0.113.2:12377', '203.0.113.2:12377'],
] as const)('a node behind NAT dials %s at %s', ([addr, dialed]) => {
  expect(toDialAddress(addr, OWN)).toBe(dialed)
})

test('a node that has its advertised address dials it', () => {
  const own = { ...OWN, advertiseAddr: '127.0.0.1:12377' }

  expect(toDialAddress(own.advertiseAddr, own)).toBe(own.advertiseAddr)
})

test('a manager behind NAT notes its own agent under the advertised address', () => {
  expect(toOwnHost('127.0.0.1', OWN)).toBe('203.0.113.1')
})
