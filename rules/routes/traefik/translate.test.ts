/**
 * Tests the translation of Traefik labels: what each label becomes, what is refused, and that random
 * routers treat no request differently from a model of Traefik.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { parseRoute } from '../parse-route.ts'
import { compareRoutes, getWildcard, matchesPath } from '../route.ts'
import { findForwardAuth } from './middlewares.ts'
import { translateTraefik } from './translate.ts'

const USER = `ann:$2y$05$${'a'.repeat(53)}`
const NAMED = new Map([
  ['office', 'allow=192.0.2.0/24'],
  ['to-https', 'http=redirect'],
  ['open', 'http=allow'],
  ['frames', 'response-header=x-frame-options:SAMEORIGIN'],
])
const RULE = 'R.a.rule=Host(`a.test`)'
/** A router with TLS and the middleware `m`. */
const WITH_M = [RULE, 'R.a.tls=true', 'R.a.middlewares=m']
/** A pair of routers: `a` for HTTPS and `p` for HTTP. */
const PAIR = [RULE, 'R.a.tls=true', 'R.p.rule=Host(`a.test`)', 'R.p.entrypoints=web']
const TO_HTTPS = 'M.s.redirectscheme.scheme=https'
const AUTH = 'M.m.forwardauth.address=http://auth'
const TCP = ['T.routers.t.rule=HostSNI(`a.test`)', 'T.routers.t.tls=true']
const PREFIXES = { R: 'http.routers', S: 'http.services', M: 'http.middlewares', T: 'tcp' }

/** Reads lines `KEY=VALUE`, in which a capital letter stands for the beginning of a key. */
function translate(lines: readonly string[]): readonly Route[] {
  const labels = lines.map((line): [string, string] => {
    const [key = '', ...value] = Object.entries(PREFIXES)
      .reduce(
        (text, [short, long]) => text.replace(new RegExp(`^${short}\\.`), `traefik.${long}.`),
        line,
      )
      .split('=')
    return [key, value.join('=')]
  })
  return translateTraefik(new Map(labels), NAMED).map((text) => parseRoute(text, NAMED))
}

function expectRoutes(lines: readonly string[], texts: readonly string[]): void {
  expect(translate(lines)).toEqual(texts.map((text) => parseRoute(text, NAMED)))
}

function redirect(regex: string, replacement: string): readonly string[] {
  return [
    'R.a.rule=Host(`a.test`, `www.a.test`)',
    'R.a.middlewares=m',
    `M.m.redirectregex.regex=${regex}`,
    `M.m.redirectregex.replacement=${replacement}`,
  ]
}

test('forwardauth becomes a login', () => {
  expectRoutes([...WITH_M, AUTH], ['a.test,login=auth:80/'])
  expectRoutes(
    [
      ...WITH_M,
      `${AUTH}:9091/api/verify?rd=https://auth.test/`,
      'M.m.forwardauth.trustForwardHeader=true',
      'M.m.forwardauth.authResponseHeaders=Remote-User, Remote-Groups',
    ],
    [
      'a.test,login=auth:9091/api/verify?rd=https://auth.test/,login-header=Remote-User,login-header=Remote-Groups',
    ],
  )
})

test.each([
  {
    name: 'Authelia',
    address: 'authelia:9091/api/authz/forward-auth',
    header: 'Remote-User',
    own: ['traefik.http.middlewares.m.forwardAuth.maxResponseBodySize', '8192'],
    target: 'a.test',
  },
  {
    name: 'authentik',
    address: 'authentik-proxy:9000/outpost.goauthentik.io/auth/traefik',
    header: 'X-authentik-username',
    own: ['traefik.port', '9000'],
    target: 'a.test:9000',
  },
] as const)(
  'the labels that $name documents become a login',
  ({ address, header, own, target }) => {
    const labels = new Map([
      ['traefik.http.middlewares.m.forwardAuth.address', `http://${address}`],
      ['traefik.http.middlewares.m.forwardAuth.trustForwardHeader', 'true'],
      ['traefik.http.middlewares.m.forwardAuth.authResponseHeaders', header],
      own,
    ])
    const login = `login=${address},login-header=${header}`

    expectRoutes([...WITH_M, ...[...labels].map((pair) => pair.join('='))], [`${target},${login}`])
    expect(findForwardAuth(labels, 'm', '')).toBe(login)
  },
)

