/** Tests the report of `tsswarm doctor`. */
import { expect, test } from 'vitest'
import { ScriptedDaemon } from '../../test/cli-world.ts'
import { newPaint } from '../text/colour.ts'
import { type ExaminedNode, formatExamination } from './examination.ts'

const finding = (Check: string, Result: string, Message = '', Advice = '') => ({
  Check,
  Result,
  Message,
  Advice,
})

const format = (nodes: readonly ExaminedNode[]): string =>
  formatExamination(nodes, newPaint({ columns: undefined, env: {} }))

test('passed checks share a line, and a problem is shown with its fix', () => {
  const text = format([
    {
      id: 'n1',
      name: 'h1',
      role: 'manager',
      findings: [
        finding('clock', 'ok'),
        finding('disk', 'ok'),
        finding('network', 'problem', 'no packet gets to h2', 'open UDP port 4789'),
      ],
    },
    {
      id: 'n2',
      name: 'h2',
      role: 'worker',
      findings: [finding('tables', 'unknown', 'of an older version')],
    },
  ])

  expect(text).toBe(`h1 (manager)
  ok       clock, disk
  PROBLEM  network: no packet gets to h2
           open UDP port 4789

h2 (worker)
  unknown  tables: of an older version

2 nodes, 1 problem`)
})

test('a node that does not answer comes first, with its consequences for others', () => {
  const text = format([
    {
      id: 'n1',
      name: 'h1',
      role: 'manager',
      findings: [
        finding('disk', 'problem', 'is full', 'remove something'),
        finding('clock', 'problem', 'is late'),
        { ...finding('managers', 'problem', 'the Raft port of h3', 'open it'), CauseID: 'n3' },
        { ...finding('services', 'warning', '"web" has 1 of 2 tasks'), CauseID: 'n3' },
        { ...finding('managers', 'problem', 'the Raft port of h2', 'open it'), CauseID: 'n2' },
      ],
    },
    { id: 'n2', name: 'h2', role: 'worker', findings: [finding('disk', 'ok')] },
    {
      id: 'n3',
      name: 'h3',
      role: 'manager',
      findings: [finding('node', 'problem', 'is down', 'start it')],
    },
  ])

  expect(text).toBe(`h3 (manager)
  PROBLEM  node: is down
           start it
  follows  h1: the Raft port of h3
  follows  "web" has 1 of 2 tasks

h1 (manager)
  PROBLEM  disk: is full
           remove something
  PROBLEM  clock: is late
  PROBLEM  managers: the Raft port of h2
           open it

h2 (worker)
  ok       disk

3 nodes, 4 problems`)
})

test('the problem of a node without an ID counts', () => {
  const findings = [finding('node', 'problem', 'is locked'), finding('disk', 'ok')]

  const text = format([{ id: '', name: 'h1', role: 'worker', findings }])

  expect(text).toMatch(/ok +disk\n {2}PROBLEM {2}node: is locked.*1 node, 1 problem$/s)
})

test('a worker’s report says that it examined only itself', () => {
  const text = format([{ id: 'n2', name: 'h2', role: 'worker', findings: [] }])

  expect(text).toContain('run this command on a manager')
  expect(text).toContain('1 node, no problem')
})

test('the command combines partial reports, and exits with 1 if there is a problem', async () => {
  const lines = [
    { Nodes: [{ ID: 'a', Name: 'h1', Role: 'manager' }] },
    { ID: 'a', Findings: [finding('disk', 'ok')] },
    { ID: 'a', Findings: [finding('network', 'problem', 'blocked')] },
  ]
  const body = Buffer.from(lines.map((line) => `${JSON.stringify(line)}\n`).join(''))
  const daemon = await ScriptedDaemon.start(({ call }) => ({
    status: call.includes('/protection') ? 403 : 200,
    body: call.endsWith('examine') ? body : [],
  }))

  const plain = await daemon.run(['doctor'])
  const json = await daemon.run(['doctor', '--json'])

  const calls = [
    'POST /tsswarm/v1/examine',
    'GET /tsswarm/v1/volumes?consistency=stale',
    'GET /tsswarm/v1/protection?consistency=stale',
  ]
  expect(daemon.calls).toEqual([...calls, ...calls])
  expect(plain).toMatchObject({
    code: 1,
    err: '',
    out: expect.stringContaining('network: blocked'),
  })
  expect(JSON.parse(json.out)).toMatchObject([{ Name: 'h1', Findings: [{}, { Check: 'network' }] }])
  await daemon.close()
})

test('long lines break between words, and a command stays in one piece', () => {
  const message = 'no packet of this node gets to any other node'
  const findings = [finding('network', 'problem', message, 'open the port: ufw allow 4789/udp')]
  const paint = newPaint({ columns: undefined, env: {} })

  expect(
    formatExamination([{ id: '', name: 'h1', role: 'manager', findings }], paint, 40),
  ).toContain(`
  PROBLEM  network: no packet of this
           node gets to any other node
           open the port:
           ufw allow 4789/udp
`)
})

test('causes come first, and a consequence from the list stays under its cause with its fix', () => {
  const listed = (Key: string, Rank: number, ...texts: Parameters<typeof finding>) => ({
    ...finding(...texts),
    Key,
    Rank,
  })
  const effect = { ...finding('services', 'problem', '"web" waits', 'move it'), Follows: 'disk' }
  const nodes = [
    [
      listed('port', 11, 'ports', 'problem', 'taken'),
      listed('mtu', 7, 'network', 'problem', 'mute'),
    ],
    [finding('disk', 'ok'), listed('disk', 5, 'disk', 'problem', 'full'), effect],
  ].map((findings, at) => ({ id: `n${at}`, name: `h${at}`, role: 'worker', findings }))

  expect(format(nodes)).toBe(`h1 (worker)
  PROBLEM  disk: full
  follows  "web" waits
           move it

h0 (worker)
  PROBLEM  network: mute
  PROBLEM  ports: taken

2 nodes, 3 problems`)
})
