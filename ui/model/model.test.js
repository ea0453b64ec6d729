/** Tests the pure functions of the dashboard. `test/e2e/dashboard.test.ts` tests its screens. */
import { describe, expect, test } from 'vitest'
import { splitStyles } from './ansi.js'
import { applyLine, findNode } from './cluster-state.js'
import { describeEvent } from './events.js'
import { escapeControls, formatBytes, formatCommand, shortImageBeside } from './format.js'
import { LINES_MAX, mergeLines, newLogParser } from './log-lines.js'
import {
  findAddress,
  formatFigure,
  statusOfCertificate,
  statusOfRoute,
  sumTraffic,
} from './routes.js'
import { search } from './search.js'
import { editEnv, formatSetting, hideVariables } from './settings.js'
import { statusOfService } from './status.js'
import { listSegments, listSlots } from './timeline.js'
import { describeOperation, formatSize, statusOfVolume } from './volumes.js'

/**
 * @import { OverviewLine } from '../../rules/api/cluster.ts'
 * @import { NodeRow, ServiceRow, TaskDetails, VolumeRow } from '../../rules/api/overview.ts'
 */
/** @import { Task } from './cluster-state.js' */

/** @type {OverviewLine} */
const LINE = {
  IsComplete: false,
  Time: 0,
  Manager: 'n1',
  Nodes: {},
  Services: {},
  Tasks: {},
  Networks: {},
  Secrets: {},
  Configs: {},
  Volumes: {},
  Routes: {},
  Problems: {},
  Backups: {},
}
/** @type {NodeRow} */
const NODE = {
  Name: 'h1',
  Role: 'manager',
  Availability: 'active',
  State: 'ready',
  Raft: 'leader',
  Updated: 0,
  Message: '',
  Address: '',
  Version: '',
  Platform: '',
  Runtime: '',
  Cpus: 1,
  Memory: 1,
  Labels: {},
  IsDiskFull: false,
  Warnings: [],
}
/** @type {ServiceRow} */
const SERVICE = {
  Name: 'web',
  Labels: {},
  Image: '',
  Mode: 'replicated',
  Updated: 0,
  PreviousImage: '',
  Reach: [],
  Running: 2,
  Desired: 2,
  Completed: 0,
  Active: 2,
  Err: undefined,
  Rollout: undefined,
  Canary: undefined,
  Autoscaling: undefined,
  Ports: [],
  ClosedPorts: [],
  Networks: [],
  Secrets: [],
  Configs: [],
  Volumes: [],
}
const Err = { Text: 'exit 3', Since: 5 }
const ROLLOUT = {
  State: 'updating',
  Message: '',
  IsPlain: false,
  Started: 1,
  Completed: 0,
  UpToDate: 0,
  Revision: 2,
}
const Canary = { Percent: 10, Running: 1, Desired: 1, IsReady: true }
const ROLLED_BACK = { ...ROLLOUT, State: 'rollback-completed', Completed: 2 }

/** @param {Partial<OverviewLine>} rows */
function stateWith(rows) {
  return applyLine(undefined, { ...LINE, ...rows }, '')
}

describe('the state of the cluster', () => {
  const state = stateWith({ Nodes: { n1: NODE, n2: NODE } })

  test('stays the same object after a heartbeat', () => {
    expect(applyLine(state, LINE, '')).toBe(state)
  })

  test('loses removed rows, and all rows that a complete line lacks', () => {
    expect([...applyLine(state, { ...LINE, Nodes: { n1: null } }, '').nodes.keys()]).toEqual(['n2'])
    expect(applyLine(state, { ...LINE, IsComplete: true }, '').nodes.size).toBe(0)
  })
})

