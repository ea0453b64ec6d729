/**
 * Tests tables on a terminal: truncated cells and dropped columns at narrow widths, colours, and
 * escaped control characters.
 */
import { stripVTControlCharacters } from 'node:util'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { type Asked, type CliOptions, ScriptedDaemon, type Told } from '../../test/cli-world.ts'
import { fitRows } from './fit.ts'

const SERVICE_ID = 's1w7d1n0jq1kz2kz5m3n4b5v6'
const IMAGE = 'registry.example.com/team/shop-frontend:1.27.3@sha256:aa'
const task = (Slot: number, State: string, more: Json = {}): Json => ({
  ID: `t${Slot}3hm2vxm0q4nqkw5z9pyrl8e`,
  ServiceID: SERVICE_ID,
  NodeID: 'n1',
  Slot,
  DesiredState: 'running',
  Spec: { ContainerSpec: { Image: IMAGE } },
  Status: { State, Timestamp: '2026-01-01T00:00:00Z', ...(typeof more === 'object' ? more : {}) },
})
const ERR = 'task: non-zero exit (137): out of memory'
const TASKS = [task(1, 'running'), task(2, 'failed', { Err: ERR }), task(3, 'pending')]
const SERVICE = {
  ID: SERVICE_ID,
  Version: { Index: 1 },
  Spec: {
    Name: 'shop_frontend-with-a-long-name',
    Mode: { Replicated: { Replicas: 3 } },
    TaskTemplate: { ContainerSpec: { Image: IMAGE } },
  },
  ServiceStatus: { RunningTasks: 1, DesiredTasks: 3 },
  Endpoint: { Ports: [{ Protocol: 'tcp', PublishedPort: 8080, TargetPort: 80 }] },
}
const NODE = {
  ID: 'n1',
  Spec: { Availability: 'drain' },
  Status: { State: 'down' },
  ManagerStatus: { Reachability: 'unreachable' },
  Description: { Hostname: 'ip-10-0-0-1.eu-central-1.example', Engine: { EngineVersion: '0.1.0' } },
}
const SECRET = { ID: 'k'.repeat(25), Spec: { Name: 'password-of-the-database'.repeat(3) } }

const answer = ({ call }: Asked): Told => {
  const path = call.replace('GET /', '').split('?', 1)[0] ?? ''
  const lists: Readonly<Record<string, Json>> = {
    services: [SERVICE],
    tasks: TASKS,
    nodes: [NODE],
    secrets: [SECRET],
    configs: [SECRET],
    networks: [{ Id: 'x'.repeat(25), Name: 'n'.repeat(70), Driver: 'overlay', Scope: 'swarm' }],
    volumes: { Volumes: [{ Name: 'v'.repeat(100), Driver: 'local' }] },
    info: { Swarm: { NodeID: 'n1' } },
  }
  return { body: lists[path] ?? SERVICE }
}

let daemon: ScriptedDaemon
beforeEach(async () => {
  daemon = await ScriptedDaemon.start(answer)
})
afterEach(() => daemon.close())

async function print(line: string, options: CliOptions): Promise<string> {
  return (await daemon.run(line.split(' '), options)).out
}

describe('on a terminal', () => {
  test.each([
    'service ls',
    'service ps web',
    'node ls',
    'node ps n1',
    'network ls',
    'secret ls',
    'config ls',
    'volume ls',
  ])('%s fits its width, and --no-trunc shows everything', async (command) => {
    const narrow = stripVTControlCharacters(await print(command, { columns: 80 }))
    const full = stripVTControlCharacters(await print(`${command} --no-trunc`, { columns: 80 }))

    expect(Math.max(...narrow.split('\n').map((line) => [...line].length))).toBeLessThanOrEqual(80)
    expect(full).toBe(await print(`${command} --no-trunc`, {}))
    expect(full.length).toBeGreaterThan(narrow.length)
  })

  test('only the most important columns are kept', async () => {
    const out = stripVTControlCharacters(await print('service ps web', { columns: 80 }))

    expect(out.split('\n')[0]?.split(/ {2,}/)).toEqual(['NAME', 'NODE', 'CURRENT STATE', 'ERROR'])
    expect(out).toMatch(/^shop_\S+…\S+ame\.2 /m)
    expect(out).toMatch(/"out of memory \(exit 137\)"$/m)
  })

  test('states have colours, and headings have none', async () => {
    const tasks = await print('service ps web', { columns: 200 })
    const nodes = await print('node ls', { columns: 80 })

    expect(tasks.split('\n', 1)[0]).not.toContain('\x1b')
    expect(tasks).toContain('\x1b[32mRunning')
    expect(tasks).toContain('\x1b[31mFailed')
    expect(tasks).toContain('\x1b[33mPending')
    expect(nodes).toContain('\x1b[31mDown\x1b[0m')
    expect(nodes).toContain('\x1b[33mDrain\x1b[0m')
    expect(await print('service ls', { columns: 80 })).toContain('\x1b[33m1/3\x1b[0m')
  })

  test.each([
    ['NO_COLOR', { columns: 80, env: { NO_COLOR: '1' } }],
    ['TERM=dumb', { columns: 80, env: { TERM: 'dumb' } }],
    ['a pipe', {}],
  ])('%s prevents colours', async (_, options) => {
    for (const command of ['service ls', 'service ps web', 'node ls'])
      expect(await print(command, options)).not.toContain('\x1b')
  })

  test('untrusted text is escaped in coloured output', async () => {
    const evil = await ScriptedDaemon.start(() => ({
      body: [
        { ID: 'n1', Status: { State: '\x1b[2Jdown' }, Description: { Hostname: 'a\x1b]0;b\n' } },
      ],
    }))

    const { out } = await evil.run(['node', 'ls'], { columns: 80 })

    await evil.close()
    expect(out).toContain(String.raw`a\u001b]0;b`)
    expect(out).toContain(String.raw`\u001b[2Jdown`)
    expect(out.replaceAll('\x1b[33m', '').replaceAll('\x1b[0m', '')).not.toContain('\x1b')
  })
})

test('piped output and --format do not depend on the terminal', async () => {
  const table = ['--format', 'table {{.Name}}\\t{{.Image}}\\t{{.Image}}']
  const [piped, shown] = await Promise.all(
    [{}, { columns: 40 }].map((options) => daemon.run(['service', 'ls', ...table], options)),
  )

  expect(shown?.out).toBe(piped?.out)
  expect(await print('service ls', {})).toContain('registry.example.com/team/shop-frontend:1.27.3 ')
})

test.each([
  // On a narrow terminal, the IMAGE column is truncated. On an even narrower one, it is dropped.
  [20, ['NAME  IMAGE', 'web   nginx:1.27']],
  [14, ['NAME  IMAGE', 'web   ngin….27']],
  [9, ['NAME', 'web']],
])('fitRows() fits into %i columns', (width, lines) => {
  const rows = [
    ['NAME', 'IMAGE', 'PORTS'],
    ['web', 'nginx:1.27', ''],
  ]
  const columns = [{ weight: 3 }, { weight: 1, widthMin: 8, cut: 'middle' as const }, { weight: 2 }]

  expect(fitRows(rows, columns, width).rows.map((row) => row.join('|').split('|'))).toEqual(
    lines.map((line) => line.split(/ {2,}/)),
  )
})
