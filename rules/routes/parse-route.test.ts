/** Tests reading a route's host, path and port, and that no text causes anything but a refusal. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { formatFields } from '../../lib/docker/csv.ts'
import { isCode } from '../../lib/errors.ts'
import { emptyRoute, type Route } from '../../proto/gen/routes.ts'
import { parseRoute } from './parse-route.ts'

const parse = (text: string): Route => parseRoute(text, new Map())

test.each<[string, Partial<Route>]>([
  ['a.test', {}],
  [' A.Test. ', {}],
  ['a.test/', {}],
  ['a.test/,match=prefix', {}],
  ['localhost', { host: 'localhost' }],
  ['*.a.test', { host: '*.a.test' }],
  ['1.xn--bcher-kva.test', { host: '1.xn--bcher-kva.test' }],
  ['*.BÜCHER.test.', { host: '*.xn--bcher-kva.test' }],
  ['a.test:65535', { port: 65_535 }],
  ['a.test/Api/v1.0:1', { path: '/Api/v1.0', port: 1 }],
  ['a.test/.well-known/', { path: '/.well-known' }],
  ['a.test/x/:80,match=prefix', { path: '/x/', match: 'prefix', port: 80 }],
  ['a.test/x,match=prefix', { path: '/x', match: 'prefix' }],
  ['a.test/x/,match=exact', { path: '/x/', match: 'exact' }],
  ['a.test,match=exact', { path: '/', match: 'exact' }],
  ['a.test/,match=exact', { path: '/', match: 'exact' }],
  ['a.test/x/,strip', { path: '/x', stripPrefixes: ['/x'] }],
  ['a.test,scheme=tls,allow=::1', { scheme: 'tls', allowed: ['::1/128'] }],
])('parseRoute() reads %j', (text, expected) => {
  expect(parse(text)).toEqual({ ...emptyRoute, host: 'a.test', ...expected })
})

test.each([
  ['', 'needs a host'],
  ['/x', 'needs a host'],
  ['*,scheme=tcp', 'cannot have the host *'],
  ['a.test,approve=/ok', 'approve is for a route of the host *'],
  ['a.*.test', 'not a host name'],
  ['a..test', 'not a host name'],
  ['-a.test', 'not a host name'],
  ['a_b.test', 'not a host name'],
  ['a.test:http', 'not a host name'],
  [`${'a'.repeat(64)}.test`, 'not a host name'],
  [`${'a.'.repeat(125)}test`, 'not a host name'],
  ['*.test', 'below a domain'],
  ['bü cher.test', 'not a host name'],
  ['ü@a.test', 'not a host name'],
  ['a.test,preflight', 'for a route with a password'],
  ['192.0.2.1', 'is an address'],
  ['127.1:80', 'is an address'],
  ['https://a.test', 'without http://'],
  ['a.test:0', 'between 1 and 65535'],
  ['a.test:65536', 'between 1 and 65535'],
  ['a.test:80/x', 'port comes last'],
  ...['//', '/x//y', '/..', '/x/./y', '/%2f', '/x?y', '/x y', '/x\ny', '/x*', '/x$'].map((path) => [
    `a.test${path}`,
    'must begin with a slash',
  ]),
  [`a.test/${'x'.repeat(256)}`, 'at most 256'],
  ['a.test,request-header=x:"y"', 'the quotes are wrong'],
  [`a.test${' '.repeat(8_192)}`, 'at most 8192'],
])('parseRoute() refuses the bad route %#', (text, message) => {
  expect(() => parse(text)).toThrow(message)
})

test.each([
  '/x',
  ',match=exact',
  ',http=allow',
  ',strip=/x',
  ',redirect-to=/x',
  ',compress',
  ',sticky',
  ',request-header=x:y',
  ',response-header=x:y',
  `,user=ann:$2y$05$${'a'.repeat(53)}`,
  ',max-body=1',
])('a route that reads no HTTP cannot have %s', (rest) => {
  for (const scheme of ['tcp', 'tls'])
    expect(() => parse(`a.test${rest},scheme=${scheme}`)).toThrow('does not read HTTP')
})

test('any text gives a refusal, or a route with a plain host and path', async () => {
  const pieces = [...'/.:,"*= \n\\%#$', '..', '80', 'x', '/x', ',match=exact', ',strip', ',rate=']
  const rest = fc.string({ unit: fc.constantFrom(...pieces), maxLength: 6 })
  await fc.assert(
    fc.property(rest, (text) => {
      let route: Route
      try {
        route = parse(`a.test${text}`)
      } catch (error) {
        return isCode(error, 'invalid-argument')
      }
      const { host, path } = route
      return /^[a-z\d.]+$/.test(host) && new URL(`https://a.test${path}`).pathname === (path || '/')
    }),
    { numRuns: 2_000 },
  )
})

test("a header's value stays text, and sets no other option", async () => {
  const value = fc.string({ unit: fc.constantFrom(...'",:=\\%#$\' x', ',http=only', '%[src]') })
  await fc.assert(
    fc.property(value, (text) => {
      expect(parse(formatFields(['a.test', `request-header=x:${text}`]))).toEqual({
        ...emptyRoute,
        host: 'a.test',
        requestHeaders: new Map([['x', text.trim()]]),
      })
    }),
  )
})
