/** Tests which DNS servers tasks use. They are derived from the host's /etc/resolv.conf. */
import { expect, test } from 'vitest'
import { listNameServers, planNamedResolvConf, planResolvConf } from './resolver.ts'

test.each([
  [
    'servers that a task reaches are kept, with search and options',
    '# made by hand\nnameserver 192.0.2.53\nnameserver ::1\nsearch example.org\noptions ndots:2\n',
    '',
    'nameserver 192.0.2.53\nsearch example.org\noptions ndots:2\n',
  ],
  [
    'a loopback resolver is replaced by those it asks itself',
    'nameserver 127.0.0.53\nsearch lan\n',
    'nameserver 198.51.100.1\nnameserver fe80::1\n',
    'nameserver 198.51.100.1\nsearch lan\n',
  ],
  [
    'without any, public ones are taken',
    'nameserver 127.0.0.1\n',
    '',
    'nameserver 8.8.8.8\nnameserver 8.8.4.4\n',
  ],
])('planResolvConf(): %s', (_name, own, upstream, expected) => {
  expect(planResolvConf(own, upstream)).toBe(expected)
})

test.each([
  ['# none\n', 'nameserver 127.0.0.11\noptions ndots:0\n'],
  [
    'nameserver 192.0.2.53\nsearch lan\noptions rotate\n',
    'nameserver 127.0.0.11\nsearch lan\noptions rotate\noptions ndots:0\n',
  ],
  ['options edns0 ndots:2\n', 'nameserver 127.0.0.11\noptions edns0 ndots:2\n'],
])('planNamedResolvConf() rewrites %j', (own, expected) => {
  expect(planNamedResolvConf(own)).toBe(expected)
})

test('listNameServers() returns the host’s servers, or else public ones', () => {
  const text = 'nameserver 127.0.0.53\nnameserver fe80::1%eth0\nnameserver example.org\n'

  expect(listNameServers(text)).toEqual(['127.0.0.53', 'fe80::1%eth0'])
  expect(listNameServers('')).toEqual(['8.8.8.8', '8.8.4.4'])
})