describe('a volume', () => {
  const Home = { NodeID: 'n1', Node: 'h1', NodeState: 'ready' }
  /** @type {VolumeRow} */
  const volume = {
    Name: 'db',
    Labels: {},
    Home,
    Version: { Index: 1 },
    State: 'ready',
    Users: [],
    Standbys: [],
    Copies: [],
    Settings: {},
    SettingTexts: [],
    HasSnapshots: false,
    WaitsForHome: true,
    Failures: [],
    Backups: { IsOverdue: false },
    Outcomes: [],
    Problems: [],
  }

  test('that lacks inodes shows it with its size', () => {
    const bytes = { UsedBytes: 1_024, CapacityBytes: 4_096, MeasuredAt: '' }
    const sizes = [40, 99].map((Used) =>
      formatSize({ ...volume, Usage: { ...bytes, Inodes: { Used, Capacity: 100 } }, ID: 'v' }),
    )

    expect(sizes).toEqual([expect.not.stringContaining('inodes'), `99% of inodes, ${sizes[0]}`])
  })

  test('that stops its service is unavailable', () => {
    const Problems = /** @type {const} */ ([
      { Severity: 'problem', StopsTasks: true, Message: 'lost', Advice: '' },
    ])

    expect(statusOfVolume({ ...volume, Problems, ID: 'v' }).word).toBe('unavailable')
  })

  test('shows the progress of its move', () => {
    const Operation = /** @type {const} */ ({
      Kind: 'move',
      Phase: 'finishing',
      ID: 'o',
      Cause: 'request',
      StartedAt: '',
      Rounds: 1,
      To: Home,
      Bytes: 9_000,
      StepBytes: 1_024,
      StepTotalBytes: 4_096,
    })
    const moving = { ...volume, Operation, ID: 'v' }

    expect(statusOfVolume(moving).word).toBe('moving')
    expect(describeOperation(stateWith({ Nodes: { n1: NODE } }), moving)).toBe(
      'to h1: 1 KiB of 4 KiB, the tasks are stopped',
    )
  })
})

describe('a route', () => {
  const route = {
    ID: 's shop.test',
    Name: 'shop.test',
    URL: 'https://shop.test',
    Host: 'shop.test',
    Path: '',
    ServiceID: 's',
    Service: 'web',
    HealthyTasks: 2,
    DesiredTasks: 2,
    Problem: '',
    Certificate: undefined,
  }

  test.each([
    [{}, 'running', '2 of 2'],
    [{ HealthyTasks: 1 }, 'waiting', '1 of 2'],
    [{ HealthyTasks: 0 }, 'failed', '0 of 2'],
    [{ HealthyTasks: 0, DesiredTasks: 0 }, 'stopped', '0 of 0'],
    [{ HealthyTasks: 0, Redirect: 'https://example.com' }, 'running', 'redirect'],
  ])('with %j is %s', (part, tone, word) => {
    expect(statusOfRoute({ ...route, ...part })).toEqual({ tone, word })
  })

  test.each(
    /** @type {const} */ ([
      ['valid', '', 'running', 'valid for 3 days'],
      ['valid', 'its renewal has failed', 'waiting', 'valid for 3 days'],
      ['expiring', 'no address', 'failed', 'expires in 3 days'],
      ['pending', '', 'starting', 'pending'],
      ['failed', 'no address', 'failed', 'failed'],
    ]),
  )('with a certificate that is %s and has the error "%s" is %s', (State, Problem, tone, word) => {
    const certificate = {
      State,
      Problem,
      Issuer: '',
      ExpiresAt: new Date(4 * 86_400_000).toISOString(),
    }

    expect(statusOfCertificate(certificate, 86_400_000)).toEqual({ tone, word })
  })

  test('is a link only if a browser can open it', () => {
    const urls = ['https://shop.test:8443/a', 'https://*.shop.test', 'tls://db.test:443']

    expect(urls.map((URL) => findAddress({ ...route, URL }))).toEqual([
      urls[0],
      undefined,
      undefined,
    ])
  })

  test('has the requests of both versions, each with its weight', () => {
    const stable = {
      Service: 's',
      Route: 'a',
      Version: /** @type {const} */ ('stable'),
      Requests: 9,
      Errors: 0,
      Latency: 10,
    }
    const canary = {
      ...stable,
      Version: /** @type {const} */ ('canary'),
      Requests: 1,
      Errors: 0.5,
      Latency: 110,
    }
    const idle = { ...stable, Route: 'b', Requests: 0 }

    expect([...sumTraffic([stable, canary, idle], ({ Route }) => Route)]).toEqual([
      ['a', { perSecond: 10, errorShare: 0.05, latencyMs: 20 }],
    ])
    expect([0, 0.0333, 2.46, 1234.5].map(formatFigure)).toEqual(['0', '0.033', '2.5', '1,235'])
  })

  test('can be searched for', () => {
    expect(search(stateWith({ Routes: { r: route } }), 'shop')).toMatchObject([
      { kind: 'route', path: ['routes'], find: 'shop.test' },
    ])
  })
})

