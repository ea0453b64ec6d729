/**
 * Tests the router's decisions. `test/e2e/router.test.ts` tests what the real HAProxy makes of the
 * configuration.
 */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { Route } from '../../proto/gen/routes.ts'
import { compareRoutes, getRouteKey, matchesPath } from '../../rules/routes/route.ts'
import { endpoint, type RouteWorld, route, routeTable } from '../../test/route-world.ts'
import { findProcesses, findProgramFault, parseRefusal, parseRefusedBackends } from './answers.ts'
import { planCertificates } from './certificates.ts'
import { formatFiles, newConfig } from './config.ts'
import { formatMaps, MAPS } from './maps.ts'
import { CONFIG_FILE } from './process.ts'
import { planRoutes } from './route-plan.ts'
import {
  listCertificateCommands,
  listTaskCommands,
  narrowWorker,
  needsReload,
  slowsHttp2,
  type WorkerState,
} from './runtime-commands.ts'
import { planServers, type ServerPlan } from './servers.ts'
import { groupTasks } from './service-tasks.ts'
import { findPlainPart } from './spares.ts'
import { quote } from './syntax.ts'
import { type Counters, compareCounters, findCounters } from './usage.ts'

const SERVICES = { web: ['a.test'] }

function plan(world: RouteWorld, tasks: readonly Endpoint[]): ServerPlan {
  const table = routeTable(world)
  return planServers(planRoutes(table), table, groupTasks(tasks))
}

/** Returns the state of a worker that has started with this plan. */
function workerOf({ backends, values }: ServerPlan): WorkerState {
  const states = [...backends].map(([name, { servers }]) => {
    const entries = servers.map(
      ({ taskId, weight }) => [taskId, { weight, isReady: true }] as const,
    )
    return [name, new Map(entries)] as const
  })
  return { version: 'v', isBeforeVersion3: true, backends: new Map(states), values }
}

describe('routes', () => {
  test.each([
    [['new.test'], ['new.test']],
    [['new.test', 'new.test/admin,allow=10.0.0.1'], []],
    [['old.test/new'], []],
    [['gone.test/new'], []],
    [['*.wild.test'], []],
  ])('of %j, %j need not wait for the reload that others need', (added, keys) => {
    const served = planRoutes(routeTable({ services: { app: ['old.test', 'gone.test'] } }))
    const wanted = planRoutes(routeTable({ services: { app: ['old.test,compress'], web: added } }))

    const routes = findPlainPart(served, wanted)?.routes ?? []

    expect(routes.filter(({ serviceId }) => serviceId === 'web').map(({ key }) => key)).toEqual(
      keys,
    )
  })

  test('the longest entry of the map is the first route that matches', async () => {
    const paths = fc.stringMatching(/^(\/[ab]{1,2}){0,2}\/?$/)
    const routes = fc.uniqueArray(
      fc
        .tuple(paths, fc.constantFrom('segments', 'prefix', 'exact'))
        .map(([path, match]) => route(`a.test${path},match=${match}`)),
      { selector: getRouteKey },
    )
    await fc.assert(
      fc.property(routes, paths, (web, path) => {
        const planned = planRoutes(routeTable({ services: { web } }))
        const [longest] = (formatMaps(planned).get(MAPS.routes) ?? '')
          .split('\n')
          .map((line) => line.split(' '))
          .filter(([key = '']) => key !== '' && `a.test${path || '/'}?`.startsWith(key))
          .sort(([a = ''], [b = '']) => b.length - a.length)
        const wanted = web.toSorted(compareRoutes).find((each) => matchesPath(each, path || '/'))
        expect(planned.routes.find(({ name }) => name === longest?.[1])?.route).toBe(wanted)
      }),
      { numRuns: 500 },
    )
  })

  test.each<[string, Partial<Route>]>([
    ['prefix to strip', { stripPrefixes: ['/a) if TRUE'] }],
    ['redirect', { redirect: { url: '/\r\nx: 1', keepsPath: false, status: 308 } }],
    ['redirect', { redirect: { url: '/', keepsPath: false, status: 200 } }],
    ['cookie', { stickyCookie: 'a b' }],
    ['header', { responseHeaders: new Map([['a b', 'c']]) }],
    ['user', { users: new Map([['ann', '']]) }],
    ['address list', { denied: ['-f /etc/passwd'] }],
    ['rate', { rate: 1, ratePeriodMs: 0 }],
  ])('a route with a bad %s keeps its place, and reaches no task', (what, part) => {
    const world = { services: { web: [route('a.test', part)] } }

    expect(planRoutes(routeTable(world)).faults).toMatchObject([
      { error: expect.stringContaining(`its ${what} `) },
    ])
    expect([...plan(world, [endpoint('web-1')]).backends.values()]).toMatchObject([{ servers: [] }])
  })

  test('of two services with the same route, every router chooses the same', () => {
    const { routes, faults } = planRoutes(
      routeTable({ services: { b: ['a.test'], a: ['a.test'] } }),
    )

    expect(routes.map(({ serviceId }) => serviceId)).toEqual(['a'])
    expect(faults).toHaveLength(1)
  })

  test('a quoted text has no character with a meaning, and reads back as it was', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'binary' }), (text) => {
        expect(quote(text)).toMatch(/^"(?:[\w./:=@+-]|\\x[\da-f]{2})*"$/)
        expect(decodeURIComponent(quote(text).slice(1, -1).replaceAll('\\x', '%'))).toBe(text)
      }),
    )
  })

  test.each<[string, boolean, RouteWorld]>([
    ['a canary’s share', false, { services: SERVICES, canaryPercent: 5 }],
    ['an update’s state', false, { services: SERVICES, isUpdating: true }],
    ['the account', false, { services: SERVICES, settings: { thumbprint: 'a' } }],
    ['an option', true, { services: { web: ['a.test,compress'] } }],
    ['a host', true, { services: { web: ['b.test'] } }],
    ['the access log', true, { services: SERVICES, settings: { accessLog: true } }],
  ])('whether a change of %s needs a reload is %s', (_, isNeeded, world) => {
    const versionOf = (each: RouteWorld): string =>
      newConfig(planRoutes(routeTable(each)), 'id').version
    const worker = workerOf(plan({ services: SERVICES }, []))

    expect(
      needsReload({ ...worker, version: versionOf({ services: SERVICES }) }, versionOf(world)),
    ).toBe(isNeeded)
  })
})

