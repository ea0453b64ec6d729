/** Tests each option of a route, and named middlewares. */
import { expect, test } from 'vitest'
import { emptyRoute, type Route } from '../../proto/gen/routes.ts'
import { applyOptions } from './route-options.ts'

const bcrypt = (cost: string): string => `$2y$${cost}$${'a'.repeat(53)}`
const crypt = (kind: number, length: number): string => `$${kind}$salt$${'a'.repeat(length)}`
const NAMED = new Map([
  ['office', 'allow=192.0.2.0/24,allow=::1'],
  ['lab', 'allow=10.0.0.0/8'],
  ['staff', `user=ann:${bcrypt('05')}`],
  ['cache', '"response-header=cache-control:private, max-age=1"'],
  ['nested', 'use=office'],
  ['long', Array(101).fill('compress').join()],
])

/** Applies options that are separated by `|`. */
const apply = (options: string): Route => applyOptions(emptyRoute, options.split('|'), NAMED)

test.each<[string, Partial<Route>]>([
  ['match=exact', { match: 'exact' }],
  ['Scheme = https', { scheme: 'https' }],
  ['scheme=grpc', { scheme: 'h2c' }],
  ['http=allow|http=only', { plainHttp: 'only' }],
  ['strip=/x|strip=/y/', { stripPrefixes: ['/x', '/y/'] }],
  ['compress', { compress: true }],
  ['sticky', { stickyCookie: 'tsswarm-task' }],
  ['sticky=Id', { stickyCookie: 'Id' }],
  [
    'redirect=https://b.test/',
    { redirect: { url: 'https://b.test', keepsPath: true, status: 308 } },
  ],
  [
    'redirect-to=/x?y=1|redirect-status=302',
    { redirect: { url: '/x?y=1', keepsPath: false, status: 302 } },
  ],
  [
    'request-header=X-A: 1|request-header=x-a:b:c=d',
    { requestHeaders: new Map([['x-a', 'b:c=d']]) },
  ],
  ['response-header=Server:', { responseHeaders: new Map([['server', '']]) }],
  ['allow=192.0.2.7/24|allow=::ffff:10.0.0.1', { allowed: ['192.0.2.0/24', '10.0.0.1/32'] }],
  ['deny=2001:DB8:0::1', { denied: ['2001:db8::1/128'] }],
  ['max-body=1.5k', { maxBodyBytes: 1_536 }],
  ['rate=100/s', { rate: 100, ratePeriodMs: 1_000 }],
  ['rate=1000000/1h', { rate: 1_000_000, ratePeriodMs: 3_600_000 }],
  ['use=office|deny=::1', { allowed: ['192.0.2.0/24', '::1/128'], denied: ['::1/128'] }],
  ['use=cache', { responseHeaders: new Map([['cache-control', 'private, max-age=1']]) }],
])('applyOptions() reads %s', (options, expected) => {
  expect(apply(options)).toEqual({ ...emptyRoute, ...expected })
})

test.each([
  ['', 'option "" is unknown'],
  ['alow=::1', 'option "alow" is unknown: use one of alert, allow, approve, compress'],
  ['constructor=x', 'is unknown'],
  ['allow', 'option allow: it needs a value'],
  ['compress=false', 'takes no value'],
  ['match=regex', 'one of segments, prefix, exact'],
  ['strip', 'no path to strip'],
  ['strip=x', 'must begin with a slash'],
  ['sticky=a;b', 'name of a cookie'],
  ['redirect=b.test', 'write a URL'],
  ['redirect=https://b.test/?x', 'without a query'],
  ['redirect-to=javascript:x', 'write a URL'],
  ['redirect-to=/a b', 'without spaces'],
  ['redirect-status=301', 'must follow'],
  ['redirect-to=/|redirect-status=200', 'one of 301'],
  ['request-header=x', 'write NAME:VALUE'],
  ['request-header=a b:c', 'name of a header'],
  ['request-header=Host:', 'needs the header host'],
  ['response-header=Content-Length:1', 'the router sets content-length'],
  ['request-header=x:a\r\nb:c', 'printable ASCII'],
  ['request-header=x:é', 'printable ASCII'],
  [`request-header=x:${'a'.repeat(4_096)}`, 'at most 4096'],
  [`user=ann:${bcrypt('11')}`, 'cost above 10'],
  [`user=a b:${bcrypt('05')}`, 'NAME:HASH'],
  ['allow=', 'no address or subnet'],
  ['deny=10.0.0.0/33', 'no address or subnet'],
  ...['0', '-1', 'much', '9999p'].map((size) => [`max-body=${size}`, 'write a size']),
  ...['5', '0/s', '1000001/s', '5/ms', '5/2h', '5/d'].map((rate) => [`rate=${rate}`, 'write 1 to']),
  ['use=other', 'middleware "other" is not defined'],
  ['use=nested', 'cannot use another one'],
  ['use=office|allow=::2', 'allow is set by a middleware and once more'],
  ['use=office|use=lab', 'allow is set by a middleware and once more'],
  [`USER=bob:${bcrypt('05')}|use=staff`, 'user is set by a middleware and once more'],
  ['use=long|use=long', 'at most 200 options'],
])('applyOptions() refuses the bad options %#', (options, message) => {
  expect(() => apply(options)).toThrow(message)
})

test.each([bcrypt('04'), bcrypt('10'), crypt(1, 22), crypt(5, 43), crypt(6, 86)])(
  'a user can have the hash %s',
  (hash) => {
    expect(apply(`user=ann@a.test:${hash}`).users).toEqual(new Map([['ann@a.test', hash]]))
  },
)

test.each([
  'secret',
  '{SHA}secret',
  `$apr1$salt$${'a'.repeat(22)}`,
  bcrypt('03'),
  crypt(5, 22),
  crypt(6, 85),
])('the hash %s can never match, and is refused without being shown', (hash) => {
  expect(() => apply(`user=ann:${hash}`)).toThrow('htpasswd -nB')
  expect(() => apply(`user=ann:${hash}`)).not.toThrow(hash)
})
