/** Tests the problems of routers, routes, certificates and canaries. */
import { describe, expect, test } from 'vitest'
import { DAY_MS } from '../../lib/clock.ts'
import { type Canary, emptyCanary, emptyCanarySettings } from '../../proto/gen/objects.ts'
import {
  emptyAcmeAccount,
  emptyAcmeSpec,
  emptyRoute,
  emptyRouting,
  emptyRoutingSpec,
  type HostCertificate,
} from '../../proto/gen/routes.ts'
import { findPortProblem } from '../../rules/routes/exposed-port.ts'
import { node, storeWith, type World } from '../../test/build.ts'
import { summarize } from '../../test/problems.ts'
import {
  failedCertificate,
  INGRESS,
  issuedCertificate,
  routedService,
  routerNode,
  runningTask,
} from '../../test/routed-objects.ts'
import { newFacts } from './facts.ts'
import type { Problem } from './problem.ts'
import { arrangeProblems } from './problem-list.ts'
import { findServiceProblems } from './services.ts'

const NOW_MS = 1_000 * DAY_MS
const HOST = 'shop.example.com'
const WEB = routedService('web', `${HOST}:80`)
const BASE = { nodes: [routerNode('n1')], networks: [INGRESS] }
const RETRY = 'the leader tries again by itself; to try now: tsswarm cert retry'
const HOSTS = Array.from({ length: 1_000 }, (_, at) => `s${1_000 + at}.example.com`)
const MANY = HOSTS.map((host, at) => routedService(`s${at}`, `${host}:80`))
const NAMES = 's1000.example.com, s1001.example.com, s1002.example.com and 997 more'

/** Returns the problems of services and routes. Each service has one task. */
function examine(world: World): readonly Problem[] {
  const services = world.services ?? [WEB]
  const tasks = services.map((each) => runningTask(each))
  const view = storeWith({ ...BASE, services, tasks, ...world }).view()
  return arrangeProblems(findServiceProblems(newFacts(view, NOW_MS)), NOW_MS)
}

function judge(world: World): readonly string[] {
  return examine(world).map((each) => `${summarize(each)} | ${each.fix}`)
}

test('a swarm without routes, or with a good one, has no problem', () => {
  expect([...examine({ services: [] }), ...examine({})]).toEqual([])
})

test('passwords that slow down each reload are a warning that names their service', () => {
  const users = Array.from({ length: 80 }, (_, at) => `user=u${at}:$2y$10$${'a'.repeat(53)}`)
  const services = [WEB, routedService('blog', `blog.test:80,http=only,${users}`)]

  expect(judge({ services })).toEqual([
    expect.stringMatching(/5 s longer.* service blog .*htpasswd/),
  ])
})

test("the API's host needs a certificate", () => {
  const routings = [{ ...emptyRouting, id: 'r', spec: { ...emptyRoutingSpec, apiHost: HOST } }]
  const on = (certificates: readonly HostCertificate[]): string => {
    const nodes = [node({ id: 'n1', description: { router: { error: '' } } })]
    return judge({ services: [], routings, nodes, certificates }).join()
  }

  expect(on([])).toBe('')
  expect(on([failedCertificate(HOST, 'no address')])).toContain(`no certificate for ${HOST}`)
})

test('very many routers are a warning, unless the settings ask for them', () => {
  const judgeWith = (count: number, nodeLabel: string): string =>
    judge({
      nodes: Array.from({ length: count }, (_, at) => routerNode(`n${at}`)),
      routings: [{ ...emptyRouting, id: 'r', spec: { ...emptyRoutingSpec, nodeLabel } }],
    }).join()

  expect(judgeWith(101, '')).toMatch(/^warning 101 nodes answer for routes.*--node-label/)
  expect([judgeWith(100, ''), judgeWith(101, '*')]).toEqual(['', ''])
})