describe('tasks', () => {
  /** Returns the percentage of the weights that the canary has. */
  function shareOf(stable: number, canaries: number, canaryPercent: number): number {
    const tasks = Array.from({ length: stable + canaries }, (_, at) =>
      endpoint(`web-${at < stable ? 'old' : 'new'}${at}`, { canary: at >= stable }),
    )
    const [backend] = plan({ services: SERVICES, canaryPercent }, tasks).backends.values()
    const sum = (part: string): number =>
      (backend?.servers ?? [])
        .filter(({ taskId }) => taskId.includes(part))
        .reduce((total, { weight }) => total + weight, 0)
    expect(backend?.servers.filter(({ weight }) => weight > 256)).toEqual([])
    return (100 * sum('new')) / sum('web')
  }

  test('a canary gets exactly its share, whatever the numbers of tasks', async () => {
    const count = fc.integer({ min: 1, max: 300 })
    await fc.assert(
      fc.property(count, count, fc.integer({ min: 0, max: 100 }), (stable, canaries, percent) => {
        expect(shareOf(stable, canaries, percent)).toBe(percent)
      }),
    )
  })

  test('the only side with tasks gets all requests, but a hidden canary gets none', () => {
    expect([shareOf(2, 0, 100), shareOf(0, 2, 10), shareOf(0, 2, 0)]).toEqual([0, 100, Number.NaN])
  })

  test('a task without a known port, or that does not serve, gets nothing', () => {
    const tasks = [endpoint('web-1', { exposedPort: 0 }), endpoint('web-2', { serving: false })]
    const { backends } = plan({ services: { web: ['a.test', 'b.test:81'] } }, tasks)

    expect([...backends.values()].map(({ servers }) => servers)).toMatchObject([
      [],
      [{ taskId: 'web-1', address: '127.0.0.1:81' }],
    ])
  })

  test('a new task is ready before the old one leaves', () => {
    const worker = workerOf(plan({ services: SERVICES }, [endpoint('web-1')]))

    expect(listTaskCommands(worker, plan({ services: SERVICES }, [endpoint('web-1')]))).toEqual([])
    expect(listTaskCommands(worker, plan({ services: SERVICES }, [endpoint('web-2')]))).toEqual([
      expect.stringMatching(/^add server web_\w+\/web-2 127.0.0.1:80 /),
      expect.stringMatching(/web-2 state ready$/),
      expect.stringMatching(/web-1 state maint$/),
    ])
  })

  test('a changed task has only its own backend planned and compared again', () => {
    const table = routeTable({ services: { web: ['a.test'], app: ['b.test'] } })
    const [routes, app] = [planRoutes(table), endpoint('app-1')]
    const tasks = groupTasks([endpoint('web-1'), app])
    const before = planServers(routes, table, tasks)

    const after = planServers(routes, table, groupTasks([app, endpoint('web-2')], tasks))

    const { backends } = narrowWorker(workerOf(before), after, before)
    expect([...backends.keys()]).toEqual([expect.stringMatching(/^web_/)])
  })

  test('tasks that are grouped change by change end up as if grouped at once', async () => {
    const pool = ['a-1', 'a-2', 'a-3', 'b-1', 'b-2'].flatMap((id) =>
      [{}, { serving: false }, { canary: true }].map((part) => endpoint(id, part)),
    )
    const lists = fc.uniqueArray(fc.constantFrom(...pool), { selector: ({ id }) => id })
    await fc.assert(
      fc.property(fc.array(lists), (steps) => {
        let last = groupTasks([])
        for (const step of steps) {
          last = groupTasks(step, last)
          expect(last.byService).toEqual(groupTasks(step).byService)
        }
      }),
    )
  })

  test('a route that waits for its reload keeps only the tasks that still serve', () => {
    const worker = workerOf(plan({ services: SERVICES }, [endpoint('web-1'), endpoint('web-2')]))
    const changed = plan({ services: { web: ['a.test:81'] } }, [endpoint('web-2')])

    expect(listTaskCommands(worker, changed)).toEqual([expect.stringMatching(/web-1 state maint$/)])
  })

  test.each([
    ['grpc', true, true],
    ['https', true, true],
    ['grpc', false, false],
    ['http', true, false],
  ])(
    'with scheme=%s and HAProxy 2 (%s), a new task needs a reload: %s',
    (scheme, isOld, wanted) => {
      const world = { services: { web: [`a.test,scheme=${scheme}`] } }
      const worker = { ...workerOf(plan(world, [])), isBeforeVersion3: isOld }
      const commands = listTaskCommands(worker, plan(world, [endpoint('web-1')]))

      expect(slowsHttp2(worker, commands)).toBe(wanted)
    },
  )

  test('a reload clears the servers of many removed tasks', () => {
    const withRetired = (length: number): WorkerState => {
      const state = { weight: 1, isReady: false }
      const servers = new Map(Array.from({ length }, (_, at) => [`t${at}`, state]))
      return { ...workerOf(plan({ services: {} }, [])), backends: new Map([['web_1', servers]]) }
    }

    expect([1_000, 1_001].map((count) => needsReload(withRetired(count), 'v'))).toEqual([
      false,
      true,
    ])
  })
})