test('traefik.port fills in a missing port, and must not contradict another', () => {
  const lines = [RULE, 'traefik.port=81']

  expectRoutes([...lines, 'S.s.loadbalancer.server.scheme=h2c'], ['a.test:81,scheme=h2c'])
  expectRoutes([...lines, 'S.s.loadbalancer.server.port=81'], ['a.test:81'])
  expect(() => translate([...lines, 'S.s.loadbalancer.server.port=82'])).toThrow('only Traefik 1')
  expect(() => translate([...TCP, 'traefik.port=81'])).toThrow('only Traefik 1')
  expect(() => translate([RULE, 'traefik.port=0'])).toThrow('"traefik.port": write a port')
})

describe('routers and services', () => {
  test.each<[string, readonly string[], ...string[]]>([
    ['a rule alone', [RULE], 'a.test'],
    [
      'keys in any case',
      ['Traefik.HTTP.Routers.A.Rule=Host(`a.test`)', 'R.a.entryPoints=web'],
      'a.test,http=only',
    ],
    [
      'harmless labels',
      [
        RULE,
        'traefik.enable=True',
        'traefik.docker.network=x',
        'traefik.swarm.network=x',
        'traefik.constraint-label=x',
        'other=x',
      ],
      'a.test',
    ],
    ['a disabled service', [RULE, 'traefik.enable=false', 'traefik.port=80']],
    ['websecure without tls', [RULE, 'R.a.entrypoints=websecure'], 'a.test'],
    ['both entry points', [RULE, 'R.a.entrypoints=web, websecure'], 'a.test,http=allow'],
    ['both entry points with tls', [RULE, 'R.a.entrypoints=http,https', 'R.a.tls='], 'a.test'],
    [
      'a resolver',
      [
        RULE,
        'R.a.entrypoints=web,https',
        'R.a.tls.certresolver=le',
        'R.a.tls.domains[0].main=a.test',
      ],
      'a.test',
    ],
    ['tls=false', [RULE, 'R.a.entrypoints=web', 'R.a.tls=false'], 'a.test,http=only'],
    [
      'paths',
      ['R.a.rule=Host(`a.test`) && (PathPrefix(`/x/`, `/y`) || Path(`/`))', 'R.a.ruleSyntax=v2'],
      'a.test/,match=exact',
      'a.test/x/,match=prefix',
      'a.test/y,match=prefix',
    ],
    ['a repeated host', ['R.a.rule=Host(`a.test`) || Host(`A.test`) && PathPrefix(`/`)'], 'a.test'],
    [
      'the only service',
      [
        RULE,
        'S.x.loadbalancer.server.port=81',
        'S.x.loadbalancer.server.scheme=h2c',
        'S.x.loadbalancer.passhostheader=true',
      ],
      'a.test:81,scheme=h2c',
    ],
    [
      'named services',
      [
        RULE,
        'R.a.service=x@swarm',
        'R.b.rule=Host(`b.test`)',
        'R.b.service=Y',
        'S.x.loadbalancer.server.port=81',
        'S.Y.loadbalancer.server.port=82',
      ],
      'a.test:81',
      'b.test:82',
    ],
    ['a secure cookie', [RULE, 'S.x.loadbalancer.sticky.cookie.secure=true'], 'a.test,sticky'],
    ['a sticky cookie', [RULE, 'S.x.loadbalancer.sticky.cookie=true'], 'a.test,sticky'],
    [
      'a named cookie',
      [
        RULE,
        'S.x.loadbalancer.sticky.cookie.name=Id',
        'S.x.loadbalancer.sticky.cookie.httpOnly=true',
      ],
      'a.test,sticky=Id',
    ],
    [
      'TCP',
      [
        ...TCP,
        'T.services.t.loadbalancer.server.port=81',
        'T.routers.t.middlewares=m',
        'T.middlewares.m.ipallowlist.sourcerange=::1',
      ],
      'a.test:81,scheme=tcp,allow=::1',
    ],
    ['TCP with passthrough', [...TCP, 'T.routers.t.tls.passthrough=true'], 'a.test,scheme=tls'],
    [
      'a pair that redirects',
      [
        ...PAIR,
        'R.p.middlewares=s',
        TO_HTTPS,
        'R.p.service=noop@internal',
        'R.a.middlewares=office',
      ],
      'a.test,use=office',
    ],
    [
      'a pair with a named redirect',
      [...PAIR, 'R.p.middlewares=to-https@file,office', 'R.a.middlewares=office,open'],
      'a.test,use=office',
    ],
    [
      'a pair that serves both',
      [...PAIR, 'R.p.middlewares=office', 'R.a.middlewares=office'],
      'a.test,use=office,http=allow',
    ],
    [
      'a pair without entry points',
      [RULE, 'R.a.tls=true', 'R.p.rule=Host(`a.test`)'],
      'a.test,http=allow',
    ],
    [
      'one router that redirects',
      [RULE, 'R.a.entrypoints=web,websecure', 'R.a.middlewares=s', TO_HTTPS],
      'a.test',
    ],
    [
      'a redirect that is wider than its partner',
      [
        'R.a.rule=Host(`a.test`) && Path(`/x`)',
        'R.a.tls=true',
        'R.p.rule=Host(`a.test`)',
        'R.p.middlewares=s',
        TO_HTTPS,
      ],
      'a.test/x,match=exact',
    ],
    [
      'priorities in the order of routes',
      [
        RULE,
        'R.a.priority=1',
        'R.b.rule=Host(`a.test`) && Path(`/x`)',
        'R.b.priority=2',
        'R.b.middlewares=office',
      ],
      'a.test/x,match=exact,use=office',
      'a.test',
    ],
    [
      'a priority without effect',
      [RULE, 'R.a.priority=99', 'R.b.rule=Host(`a.test`) && Path(`/x`)'],
      'a.test/x,match=exact',
      'a.test',
    ],
  ])('translates %s', (_, lines, ...texts) => expectRoutes(lines, texts))

  test.each<[readonly string[], string]>([
    [['traefik.enable=true'], 'define no router'],
    [[RULE, 'traefik.enable=yes'], '"traefik.enable": write true or false'],
    [['traefik.frontend.rule=Host:a.test'], '"traefik.frontend.rule": only Traefik 1'],
    [[RULE, 'traefik.web.port=80'], 'only Traefik 1'],
    [[RULE, 'traefik.udp.routers.u.service=x'], 'do not carry UDP'],
    [
      [RULE, 'traefik.http.router.a.middlewares=office'],
      'router.a.middlewares": routes have no such option',
    ],
    [[RULE, 'R.a.Middleware=office'], 'a.Middleware": routes have no such option'],
    [[RULE, 'R.A.rule=Host(`b.test`)'], 'only in case'],
    [['R.a.tls=true'], 'a.rule": write a rule'],
    [['R.a.rule=Path(`/`)'], 'a.rule": a route needs a host'],
    [[RULE, 'R.a.rulesyntax=v4'], 'write v2 or v3'],
    [[RULE, 'R.a.entrypoints=websecure,vpn'], '"vpn" may be a private port'],
    [[RULE, 'R.a.tls.options=mtls@file'], 'no TLS options'],
    [[RULE, 'R.a.tls=false', 'R.a.tls.certresolver=le'], 'other TLS labels'],
    [[RULE, 'R.a.tls.passthrough=true'], 'passthrough": routes have no such option'],
    [[RULE, 'R.a.priority=high'], 'write a whole number'],
    [[RULE, 'R.a.service=api@internal'], 'a part of Traefik'],
    [[RULE, 'R.a.service=noop@internal'], 'answers no request'],
    [[RULE, 'R.a.service=x@file', 'S.x.loadbalancer.server.port=81'], 'only to its own service'],
    [
      [RULE, 'S.x.loadbalancer.server.port=81', 'S.y.loadbalancer.server.port=82'],
      'several services',
    ],
    [
      [RULE, 'R.a.service=x', 'S.x.loadbalancer.server.port=81', 'S.y.loadbalancer.server.port=82'],
      'y.loadbalancer.server.port": no router',
    ],
    [[RULE, 'S.x.loadbalancer.server.port=0'], 'write a port'],
    [[RULE, 'S.x.loadbalancer.server.scheme=tcp'], 'write http, https or h2c'],
    [[RULE, 'S.x.loadbalancer.passhostheader=false'], 'always pass the host'],
    [[RULE, 'S.x.loadbalancer.healthcheck.path=/'], 'own health check'],
    [[RULE, 'S.x.loadbalancer.sticky.cookie.name=a b'], 'cookie.name": option sticky'],
    [[...PAIR, 'S.x.loadbalancer.sticky.cookie.secure=true'], 'serves plain HTTP too'],
    [['T.routers.t.rule=HostSNI(`*`)'], 'publish a port'],
    [['T.routers.t.rule=HostSNI(`a.test`)'], 'needs TLS'],
    [[...TCP, 'T.routers.t.entrypoints=web'], 'write websecure'],
    [[...TCP, 'T.routers.t.middlewares=frames'], 'does not read HTTP'],
    [[...TCP, RULE, 'R.a.entrypoints=web'], 'either HTTP or TCP'],
    [[...PAIR, 'R.a.middlewares=office'], 'other options over HTTP'],
    [[...PAIR, 'R.p.middlewares=office'], 'other options over HTTP'],
    [[...PAIR, 'R.p.middlewares=office,to-https'], 'without this protection'],
    ...[`basicauth.users=${USER}`, 'ratelimit.average=1', 'buffering.maxrequestbodybytes=1'].map(
      (label): [string[], string] => [
        [...PAIR, 'R.p.middlewares=m,to-https', `M.m.${label}`],
        'without this protection',
      ],
    ),
    [
      [...PAIR, 'R.p.rule=Host(`a.test`) && Path(`/x`)', 'R.p.middlewares=office,to-https'],
      'without this protection',
    ],
    [
      [
        RULE,
        'R.a.middlewares=office',
        'R.a.priority=5',
        'R.b.rule=Host(`a.test`) && Path(`/x`)',
        'R.b.priority=5',
      ],
      'set a priority above 5',
    ],
    [[RULE, 'R.a.entrypoints=web', 'R.a.middlewares=to-https'], 'no router with TLS'],
    [[RULE, 'R.b.rule=Host(`a.test`)', 'R.b.middlewares=office'], 'matches a.test too'],
    [
      [
        ...WITH_M.slice(0, 2),
        'R.a.middlewares=office',
        'R.a.priority=99',
        'R.b.rule=Host(`a.test`) && Path(`/x`)',
      ],
      'b.priority": Traefik may prefer router "a"',
    ],
    [
      [
        RULE,
        'R.b.rule=Host(`a.test`) || Host(`b.test`) && Path(`/x`)',
        'R.c.rule=Host(`b.test`, `a-long-name-makes-a-high-priority.test`)',
        'R.c.middlewares=office',
      ],
      'set a priority above',
    ],
    [
      [
        'R.a.rule=Host(`x.a.test`)',
        'R.b.rule=Host(`*.a.test`) && Path(`/admin`)',
        'R.b.middlewares=office',
      ],
      'closer match x.a.test',
    ],
  ])('refuses %j', (lines, message) => {
    expect(() => translate(lines)).toThrow(message)
  })
})