describe('a certificate', () => {
  const failed = failedCertificate(HOST, 'no address')
  const lasting = (days: number) => issuedCertificate(HOST, NOW_MS + days * DAY_MS)

  test.each([
    ['is valid', lasting(60), []],
    [
      'was not issued',
      failed,
      [`problem no certificate for ${HOST}: no address | ${RETRY} ${HOST}`],
    ],
    [
      'was not renewed',
      { ...lasting(25), failure: failed.failure },
      [`warning the renewal for ${HOST} has failed: no address | ${RETRY} ${HOST}`],
    ],
    [
      'expires soon',
      { ...lasting(10), failure: failed.failure },
      [
        expect.stringMatching(
          /^problem the certificate for \S+ expires in 10 days: no address .* cert retry shop/,
        ),
      ],
    ],
    [
      'of a user has expired',
      { ...lasting(-1), source: 'user' as const },
      [expect.stringMatching(/^problem .* has expired: add a new one .* \| $/)],
    ],
    ['belongs to no route', failedCertificate('old.example.com', 'no address'), []],
  ])('that %s', (_, certificate, findings) => {
    expect(judge({ certificates: [certificate] })).toEqual(findings)
  })

  test('for a wildcard is quoted in the command', () => {
    const services = [routedService('web', '*.example.com:80')]
    const certificates = [failedCertificate('*.example.com', 'no hook')]

    expect(examine({ services, certificates })[0]?.fix).toBe(`${RETRY} '*.example.com'`)
  })

  test('of each of 1,000 routes is reported by its cause', () => {
    const certificates = HOSTS.map((host, at) =>
      failedCertificate(
        host,
        `no answer from http://${host}/${btoa(`${at}`.repeat(20)).slice(0, 24)}`,
      ),
    )

    expect(
      judge({ services: [...MANY, WEB], certificates: [...certificates, failed] }).toSorted(),
    ).toEqual([
      expect.stringContaining(`no certificate for ${NAMES}: no answer from http://s1000.`),
      `problem no certificate for ${HOST}: no address | ${RETRY} ${HOST}`,
    ])
  })

  test('that waits for the account has the cause of the account', () => {
    const directory = 'https://ca.example.com/directory'
    const routing = {
      ...emptyRouting,
      id: 'routing',
      spec: { ...emptyRoutingSpec, acme: { ...emptyAcmeSpec, directory } },
      account: { ...emptyAcmeAccount, directory, failure: failedCertificate('', 'no EAB').failure },
    }

    expect(
      judge({ routings: [routing], certificates: [{ ...failed, failure: undefined }] }),
    ).toEqual([`problem no certificate for ${HOST}: no EAB | ${RETRY} ${HOST}`])
  })
})

describe('routers', () => {
  const broken = ['n1', 'n2', 'n3', 'n4'].map((id) => routerNode(id, 'install HAProxy'))
  const routings = [
    { ...emptyRouting, id: 'routing', spec: { ...emptyRoutingSpec, nodeLabel: 'edge' } },
  ]

  test('with the same error are one finding, which is a warning while another one works', () => {
    const message = 'nodes n1, n2, n3 and 1 more do not route as configured: install HAProxy | '

    expect(judge({ nodes: broken })).toEqual([`problem ${message}`])
    expect(judge({ nodes: [...broken, routerNode('n5')] })).toEqual([`warning ${message}`])
  })

  test('that fail explain the orders that fail at their address', () => {
    const at = (address: string): readonly HostCertificate[] => [
      failedCertificate(HOST, `${HOST} points to ${address}, where another server answers`),
    ]

    expect(judge({ nodes: broken, certificates: at('192.0.2.1') })).toHaveLength(1)
    expect(judge({ nodes: broken, certificates: at('192.0.2.9') })).toHaveLength(2)
    expect(judge({ certificates: at('192.0.2.1') })).toHaveLength(1)
  })

  test('do not hide the failure of an order while another one works', () => {
    const certificates = [failedCertificate(HOST, `${HOST} points to 192.0.2.1, where no router`)]

    expect(judge({ nodes: [...broken, routerNode('n5')], certificates })).toEqual([
      expect.stringMatching(/^problem no certificate/),
      expect.stringMatching(/^warning nodes/),
    ])
  })

  test('are not blamed for a contact that the authority refuses', () => {
    const acme = { ...emptyAcmeSpec, directory: 'https://ca.test', email: 'new@example.com' }
    const { failure } = failedCertificate('', 'bad contact')
    const account = { ...emptyAcmeAccount, directory: acme.directory, url: 'u', failure }
    const routing = { ...emptyRouting, id: 'routing', spec: { ...emptyRoutingSpec, acme }, account }
    const certificates = [failedCertificate(HOST, `${HOST} points to 192.0.2.1, where no router`)]

    const findings = examine({ routings: [routing], certificates })

    expect(findings.map(({ severity, follows }) => [severity, follows])).toEqual([
      ['problem', undefined],
      ['warning', undefined],
    ])
  })

  test('that are all down need no label if every node routes', () => {
    expect(judge({ nodes: [node({ id: 'n2', status: { state: 'down' } })] })).toEqual([
      'problem no node answers for routes: all routers are down, so start one | ',
    ])
  })

  test('are missing if no node has the label, or because that node is down', () => {
    const spec = { annotations: { labels: new Map([['edge', '']]) } }
    const down = node({ id: 'n2', spec, status: { state: 'down' } })

    expect(judge({ routings })).toEqual([
      expect.stringMatching(/^problem no node .*-add edge NODE/),
    ])
    expect(examine({ routings, nodes: [routerNode('n1'), down] })).toMatchObject([
      { follows: ['node n2'] },
    ])
  })
})