describe('certificates', () => {
  const block = (kind: string): string => `-----BEGIN ${kind}-----\nQUJD\n-----END ${kind}-----\n`
  const certificate = {
    id: 'a',
    hosts: ['a.test'],
    chainPem: block('CERTIFICATE'),
    keyPem: '',
    renewMs: 0,
  }

  test('only PEM blocks and plain hosts reach HAProxy', () => {
    const keyPem = `\n\nshutdown frontend web\n${block('PRIVATE KEY').replace('\n', '\n\n')}`

    expect(planCertificates([{ ...certificate, keyPem, hosts: ['a.test', 'b c'] }])).toMatchObject([
      { hosts: ['a.test'], pem: block('CERTIFICATE') + block('PRIVATE KEY') },
    ])
  })

  test('a renewal adds before it removes, and many changes are left to a reload', () => {
    const files = planCertificates([certificate])
    const verbs = listCertificateCommands(new Set(['old.pem']), files)?.map((each) =>
      each.slice(0, 3),
    )
    const many = new Set(Array.from({ length: 21 }, (_, at) => `${at}.pem`))

    expect(verbs).toEqual(['new', 'set', 'com', 'add', 'del', 'del'])
    expect(listCertificateCommands(many, [])).toBeUndefined()
  })
})

describe('answers', () => {
  test.each([
    ['HAProxy version 2.6.12 +LUA +OPENSSL +PCRE2', undefined],
    ['HAProxy version 3.0.11 +LUA +OPENSSL +PCRE2', undefined],
    ['HA-Proxy version 2.2.9 +LUA +OPENSSL +PCRE2', expect.stringContaining('2.2 is too old')],
    ['', expect.stringContaining('prints no version')],
    ['HAProxy version 2.8.5 -LUA +OPENSSL +PCRE2', expect.stringContaining('lacks LUA')],
  ])('%s is judged', (output, fault) => {
    expect(findProgramFault(output)).toEqual(fault)
  })

  test('old workers are listed from the newest to the oldest', () => {
    const answer =
      '1 master 5 [failed: 0]\n# workers\n9 worker 0\n# old workers\n7 worker 4\n8 worker 1\n'

    expect(findProcesses(answer)).toEqual({ reloads: 5, current: 9, old: [8, 7] })
    expect(findProcesses('')).toBeUndefined()
  })

  test('a refusal names its backend and its reason', () => {
    const config = 'backend a_1 from http\n  good\nbackend b_2 from http\n  bad\n'
    const output = `[WARNING]  (1) : config : parsing [haproxy.cfg:2] : odd.
[ALERT]    (1) : config : parsing [haproxy.cfg:4] : unknown keyword.`

    expect([...parseRefusedBackends(output, config).keys()]).toEqual(['b_2'])
    expect(parseRefusal(output)).toBe('unknown keyword')
  })

  test('a refusal without a line names its backend too', () => {
    const output = `[ALERT]    (1) : config : Proxy 'a_1': unable to find required table.
[ALERT]    (1) : config : Fatal errors found in configuration.`

    expect([...parseRefusedBackends(output, '').keys()]).toEqual(['a_1'])
  })
})