/** @type {[Partial<ServiceRow>, string][]} */
const STATUSES = [
  [{ Err }, 'running'],
  [{ Running: 0, Desired: 0 }, 'stopped'],
  [{ Running: 0 }, 'starting'],
  [{ Running: 1, Err }, 'degraded'],
  [{ Running: 0, Active: 0 }, 'down'],
  [{ Running: 1, Err, Rollout: ROLLOUT }, 'updating'],
  [{ Canary, Rollout: ROLLOUT }, 'canary'],
  [{ Canary, Rollout: ROLLOUT, Running: 1, Err }, 'degraded'],
  [{ Rollout: { ...ROLLOUT, State: 'paused' } }, 'update paused'],
  [{ Rollout: ROLLED_BACK }, 'running'],
  [{ ClosedPorts: [{ Node: 'n1', Warning: 'httpd uses it' }] }, 'port not open'],
  [{ Mode: 'replicated job', Running: 0, Completed: 2, Err }, 'completed'],
  [{ Mode: 'replicated job', Running: 0, Active: 0, Err }, 'failed'],
]
test.each(STATUSES)('a service with %j is %s', (part, word) => {
  expect(statusOfService({ ...SERVICE, ...part, ID: 's' }).word).toBe(word)
})

describe('log lines', () => {
  const prefix = '2026-01-01T00:00:00.000000001Z a=b,com.docker.swarm.task.id=t1 '
  /** @type {(time: string, text?: string) => import('./log-lines.js').LogLine} */
  const line = (time, text = time) => ({ time, text, task: '', isError: false })

  test.each([true, false])('are the same wherever the stream is cut (frames: %s)', (isFramed) => {
    const bytes = ['größe\n', 'two\r\n'].flatMap((text) => {
      const data = [...new TextEncoder().encode(prefix + text)]
      return isFramed ? [2, 0, 0, 0, 0, 0, 0, data.length, ...data] : data
    })
    for (let cut = 0; cut < bytes.length; cut++) {
      const parse = newLogParser(isFramed)
      const lines = [bytes.slice(0, cut), bytes.slice(cut)].flatMap((part) =>
        parse(new Uint8Array(part)),
      )

      expect(lines).toMatchObject([
        { text: 'größe', task: 't1', isError: isFramed },
        { text: 'two' },
      ])
    }
  })

  test('are sorted by time, even if they arrive late', () => {
    const old = mergeLines([], [line('1'), line('4')])
    const merged = mergeLines(old, [line('5'), line('2'), line('', 'note')])

    expect(merged.map(({ number, plain }) => `${number} ${plain}`)).toEqual([
      '0 1',
      '1 2',
      '2 note',
      '3 4',
      '4 5',
    ])
    expect(merged[0]).toBe(old[0])
  })

  test('are limited to the newest ones', () => {
    const merged = mergeLines(mergeLines([], Array(LINES_MAX).fill(line('1'))), [line('2')])

    expect([merged.length, merged[0]?.number, merged.at(-1)?.plain]).toEqual([LINES_MAX, 1, '2'])
  })

  test('lose only their colour codes', () => {
    expect(splitStyles('a\u001b[1;31mb\u001b[38;2;31;32;33mc\u001b[m\u001b[2J')).toEqual([
      { text: 'a', colour: undefined, isBold: false },
      { text: 'b', colour: 1, isBold: true },
      { text: 'c', colour: undefined, isBold: true },
      { text: '\u001b[2J', colour: undefined, isBold: false },
    ])
  })
})

