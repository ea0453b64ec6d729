/**
 * Tests the output of `tsswarm events`, and how it resumes after losing its connection to a
 * manager.
 */
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { WALL_MS } from '../../test/backend.ts'
import { CliSwarm, runCli, ScriptedDaemon } from '../../test/cli-world.ts'

const NOW = String(WALL_MS / 1_000)

function event(id: string, name = 'web'): Json {
  const actor = { ID: 's1', Attributes: { name } }
  return { Type: 'service', Action: 'update', Actor: actor, timeNano: 0, EventID: id }
}

function linesOf(...events: readonly Json[]): Buffer {
  return Buffer.from(events.map((each) => `${JSON.stringify(each)}\n`).join(''))
}

test('show tasks instead of containers by default, in docker’s format or a template', async () => {
  const swarm = await CliSwarm.start()
  await swarm.run('service', 'create', '-d', '--name', 'web', 'img')
  const events = (...flags: readonly string[]) =>
    swarm.run('events', '--since', '0', '--until', NOW, ...flags)

  const lines = (await events()).out.split('\n')
  const names = await events('--filter', 'event=start', '--filter', 'type=container')
  const format = ['--format', '{{.Type}}\\t{{.Action}} {{index .Actor.Attributes "state.new"}}']
  const formatted = await events('--filter', 'type=task', ...format)
  await swarm.close()

  expect(lines[0]).toMatch(/^2023-11-14T22:13:20.000Z service create [0-9a-z]{25} \(name=web\)$/)
  expect(lines.some((line) => line.includes(' task create '))).toBe(true)
  expect(lines.some((line) => line.includes(' container '))).toBe(false)
  expect(names.out).toMatch(/^\S+ container start c-\S+ \(com\.docker\.swarm\.node\.id=node\d, /)
  expect(formatted.out).toContain('task\tupdate running\n')
})

describe('when a connection ends', () => {
  test('the stream continues after the last event', async () => {
    const answers = [linesOf(event('1.5.1'), event('1.7.9')), linesOf(event('1.8.1', 'db'))]
    const daemon = await ScriptedDaemon.start(() => ({ body: answers.shift() ?? Buffer.of() }))
    let sleeps = 0
    const onSleep = (interrupt: () => void): void => {
      if (++sleeps === 3) interrupt()
    }

    const { code, out } = await daemon.run(['events', '--since', '10m', '--json'], { onSleep })
    await daemon.close()

    expect([code, out]).toEqual([
      0,
      linesOf(event('1.5.1'), event('1.7.9'), event('1.8.1', 'db')).toString(),
    ])
    const since = daemon.calls.map((call) => /since=([\d.]+)/.exec(call)?.[1])
    expect(since).toEqual([String(WALL_MS / 1_000 - 600), '1.7.9', '1.8.1'])
  })

  test('another manager continues the stream, also if no event was received', async () => {
    const asked: string[] = []
    const server = createServer((request, response) => {
      asked.push(`${request.socket.localAddress} ${decodeURIComponent(request.url ?? '')}`)
      const managers = ['127.0.0.1:2377', '127.0.0.2:2377'].map((Addr) => ({ Addr }))
      response.setHeader('Event-ID', '1.4.8')
      response.end(
        request.url === '/info' ? JSON.stringify({ Swarm: { RemoteManagers: managers } }) : '',
      )
    })
    await new Promise<void>((resolve) => server.listen(0, '0.0.0.0', resolve))
    const { port } = server.address() as AddressInfo
    const onSleep = (interrupt: () => void): void => {
      if (asked.length > 3) interrupt()
    }

    await runCli(`tcp://127.0.0.1:${port}`, ['events', '--filter', 'type=node'], { onSleep })
    await new Promise((resolve) => server.close(resolve))

    const filters = 'filters={"type":["node"]}'
    expect(asked).toEqual([
      '127.0.0.1 /info',
      `127.0.0.1 /events?${filters}`,
      '127.0.0.2 /info',
      `127.0.0.2 /events?since=1.4.8&${filters}`,
    ])
  })

  test('an unreachable first manager is an error immediately', async () => {
    const { code, err } = await runCli('unix:///nowhere/at.sock', ['events'])

    expect(code).toBe(1)
    expect(err).toContain('cannot connect to the tsswarm daemon')
  })
})