describe('a route without a healthy task', () => {
  test('is part of the finding about its service', () => {
    const tasks = [runningTask(WEB, { status: { state: 'failed', error: 'exit 3' } })]

    expect(judge({ tasks })).toEqual([
      `problem "web" has 0 of 1 tasks running, so route ${HOST} has no healthy task: exit 3 | see tsswarm service ps --no-trunc web`,
    ])
  })

  test('is one warning for all services that are scaled to 0, and none for a redirect', () => {
    const spec = { mode: { kind: 'replicated', replicated: { replicas: 0 } } } as const
    const services = [
      ...HOSTS.map((host, at) => routedService(`s${at}`, `${host}:80`, { spec })),
      routedService('old', 'old.example.com,redirect=https://example.com', { spec }),
    ]

    expect(judge({ services, tasks: [] })).toEqual([
      `warning routes ${NAMES} have no healthy task: "s0", "s1", "s2" and 997 more are scaled to 0 | start a task: tsswarm service scale s0=1`,
    ])
  })

  test('names the ports among which it cannot choose', () => {
    const web = routedService('web', `${HOST}/api`)
    const status = { state: 'running', container: { exposedPorts: [80, 81] } } as const

    expect(judge({ services: [web], tasks: [runningTask(web, { status })] })).toEqual([
      expect.stringMatching(
        /^problem .* ports 80, 81.* --route-add shop.example.com\/api:PORT web$/,
      ),
    ])
  })

  test('has the same advice if its node has rejected the task for that reason', () => {
    const web = routedService('web', HOST)
    const error = findPortProblem({ ...emptyRoute, host: HOST }, []) ?? ''
    const tasks = [runningTask(web, { status: { state: 'rejected', error } })]

    expect(judge({ services: [web], tasks })).toEqual([
      expect.stringMatching(/^problem "web" has 0 of 1 .* --route-add shop.example.com:PORT web$/),
    ])
  })

  test('is a warning while the tasks are not on the ingress network', () => {
    const tasks = [runningTask(WEB, { serviceAnnotations: { name: 'web' }, networks: [] })]

    expect(judge({ tasks })).toEqual([expect.stringMatching(/^warning .* routers can reach/)])
  })
})

test('a label that cannot be read is a problem of its service', () => {
  expect(judge({ services: [routedService('web', 'not a host')] })).toEqual([
    expect.stringMatching(/^problem service web is not routed: .* --label-add KEY=VALUE web$/),
  ])
})

describe('a canary', () => {
  const withCanary = (part: Partial<Canary>): World => ({
    services: [
      routedService('web', `${HOST}:80`, {
        canary: { ...emptyCanary, servingPercent: 10, ...part },
      }),
    ],
  })
  const automatic = { isReady: true, settings: { ...emptyCanarySettings, isAutomatic: true } }

  test('is reported only while it waits', () => {
    expect(judge(withCanary({ isReady: true }))).toEqual([
      'warning "web": its canary gets 10% of the requests and waits for promotion | release it: tsswarm service promote web; or end it: tsswarm service rollback web',
    ])
    expect(judge(withCanary({ ...automatic, awaited: 'requests' }))).toHaveLength(1)
    expect(judge(withCanary(automatic))).toEqual([])
    expect(judge(withCanary({ isReady: false }))).toEqual([])
  })

  test('does not hide that a stable task is missing', () => {
    const tasks = [runningTask(WEB, { canary: true })]

    expect(judge({ ...withCanary(automatic), tasks })).toEqual([
      expect.stringMatching(/^warning "web" has 0 of 1 tasks running/),
    ])
  })
})