describe('the timeline of a rollout', () => {
  /** @type {(ID: string, details: Partial<TaskDetails>, part?: Partial<Task>) => Task} */
  const task = (ID, details, part) => ({
    ID,
    Service: 's',
    Node: 'n',
    Slot: 1,
    State: 'running',
    Since: 0,
    ...part,
    Details: { Image: '', Replaces: '', Created: 0, Started: 0, Running: 0, Ended: 0, ...details },
  })

  test('pairs the old and the new task of each slot', () => {
    const tasks = [
      task('ancient', { Ended: 5 }, { IsOld: true, State: 'shutdown', Slot: 2 }),
      task('old', { Created: 1 }, { IsOld: true }),
      task('retry', { Created: 13 }),
      task('crashed', { Created: 11, Ended: 12 }, { State: 'failed' }),
    ]

    expect(listSlots(tasks, 10)).toMatchObject([
      { key: '1', old: { ID: 'old' }, next: { ID: 'retry' } },
    ])
  })

  test('has the phases that a task has reached, within the rollout', () => {
    expect(
      listSegments(task('t', { Created: 5, Started: 12, Running: 15, Ended: 30 }), 10, 20),
    ).toEqual([
      { phase: 'preparing', fromMs: 10, toMs: 12 },
      { phase: 'health', fromMs: 12, toMs: 15 },
      { phase: 'running', fromMs: 15, toMs: 20 },
    ])
    expect(listSegments(task('t', { Created: 11 }), 10, 20)).toEqual([
      { phase: 'preparing', fromMs: 11, toMs: 20 },
    ])
  })
})

test('search() finds names and IDs, the exact name first', () => {
  const Services = {
    abcdef: { ...SERVICE, Name: 'my-web' },
    s2: { ...SERVICE, Name: 'web2' },
    s3: SERVICE,
  }
  const state = stateWith({ Services, Nodes: { n1: NODE } })

  expect(search(state, 'WEB').map(({ Name }) => Name)).toEqual(['web', 'web2', 'my-web'])
  expect(search(state, 'abcd')).toMatchObject([{ path: ['services', 'my-web'] }])
})

test('describeEvent() shows what has changed, and leaves out small steps of tasks', () => {
  /** @param {Record<string, string>} Attributes */
  const describe = (Attributes) =>
    describeEvent({
      EventID: '',
      Type: 'task',
      Action: 'update',
      timeNano: 0,
      Actor: { ID: '', Attributes },
    })

  expect(describe({ 'state.old': 'running', 'state.new': 'failed', error: 'exit 3' })).toEqual({
    tone: 'failed',
    word: 'failed',
    details: 'exit 3, state: running → failed',
  })
  expect(describe({ 'desiredstate.new': 'shutdown' })).toBeUndefined()
})

test('texts are formatted for people and for shells', () => {
  expect(escapeControls('a\u001b\u202e\r\n\tb')).toBe('a\\u001b\\u202e\\u000d\n\tb')
  expect(formatCommand(['rm', "it's $(x)", ''])).toBe(`tsswarm rm 'it'\\''s $(x)' ''`)
  expect([0, 1_536, 2 ** 37].map(formatBytes)).toEqual(['0 B', '1.5 KiB', '128 GiB'])
  expect(formatSetting('X', [{ Delay: 5e9, File: { Mode: 0o444 } }])).toBe(
    'Delay=5 s File.Mode=0444',
  )
})

test('editEnv() replaces, adds and removes variables', () => {
  expect(editEnv(['A=1', 'B=2', 'C'], ['A=x=y', 'D=4'], ['B'])).toEqual(['A=x=y', 'C', 'D=4'])
})

test('a node is found by its ID or its name, and a name prefers a node that is up', () => {
  const state = stateWith({ Nodes: { old: { ...NODE, State: 'down' }, n1: NODE } })

  expect(['old', 'h1', 'h2'].map((name) => findNode(state, name)?.ID)).toEqual([
    'old',
    'n1',
    undefined,
  ])
})

test('the values of variables in a Compose file are hidden, also over several lines', () => {
  const file = `services:
  environment:
    environment:
      PASSWORD: <"a: b">
      KEY: <|->
        <first: line>

        <last line>
    image: shop
    post_start:
      - environment:
          TOKEN: <c>
        user: root
`

  expect(hideVariables(file.replace(/[<>]/g, ''))).toBe(file.replace(/<.*>/g, '••••••'))
})

test.each([
  ['web:latest@sha256:0123456789abcdef', 'web:latest@sha256:fe', 'web:latest@0123456789ab'],
  ['web:2@sha256:0123456789abcdef', 'web:1@sha256:fe', 'web:2'],
  ['web:latest', 'web:latest@sha256:fe', 'web:latest'],
])('beside another image, %s shows its digest only if it must: %s', (image, other, shown) => {
  expect(shortImageBeside(image, other)).toBe(shown)
})