describe('usage', () => {
  const [planned] = planRoutes(routeTable({ services: SERVICES })).routes
  const routes = new Map(planned && [['b', planned]])
  const read = (...rows: readonly string[]): Counters => {
    const head = '# pxname,svname,mode,stot,hrsp_2xx,hrsp_5xx,econ,eresp,wretr,wredis'
    const names = 'hrsp_1xx,hrsp_3xx,hrsp_4xx,srv_abrt,rtime,'
    const lines = rows.map((row) => `b,${row},0,0,0,0,7,`)
    return findCounters([`${head},${names}`, ...lines].join('\n')) ?? new Map()
  }

  test('a long response is counted once, although its backend counts it later', () => {
    const begun = read('t,http,1,1,0,0,0,0,0', 'BACKEND,http,1,0,0,0,0,0,0')
    const first = compareCounters(new Map(), begun, routes)
    const ended = read('t,http,1,1,0,0,0,0,0', 'BACKEND,http,2,1,1,0,0,0,0')

    expect(first.counts).toMatchObject([{ taskId: 't', requests: 1, errors: 0, latencyMs: 7 }])
    expect(compareCounters(first.next, ended, routes).counts).toMatchObject([
      { taskId: '', requests: 1, errors: 1 },
    ])
  })

  test('a broken connection is an error only if it has cost a request', () => {
    const retried = read(
      's,http,3,0,0,0,3,3,3',
      't,http,3,3,0,0,0,0,0',
      'BACKEND,http,3,3,0,0,3,3,3',
    )
    const first = compareCounters(new Map(), retried, routes)
    const lost = read('s,http,3,0,0,0,3,3,3', 't,http,4,3,0,0,2,0,0', 'BACKEND,http,4,3,1,0,5,3,3')

    expect(first.counts).toMatchObject([{ taskId: 't', requests: 3, errors: 0 }])
    expect(compareCounters(first.next, lost, routes).counts).toMatchObject([
      { taskId: 't', requests: 1, errors: 1 },
    ])
  })

  test('a TCP connection that was retried counts only for the task that took it', () => {
    const rows = ['s,tcp,1,,,0,0,0,1', 't,tcp,1,,,0,0,0,0', 'BACKEND,tcp,1,,,0,0,0,1']

    expect(compareCounters(new Map(), read(...rows), routes).counts).toMatchObject([
      { taskId: 't', requests: 1, errors: 0 },
    ])
  })
})

test("a login changes no section that another route's requests pass", () => {
  const listSections = (text: string): readonly string[] => {
    const world = { services: { ...SERVICES, wiki: [text] } }
    const files = formatFiles(newConfig(planRoutes(routeTable(world)), 'id'), plan(world, []))
    return (files.get(CONFIG_FILE) ?? []).join('').split(/^(?=\w)/m)
  }

  const plain = listSections('b.test')
  const changed = listSections('b.test,login=auth:80').filter((each) => !plain.includes(each))

  expect(changed.map((each) => /^[a-z ]+/.exec(each)?.[0])).toEqual([
    'global',
    'frontend login from http',
    'backend wiki',
    'backend auth',
  ])
})

test('a route with a login is served if a manager of the previous version has marked it', () => {
  const marked = route('a.test,login=auth:80', { denied: ['older routers'] })

  expect(planRoutes(routeTable({ services: { web: [marked] } })).faults).toEqual([])
})