describe('middlewares', () => {
  test.each<[readonly string[], string]>([
    [['stripprefix.prefixes=/x, /y', 'stripprefix.forceSlash=false'], 'strip=/x,strip=/y'],
    [
      [`basicauth.users=${USER}`, 'basicauth.removeheader=true'],
      `user=${USER},request-header=authorization:`,
    ],
    [['compress=true'], 'compress'],
    [['ipallowlist.sourcerange=10.0.0.0/8, ::1'], 'allow=10.0.0.0/8,allow=::1'],
    [['ipWhiteList.sourceRange=10.0.0.1'], 'allow=10.0.0.1'],
    [['buffering.maxRequestBodyBytes=2048', 'buffering.memRequestBodyBytes=9'], 'max-body=2k'],
    [['ratelimit.average=100', 'ratelimit.burst=50'], 'rate=100/s'],
    [['ratelimit.average=100', 'ratelimit.burst=200'], 'rate=200/2s'],
    [['ratelimit.average=6', 'ratelimit.period=1m'], 'rate=1/10s'],
    [['ratelimit.average=6', 'ratelimit.period=60', 'ratelimit.burst=1000'], 'rate=360/h'],
    [['ratelimit.average=0'], 'http=redirect'],
    [
      ['redirectscheme.scheme=https', 'redirectscheme.port=443', 'redirectscheme.permanent=true'],
      'http=redirect',
    ],
    [
      [
        'headers.customRequestHeaders.X-A=1, "2",http=only',
        'headers.customResponseHeaders.Server=',
      ],
      '"request-header=x-a:1, ""2"",http=only",response-header=server:',
    ],
    [
      [
        'headers.stsSeconds=9',
        'headers.stsIncludeSubdomains=true',
        'headers.stsPreload=true',
        'headers.forceSTSHeader=true',
      ],
      'response-header=strict-transport-security:max-age=9; includeSubDomains; preload',
    ],
    [
      [
        'headers.frameDeny=true',
        'headers.contentTypeNosniff=false',
        'headers.referrerPolicy=origin',
      ],
      'response-header=x-frame-options:DENY,response-header=referrer-policy:origin',
    ],
    [['headers.frameDeny=true', 'headers.customFrameOptionsValue=SAMEORIGIN'], 'use=frames'],
    [['chain.middlewares=office@file,frames@docker,office'], 'use=office,use=frames'],
  ])('translates %j', (labels, options) => {
    expectRoutes([...WITH_M, ...labels.map((label) => `M.m.${label}`)], [`a.test,${options}`])
  })

  test('a name with @file is never the middleware in the labels', () => {
    const own = 'M.office.compress=true'
    expectRoutes([RULE, own, 'R.a.middlewares=office@docker'], ['a.test,compress'])
    expectRoutes([RULE, own, 'R.a.middlewares=office,office@file'], ['a.test,compress,use=office'])
  })

  test('sslredirect makes a router the redirecting half of a pair', () => {
    expectRoutes([...PAIR, 'R.p.middlewares=m', 'M.m.headers.SSLRedirect=true'], ['a.test'])
  })

  test('the first middleware decides a response header, and the last one a request header', () => {
    const labels = ['1', '2'].flatMap((name) =>
      ['request', 'response'].map((side) => `M.${name}.headers.custom${side}headers.x=${name}`),
    )
    expectRoutes(
      [RULE, 'R.a.middlewares=1,2', ...labels],
      ['a.test,request-header=x:2,response-header=x:1'],
    )
  })

  test.each([
    ['^https?://www\\.a\\.test/(.*)', 'https://a.test/$1', 'www.a.test', 'https://a.test'],
    ['^https://www.(.+)$', `https://\${1}`, 'www.a.test', 'https://a.test'],
    ['^https?:\\/\\/(?:www\\.)?(.+)', 'https://www.$1', 'a.test', 'https://www.a.test'],
    ['^https?://(www\\.)?a.test(.*)', 'https://a.test$2', 'www.a.test', 'https://a.test'],
    ['https://a.test/(.*)', 'https://b.test/old/$1', 'a.test', 'https://b.test/old'],
  ])('redirects %s to %s', (regex, replacement, from, to) => {
    const texts = (status: number): string[] =>
      ['a.test', 'www.a.test'].map((host) =>
        host === from ? `${host},redirect=${to},redirect-status=${status}` : host,
      )
    expectRoutes(redirect(regex, replacement), texts(307))
    expectRoutes([...redirect(regex, replacement), 'M.m.redirectregex.permanent=true'], texts(308))
  })

  test('a redirect of HTTP to the same host is the usual redirect', () => {
    expectRoutes(
      [...redirect('^http://(.*)', 'https://$1'), 'R.a.entrypoints=web,websecure'],
      ['a.test', 'www.a.test'],
    )
  })

  test('a redirect keeps a prefix that only a later middleware strips', () => {
    expectRoutes(
      [
        ...redirect('^https://www.(.*)', 'https://$1'),
        'R.a.middlewares=m,x',
        'M.x.stripprefix.prefixes=/x',
      ],
      ['a.test,strip=/x', 'www.a.test,redirect=https://a.test,redirect-status=307'],
    )
  })

  test.each<[readonly string[], string]>([
    [WITH_M, 'a.middlewares": middleware "m" is not defined'],
    [[RULE, 'R.a.middlewares=M', 'M.m.compress=true'], 'middleware "M" is not defined'],
    [[RULE, `M.m.basicauth.users=${USER}`], 'basicauth.users": no router of this service uses it'],
    [[...WITH_M, 'M.m.digestauth.users=a:b:c'], 'digestauth.users": routes cannot run'],
    [[...WITH_M, 'M.m.forwardauth.address=https://auth'], 'address": a login is a service of this'],
    [[...WITH_M, 'M.m.forwardauth.address=http://a.test/'], 'write http://SERVICE:PORT/PATH'],
    [[...WITH_M, 'M.m.forwardauth.trustforwardheader=true'], 'write http://SERVICE:PORT/PATH'],
    [[...WITH_M, AUTH, 'M.m.forwardauth.authresponseheadersregex=^X-'], 'no such option'],
    [[...PAIR, 'R.a.middlewares=m', AUTH], 'other options'],
    [[...WITH_M, 'M.m.constructor=x'], 'no such option'],
    [
      [...WITH_M, 'M.m.basicauth.users=ann:$apr1$salt$aaaaaaaaaaaaaaaaaaaaaa'],
      'users": option user: write NAME:HASH as "htpasswd -nB NAME"',
    ],
    [[...WITH_M, 'M.m.basicauth.users= , '], 'the list is empty'],
    [[...WITH_M, 'M.m.basicauth.usersfile=/users'], 'list the users'],
    [[...WITH_M, 'M.m.ipallowlist.sourcerange='], 'the list is empty'],
    [
      [...WITH_M, 'M.m.ipallowlist.sourcerange=::1', 'M.m.ipallowlist.ipstrategy.depth=1'],
      'trusted proxies',
    ],
    [[...WITH_M, 'M.m.compress=true', 'M.m.headers.framedeny=true'], 'use two names'],
    [[...WITH_M, 'M.m.headers.allowedhosts=a.test'], 'allowedhosts": routes have no such option'],
    [[...WITH_M, 'M.m.headers.contentsecuritypolicy=script-src $NONCE'], 'no nonce'],
    [[...WITH_M, 'M.m.headers.customrequestheaders.x=a\nb'], 'printable ASCII'],
    [[...WITH_M, 'M.m.headers.customrequestheaders.x:y=a'], 'remove the colon'],
    [[...WITH_M, 'M.m.ratelimit.period=soon'], 'write a time'],
    [[...WITH_M, 'M.m.ratelimit.average=1', 'M.m.ratelimit.period=24h'], 'ratelimit": option rate'],
    [[...WITH_M, 'M.m.redirectscheme.scheme=http'], 'only to HTTPS'],
    [
      [...WITH_M, 'M.m.redirectscheme.scheme=https', 'M.m.redirectscheme.port=8443'],
      'their own port',
    ],
    [[...WITH_M, 'M.m.chain.middlewares=m'], 'no chain that contains itself'],
    [[...WITH_M, 'M.m.chain.middlewares='], 'name the members'],
    [[...WITH_M, 'M.m.chain.middlewares=office', 'M.m.compress=true'], 'no such option'],
    [
      [RULE, 'R.a.middlewares=m,office', 'M.m.ipallowlist.sourcerange=::1'],
      'list the allowed addresses',
    ],
    [
      [RULE, 'R.a.middlewares=m,n', `M.m.basicauth.users=${USER}`, `M.n.basicauth.users=j${USER}`],
      'ask for a password',
    ],
    [
      [RULE, 'R.a.middlewares=m,n', 'M.m.ratelimit.average=1', 'M.n.ratelimit.average=2'],
      'limit the rate',
    ],
    [
      [
        RULE,
        'R.a.middlewares=1,2',
        ...[1, 2].map((at) => `M.${at}.buffering.maxrequestbodybytes=${at}`),
      ],
      'limit the body',
    ],
    [[RULE, 'R.a.middlewares=m,m', 'M.m.stripprefix.prefixes=/x'], 'strip a prefix'],
    [redirect('^https://(.*)/old', 'https://$1/new'), 'no regular expression'],
    [redirect('^https://a.test/(.+)', 'https://b.test/$1'), 'no regular expression'],
    [redirect('^https://a.test/(.*)', 'https://b.test/'), 'write a fixed URL'],
    [redirect('^https://a.test/(.*)', 'https://b.test$1'), 'write a fixed URL'],
    [redirect('^https://(www.)?a.test/(.*)', 'https://b.test/$1'), 'write a fixed URL'],
    [[...redirect('^https://www.(.*)', 'https://$1'), 'R.a.rule=Host(`*.a.test`)'], 'the wildcard'],
  ])('refuses %j', (lines, message) => {
    expect(() => translate(lines)).toThrow(message)
  })
})

