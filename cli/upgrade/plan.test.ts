/** Tests the checks before an upgrade, the order of the nodes, and the health of a restarted node. */
import { describe, expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { formatProblems } from '../machine/checks.ts'
import { parseFacts } from '../machine/facts.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { listFenceWarnings, listLeaderless, type Swarm } from './fences.ts'
import { judgeHealth, listRunning, type Sight } from './health.ts'
import {
  type Examined,
  findSkipped,
  judgeAccess,
  judgeHosts,
  judgeSwarm,
  listPending,
  type Plan,
} from './plan.ts'
import { parseHostState } from './trial-script.ts'

const MANAGER_STATUSES: Readonly<Record<string, Json>> = {
  leader: { Leader: true, Reachability: 'reachable' },
  manager: { Reachability: 'reachable' },
  lost: { Reachability: 'unreachable' },
}

const SERVICES = [{ ID: 's', Spec: { Name: 'db' } }]

/** Makes a node of `NAME[:ROLE[:STATE[:VERSION]]]`. */
function nodeOf(text: string): Json {
  const [name, role = 'worker', state = 'ready', version = '1'] = text.split(':')
  return {
    ID: `id-${name}`,
    Spec: { Role: role === 'worker' ? 'worker' : 'manager' },
    Description: { Hostname: name, Engine: { EngineVersion: version } },
    Status: { State: state },
    ManagerStatus: MANAGER_STATUSES[role],
  }
}

const nodesOf = (text: string): readonly Json[] => text.split(' ').map(nodeOf)

function planOf(...skipped: string[]): Plan {
  return {
    target: {
      version: '2',
      clusterVersion: 8,
      paths: new Map([['x64', { path: 'x64.tar.gz', sha256: '' }]]),
    },
    skipped: new Set(skipped.map((name) => `id-${name}`)),
  }
}

test('workers come first and the leader last, without skipped and upgraded nodes', () => {
  const nodes = nodesOf('a:leader b:manager w10 w9 skipped done:worker:ready:2')

  expect(listPending(nodes, planOf('skipped')).map(nameOfNode)).toEqual(['w9', 'w10', 'b', 'a'])
})

test('--skip takes names and IDs, and refuses a typing error', () => {
  expect([...findSkipped(['a', 'id-b'], nodesOf('a b c'))]).toEqual(['id-a', 'id-b'])
  expect(() => findSkipped(['x'], nodesOf('a'))).toThrow('--skip x: the swarm has no such node')
})

test('a node that is down or has no address is refused, unless it is skipped', () => {
  const nodes = nodesOf('a:leader b:worker:down c')
  const machines = ['a', 'b'].map((name) => ({ name, nodeId: `id-${name}`, address: name }))

  expect(formatProblems(judgeAccess(nodes, machines, planOf()))).toMatch(
    /^b: it is down\n.*--skip b\nc: its SSH address is unknown\n.*machine add.*--skip c$/,
  )
  expect(judgeAccess(nodes, machines, planOf('b', 'c'))).toEqual([])
})

test.each([
  ['a:leader', ''],
  ['a:leader b:manager', ''],
  ['a:leader b:manager c:manager x:worker:down', ''],
  ['a:leader b:worker:disconnected', 'b: it is disconnected'],
  ['a:leader b:manager c:manager d:manager e:lost', 'e: it is an unreachable manager'],
  ['a:leader b:promoted:ready:2 c:manager d:manager e:manager', 'b: it is an unreachable manager'],
  ['a:leader b:manager x:lost', 'b: the 3 managers would lose their quorum while it restarts'],
  [
    'a:leader b:manager c:manager x:lost',
    'b: the 4 managers would lose their quorum while it restarts',
  ],
  ['a:leader b:manager c:manager d:manager x:lost', ''],
  ['a:leader:ready:2 b:manager:ready:2 x:lost w', ''],
])('with x skipped, the swarm %s has the problem "%s"', (nodes, problem) => {
  const problems = judgeSwarm(nodesOf(nodes), planOf('x'))

  expect(problems.map(({ host, cause }) => `${host}: ${cause}`).join()).toBe(problem)
})

describe('hosts', () => {
  function hostOf(node: string, clusterVersion: number, lines = ''): Examined {
    const info = JSON.stringify({ Swarm: { NodeID: `id-${node.split(':')[0]}` } })
    const output = `processor=x86_64\nkernel=6.1\nlibc=glibc 2.36\nsystemd=yes\ninfo=${info}\n${lines}`
    return {
      node: nodeOf(node),
      facts: parseFacts(output, { fromMs: 0, untilMs: 0 }),
      state: parseHostState(`source=export const CLUSTER_VERSION = ${clusterVersion}`),
    }
  }

  test.each([
    [hostOf('a', 7, 'info={}\nhostname=z'), 'leads to the host z'],
    [hostOf('a:worker:ready:2', 8, 'info={}\nhostname=z'), 'leads to the host z'],
    [hostOf('a', 6), 'a release before 1.0.0'],
    [hostOf('a', 0), 'not a release in /opt/tsswarm'],
    [hostOf('a', 7, 'processor=aarch64'), 'needs a release for arm64'],
    [hostOf('a', 7, 'kernel=5.4'), 'Linux 5.4'],
    [hostOf('a', 7, 'disk=/opt /dev/sda 9 8 1000 99% /'), 'free for /opt'],
  ])('a host is refused with its cause (%#)', (host, cause) => {
    expect(judgeHosts([host], planOf()).map((each) => each.cause)).toEqual([
      expect.stringContaining(cause),
    ])
  })

  test('a release below the floor is refused, even for workers', () => {
    const plan = { ...planOf(), target: { ...planOf().target, clusterVersion: 6 } }

    expect(formatProblems(judgeHosts([hostOf('w', 7)], plan))).toContain('older than 1.0.0')
  })

  test('a host that has the version needs no archive', () => {
    expect(judgeHosts([hostOf('a:worker:ready:2', 8, 'processor=aarch64')], planOf())).toEqual([])
  })

  test('an older release is refused once no manager holds the store at its format', () => {
    const judge = (...hosts: Examined[]): string => formatProblems(judgeHosts(hosts, planOf()))

    expect(judge(hostOf('a:leader', 9), hostOf('w', 8))).toContain('cannot read their store')
    expect(judge(hostOf('a:leader', 9), hostOf('b:manager', 8))).toBe('')
    expect(judge(hostOf('w', 9))).toBe('')
  })
})

describe('health', () => {
  const taskOf = (state: string, desired = 'running'): Json => ({
    ID: 't1',
    ServiceID: 's',
    Slot: 1,
    DesiredState: desired,
    Status: { State: state, ContainerStatus: { PID: 7 } },
  })
  const wanted = { version: '2', tasks: [taskOf('running')], services: SERVICES, wasHealthy: false }
  const see = (node: string, tasks = wanted.tasks, lines = ''): Sight => ({
    kind: 'seen',
    node: nodeOf(node),
    tasks,
    state: parseHostState(lines),
  })
  const GOOD = 'a:manager:ready:2'

  test.each<[string, Sight]>([
    ['healthy', see(GOOD)],
    ['waiting', see('a:manager:ready:1')],
    ['waiting', see('a:worker:disconnected:2')],
    ['waiting', see('a:lost:ready:2')],
    ['waiting', see(GOOD, wanted.tasks, 'closed=10.0.0.1:5353/udp')],
    ['waiting', { kind: 'silent', reason: '' }],
    ['broken', see(GOOD, [])],
    ['broken', see(GOOD, [taskOf('failed')])],
    ['broken', see('a:worker:down:1', [taskOf('running', 'shutdown')])],
    ['broken', see(GOOD, wanted.tasks, 'ended=7')],
  ])('a node is %s (%#)', (kind, sight) => {
    expect(judgeHealth(sight, wanted).kind).toBe(kind)
  })

  test('a daemon that falls silent is broken, but an election is waited for', () => {
    const later = { ...wanted, wasHealthy: true }

    expect(judgeHealth({ kind: 'silent', reason: '' }, later).kind).toBe('broken')
    expect(judgeHealth({ kind: 'unseen', reason: '' }, later).kind).toBe('waiting')
  })

  test('a task that has ended is named', () => {
    expect(judgeHealth(see(GOOD, []), wanted)).toMatchObject({
      reason: 'these tasks no longer run: db.1 (t1)',
    })
  })

  test('the tasks of jobs may end', () => {
    expect(listRunning([taskOf('running', 'complete')])).toEqual([])
  })
})

describe('a fenced task on node a', () => {
  const task = {
    ID: 't1',
    ServiceID: 's',
    NodeID: 'id-a',
    DesiredState: 'running',
    Status: { State: 'running' },
    Spec: { Disconnect: { StopAfter: 10e9 } },
  }
  const swarmOf = (nodes: string): Swarm => ({
    nodes: nodes.split(' ').map(nodeOf),
    tasks: [task],
    services: SERVICES,
  })

  test.each([
    ['a b:leader', 90_000, []],
    ['a:leader', 55_000, []],
    [
      'a:leader',
      90_000,
      ['WARNING: task db (t1) stops if the daemon of a needs over 59s to start'],
    ],
    ['a:leader b:manager c:manager', 90_000, []],
  ] as const)('gets its warnings in %s, with a timeout of %d ms', (nodes, timeoutMs, warnings) => {
    expect(listFenceWarnings(swarmOf(nodes), { ...planOf(), timeoutMs })).toEqual(warnings)
  })

  test.each([
    ['b:leader', 'a', ['id-a']],
    ['a:leader', 'b', []],
    ['b', 'a:leader', []],
    ['b:leader', 'a:manager c:manager', []],
  ])('needs a pause for the restart of %s beside %s: %j', (node, others, ids) => {
    expect(listLeaderless(nodeOf(node), swarmOf(`${node} ${others}`))).toEqual(ids)
  })
})
