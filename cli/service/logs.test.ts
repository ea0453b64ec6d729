/**
 * Tests `service logs`: frames split into chunks of any size, line prefixes, output streams and API
 * requests.
 */
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { listAt, textAt } from '../../lib/json/json.ts'
import { emptyLogLine } from '../../proto/gen/logs.ts'
import { CliSwarm } from '../../test/cli-world.ts'
import { readFrames } from '../frames.ts'
import { splitDetails } from './logs.ts'

function frame(stream: number, text: string): Buffer {
  const head = Buffer.alloc(8)
  head.writeUInt8(stream, 0)
  head.writeUInt32BE(Buffer.byteLength(text), 4)
  return Buffer.concat([head, Buffer.from(text)])
}

describe('frames', () => {
  test('readFrames() supports pieces of any size', async () => {
    const bytes = Buffer.concat([frame(1, 'one\n'), frame(2, ''), frame(2, 'zwölf\n')])
    for (const size of [1, 3, 8, 1000]) {
      const pieces = (async function* () {
        for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
      })()
      const frames: unknown[] = []
      for await (const { stream, data } of readFrames(pieces))
        frames.push({ stream, text: data.toString() })

      expect(frames).toEqual([
        { stream: 1, text: 'one\n' },
        { stream: 2, text: '' },
        { stream: 2, text: 'zwölf\n' },
      ])
    }
  })

  test('splitDetails() takes time, details and text apart', () => {
    expect(splitDetails('2026-01-01T00:00:00.000000000Z a=1%2C2,b=x the text', true)).toEqual({
      time: '2026-01-01T00:00:00.000000000Z',
      details: new Map([
        ['a', '1,2'],
        ['b', 'x'],
      ]),
      text: 'the text',
    })
    expect(splitDetails('a=1 ', false).text).toBe('')
  })
})

describe('service logs', () => {
  let swarm: CliSwarm
  let taskId: string

  beforeEach(async () => {
    swarm = await CliSwarm.start()
    await swarm.run('service', 'create', '-d', '--name', 'web', '--replicas', '1', 'img')
    const [task] = listAt(await swarm.json('service', 'ps', 'web'))
    taskId = textAt(task, 'ID')
    const nodeId = textAt(task, 'NodeID')
    const line = (stream: 'stdout' | 'stderr', text: string) => ({
      kind: 'line' as const,
      nodeId,
      taskId,
      line: {
        ...emptyLogLine,
        timestampMs: 1_700_000_000_000,
        timestampNs: 5,
        stream,
        text: Buffer.from(`${text}\n`),
      },
    })
    swarm.backend.logEvents = [
      line('stdout', 'hello'),
      line('stderr', 'oh no'),
      { kind: 'gap', message: 'node beta is down' },
    ]
  })

  afterEach(() => swarm.close())

  test('prefixes lines with task and node, and keeps the streams apart', async () => {
    const { code, out, err } = await swarm.run('service', 'logs', 'web')

    expect(code).toBe(0)
    expect(out).toMatch(
      new RegExp(`^web\\.1\\.${taskId.slice(0, 12)}@(?:alpha|beta) {4}\\| hello\n$`),
    )
    expect(err).toMatch(/ {4}\| oh no\n.*node beta is down/)
  })

  test.each([
    [['--no-task-ids'], /^web\.1@(?:alpha|beta) {4}\| hello\n$/],
    [['--raw'], /^hello\n$/],
    [['-t', '--no-task-ids'], /^2023-11-14T22:13:20\.000000005Z web\.1@\w+ {4}\| hello\n$/],
    [['--no-resolve'], /^[0-9a-z]{25}\.1\.[0-9a-z]{12}@node[12] {4}\| hello\n$/],
    [['--no-trunc'], /^web\.1\.[0-9a-z]{25}@/],
  ])('%s', async (flags, out) => {
    expect((await swarm.run('service', 'logs', ...flags, 'web')).out).toMatch(out)
  })

  test('--raw prints a long line in one piece', async () => {
    const text = `${'x'.repeat(40_000)}\n`
    const line = { ...emptyLogLine, stream: 'stdout', text: Buffer.from(text) } as const
    swarm.backend.logEvents = [{ kind: 'line', nodeId: 'node1', taskId, line }]

    const { out } = await swarm.run('service', 'logs', '--raw', 'web')

    expect(out.split('\n').map(({ length }) => length)).toEqual([40_000, 0])
  })

  test('--json prints one object per line', async () => {
    const { out } = await swarm.run('service', 'logs', '--json', 'web')

    expect(
      out
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line)),
    ).toMatchObject([
      { stream: 'stdout', task: taskId, text: 'hello' },
      { stream: 'stderr', task: taskId, text: 'oh no' },
    ])
  })

  test('passes on the options, also for a single task', async () => {
    await swarm.run('service', 'logs', '--tail', '5', '--since', '1h', 'web')
    expect(swarm.backend.logsRequest).toMatchObject({
      tail: 5,
      sinceMs: 1_700_000_000_000 - 3_600_000,
      follow: false,
    })

    await swarm.run('service', 'logs', '--since', '1h30m', '--until', '2023-11-14T22:00:00Z', 'web')
    expect(swarm.backend.logsRequest).toMatchObject({
      sinceMs: 1_700_000_000_000 - 5_400_000,
      untilMs: Date.parse('2023-11-14T22:00:00Z'),
    })

    await swarm.run('service', 'logs', '-f', taskId)
    expect(swarm.backend.logsRequest).toMatchObject({ taskIds: [taskId], follow: true, tail: -1 })
  })

  test.each([
    [[], 'old.2.abcdefghijkl@alpha    | bye\n'],
    [['--no-task-ids', '--no-resolve'], 's9.2@node1    | bye\n'],
  ])('%j names a task of a removed service', async (flags, out) => {
    const line = { ...emptyLogLine, text: Buffer.from('bye\n') }
    const origin = { serviceId: 's9', serviceName: 'old', place: '2' }
    swarm.backend.logEvents = [
      { kind: 'line', nodeId: 'node1', taskId: 'abcdefghijklmn', line, origin },
    ]

    expect(await swarm.run('service', 'logs', '--grep', 'by', ...flags, 'old')).toEqual({
      code: 0,
      out,
      err: '',
    })
    expect(swarm.backend.logsRequest?.search).toMatchObject({
      grep: 'by',
      kept: { names: ['old'] },
    })
  })

  test.each([
    [['--grep', ''], 'needs a text'],
    [['--grep', 'a', '--grep', 'b'], 'only once'],
    [['--grep', 'a\nb'], 'line break'],
    [['--grep', 'x'.repeat(1_025)], 'longer than 1024 bytes'],
    [['--grep', 'x', '--tail', '10001'], 'at most 10000'],
  ])('refuses the search %#', async (flags, message) => {
    expect((await swarm.run('service', 'logs', ...flags, 'web')).err).toContain(message)
  })

  test('an unknown service is not said to be missing while a node is silent', async () => {
    swarm.backend.logEvents = [{ kind: 'gap', message: 'node beta is not available' }]

    expect((await swarm.run('service', 'logs', 'nothing')).err).toContain(
      'unless a silent node has its logs: node beta is not available',
    )
  })

  test('an unknown service or task is named in the error', async () => {
    swarm.backend.logEvents = []
    expect(await swarm.run('service', 'logs', 'nothing')).toEqual({
      code: 1,
      out: '',
      err: 'no such task or service: nothing\n',
    })
  })
})
