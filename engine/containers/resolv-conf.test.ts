/** Tests how a service's DNS settings affect its containers' resolv.conf. */
import { expect, test } from 'vitest'
import { type DnsConfig, emptyDnsConfig } from '../../proto/gen/specs.ts'
import { withDns } from './resolv-conf.ts'

const HOST = 'nameserver 10.0.0.2\nsearch lan\noptions ndots:1\n'

test.each<[Partial<DnsConfig> | undefined, string]>([
  [undefined, HOST],
  [{}, HOST],
  [{ nameservers: ['1.1.1.1'] }, 'nameserver 1.1.1.1\nsearch lan\noptions ndots:1\n'],
  [
    { search: ['a', 'b'], options: ['ndots:3', 'rotate'] },
    'search a b\noptions ndots:3 rotate\nnameserver 10.0.0.2\n',
  ],
])('%j', (dns, text) => {
  expect(withDns(HOST, dns && { ...emptyDnsConfig, ...dns })).toBe(text)
})

const OVERLAY = 'nameserver 127.0.0.11\nsearch lan\noptions ndots:0\n'

test.each<[Partial<DnsConfig>, string]>([
  [{ nameservers: ['1.1.1.1'] }, OVERLAY],
  [{ options: ['rotate'] }, 'options rotate ndots:0\nnameserver 127.0.0.11\nsearch lan\n'],
  [
    { options: ['ndots:2'] },
    'options ndots:2\nnameserver 127.0.0.11\nsearch tsswarm.internal lan\n',
  ],
])('the overlay network’s resolver is kept with %j', (dns, text) => {
  expect(withDns(OVERLAY, { ...emptyDnsConfig, ...dns })).toBe(text)
})

test.each([
  ['search a b\noptions edns0 ndots:5\n', 'search tsswarm.internal a b\noptions edns0 ndots:5\n'],
  ['domain a\noptions ndots:1\n', 'search tsswarm.internal a\noptions ndots:1\n'],
  ['options ndots:5\n', 'options ndots:5\n'],
])('names on the networks come first although the host has %j', (inherited, expected) => {
  const resolver = 'nameserver 127.0.0.11\n'

  expect(withDns(resolver + inherited, undefined)).toBe(resolver + expected)
})