describe('bounds', () => {
  const range = (length: number): number[] => Array.from({ length }, (_, at) => at)
  const hosts = (name: string): string =>
    `R.${name}.rule=Host(${range(100).map((at) => `\`${name}${at}.test\``)})`
  test.each<[string, readonly string[]]>([
    ['at most 1000 Traefik labels', range(1_001).map((at) => `R.r${at}.tls=true`)],
    ['at most 8192 characters', [RULE + ' '.repeat(8_192)]],
    ['at most 100000 characters', range(13).map((at) => `R.r${at}.rule=${' '.repeat(8_000)}`)],
    ['at most 100 routes', ['a', 'b', 'c'].map(hosts)],
    [
      'at most 32 middlewares',
      [
        RULE,
        'R.a.middlewares=c0',
        'M.c30.compress=true',
        ...range(30).map((at) => `M.c${at}.chain.middlewares=c${at + 1},c${at + 1}`),
      ],
    ],
    [
      'too many options',
      [
        hosts('a'),
        'R.a.middlewares=m',
        `M.m.ipallowlist.sourcerange=${range(100).map((at) => `10.0.0.${at}`)}`,
      ],
    ],
  ])('refuses large labels with "%s"', (message, lines) => {
    expect(() => translate(lines)).toThrow(message)
  })
})

test('every request is treated as Traefik would, or redirected to HTTPS', async () => {
  const router = fc.record({
    host: fc.constantFrom('x.a.test', 'x.a.test', '*.a.test'),
    matcher: fc.constantFrom('Path', 'PathPrefix', 'PathPrefix'),
    path: fc.constantFrom('/', '/x', '/x/y'),
    entryPoints: fc.subarray(['web', 'websecure'], { minLength: 1 }),
    middlewares: fc.subarray(['office', 'to-https']),
  })
  const routers = fc.uniqueArray(fc.tuple(fc.integer({ min: 1, max: 9 }), router), {
    minLength: 2,
    maxLength: 4,
    selector: ([priority]) => priority,
  })
  const requests = ['x.a.test', 'y.a.test'].flatMap((host) =>
    ['/', '/x', '/xy', '/x/y', '/x/y/z'].flatMap((path) =>
      ['web', 'websecure'].map((entryPoint) => ({ host, path, entryPoint })),
    ),
  )
  await fc.assert(
    fc.property(routers, (all) => {
      let routes: readonly Route[] = []
      try {
        routes = translate(
          all.flatMap(([priority, { host, matcher, path, entryPoints, middlewares }]) => [
            `R.${priority}.rule=Host(\`${host}\`) && ${matcher}(\`${path}\`)`,
            `R.${priority}.priority=${priority}`,
            `R.${priority}.entrypoints=${entryPoints}`,
            `R.${priority}.middlewares=${middlewares}`,
          ]),
        ).toSorted(compareRoutes)
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        fc.pre(false)
      }
      for (const { host, path, entryPoint } of requests) {
        const isPlain = entryPoint === 'web'
        const hosts = [host, getWildcard(host)]
        const [, winner] =
          all
            .toSorted(([left], [right]) => right - left)
            .find(
              ([, each]) =>
                hosts.includes(each.host) &&
                each.entryPoints.includes(entryPoint) &&
                (each.matcher === 'Path' ? path === each.path : path.startsWith(each.path)),
            ) ?? []
        const route = routes.find(
          (each) =>
            hosts.includes(each.host) &&
            matchesPath(each, path) &&
            (isPlain || each.plainHttp !== 'only'),
        )
        if (isPlain && route?.plainHttp === 'redirect') continue
        const isServed =
          winner !== undefined && !(isPlain && winner.middlewares.includes('to-https'))
        expect(route === undefined ? undefined : route.allowed.length > 0).toBe(
          isServed ? winner.middlewares.includes('office') : undefined,
        )
      }
    }),
    { numRuns: 200 },
  )
})
