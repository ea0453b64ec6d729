/** Tests new routes without a reload, and the route for all hosts, with the real HAProxy. */
import http from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import tls from 'node:tls'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { mergeCounts } from '../../engine/router/usage.ts'
import { defined } from '../../lib/assert.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { RouteCount, RouterCertificate } from '../../proto/gen/routes.ts'
import { echo, LoopbackRouter, newCertificate } from './loopback-router.ts'

let world: LoopbackRouter
let tasks: readonly Endpoint[]
let approves = (host: string): boolean => host.endsWith('.customer.test')
const asked: string[] = []

beforeAll(async () => {
  world = await LoopbackRouter.open()
  const app = http.createServer((request, response) => {
    const [, host] = /^\/ok\?domain=(.*)/.exec(request.url ?? '') ?? []
    if (host === undefined) return echo('app-1')(request, response)
    asked.push(host)
    return response.writeHead(approves(host) ? 200 : 404).end()
  })
  tasks = await Promise.all([
    world.startTask('app-1', app),
    ...['web-1', 'web-2', 'new-1'].map((id) => world.startTask(id)),
  ])
})

afterAll(() => world.close())

const countReloads = async (): Promise<number | undefined> =>
  (await world.master.findProcesses())?.reloads
const findTask = async (url: string, method = 'GET'): Promise<string> =>
  (await world.see(url, { method })).task

/** Returns the name in the certificate that a handshake gets. */
function greet(servername: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const options = { host: '127.0.0.1', port: world.httpsPort, rejectUnauthorized: false }
    const socket = tls.connect({ ...options, servername }, () => {
      resolve(String(socket.getPeerCertificate().subject.CN))
      socket.destroy()
    })
    socket.on('error', reject)
  })
}

describe('a new route without options', () => {
  const services = { web: ['web.test'], new: ['new.test', 'web.test/new,http=allow'] }

  test('answers at once and without a reload', async () => {
    await world.serve({ services: { web: services.web } }, tasks.slice(0, 2))
    const reloads = await countReloads()

    await world.setRoutes({ services }, tasks)

    expect(await findTask('https://new.test/', 'POST')).toBe('new-1')
    expect(await findTask('http://web.test/new/page')).toBe('new-1')
    expect(await findTask('https://web.test/news')).toMatch(/^web/)
    expect((await world.ask('http://new.test/')).status).toBe(308)
    await world.serve({ services }, tasks)
    expect(await countReloads()).toBe(reloads)
  })

  test('follows its tasks, and is still there after a reload', async () => {
    const next = [...tasks.slice(0, 3), await world.startTask('new-2')]
    await world.setTasks(next)
    expect(await findTask('https://new.test/')).toBe('new-2')
    const reloads = (await countReloads()) ?? 0

    await world.serve({ services: { ...services, app: ['app.test,rate=9/s'] } }, next)

    expect([await countReloads(), await findTask('https://new.test/')]).toEqual([
      reloads + 1,
      'new-2',
    ])
  })
})

test.each([
  [['web.test,allow=10.0.0.1'], 403],
  [['web.test', 'web.test/admin,allow=10.0.0.1'], 403],
  [['web.test,compress'], 200],
])('a task that comes with the routes %j answers only behind them', async (web, status) => {
  // This reload puts the next one off.
  await world.serve({ services: { web: ['web.test,rate=9/s'] } }, tasks.slice(1, 2))

  await world.setRoutes({ services: { web } }, tasks.slice(2, 3))

  expect((await world.ask('https://web.test/admin')).status).toBe(status)
})

describe('a guard that waits for its reload', () => {
  const open = ['web.test,rate=99/s']
  const guarded = { services: { web: [...open, 'web.test/admin,allow=127.0.0.2'] } }

  test('counts for each spelling, fails no allowed client, and keeps no new task from other paths', async () => {
    await world.serve({ services: { web: open } }, tasks.slice(1, 2))
    const reloads = await countReloads()
    await world.setRoutesWithoutReload(guarded, tasks.slice(2, 3))
    const asked = [
      ...['/admin', '/admin/x', '/ADMIN', '/%61dmin', '//admin'].map((path) => ({ path })),
      { method: 'POST', body: 'x' },
      { method: 'POST', body: 'x', localAddress: '127.0.0.2' },
    ].map(async (options) => (await world.ask('https://web.test/admin', options)).status)

    expect([await findTask('https://web.test/'), await countReloads()]).toEqual(['web-2', reloads])
    await world.serve(guarded, tasks.slice(2, 3))

    expect(await Promise.all(asked)).toEqual([403, 403, 400, 400, 400, 403, 200])
  })

  test('counts for a route that has borrowed a spare backend', async () => {
    await world.serve({ services: { app: ['app.test,compress'] } }, tasks)
    await world.setRoutes({ services: { app: ['app.test,compress'], web: ['web.test'] } }, tasks)
    await findTask('https://web.test/')

    await world.setRoutes({ services: { web: ['web.test,allow=10.0.0.1'] } }, tasks)

    expect((await world.ask('https://web.test/')).status).toBe(403)
  })

  test('counts if a new daemon finds a worker whose routes it does not know', async () => {
    await world.serve({ services: { web: open } }, tasks.slice(1, 2))
    await world.restartDaemon()
    await world.setRoutesWithoutReload(guarded, tasks.slice(2, 3))
    const asked = world.ask('https://web.test/admin')

    await world.serve(guarded, tasks.slice(2, 3))

    expect((await asked).status).toBe(403)
  })
})

test('among many routes, each request is counted once, and a changed task survives a crash', async () => {
  const idle = Array.from({ length: 20 }, (_, at) => `idle${at}.test`)
  await world.serve({ services: { app: idle, web: ['web.test'] } }, tasks.slice(0, 2))
  const abort = new AbortController()
  onTestFinished(() => abort.abort())
  const reports = world.router.followUsage(abort.signal)[Symbol.asyncIterator]()
  await reports.next()
  const next = await world.startTask('web-3')

  for (const host of ['web', 'web', 'idle7']) await findTask(`https://${host}.test/`)
  await world.setTasks([...tasks.slice(0, 1), next])
  await findTask('https://web.test/')

  const counts: RouteCount[] = []
  while (counts.reduce((sum, { requests }) => sum + requests, 0) < 4)
    counts.push(...(await reports.next()).value.counts)
  expect(
    mergeCounts(counts)
      .map(({ taskId, requests }) => `${taskId} ${requests}`)
      .sort(),
  ).toEqual(['app-1 1', 'web-1 2', 'web-3 1'])
  const findPid = async () => (await world.master.findProcesses())?.current
  const pid = defined(await findPid(), 'a worker runs')
  process.kill(pid, 'SIGKILL')
  await expect.poll(findPid).not.toBeOneOf([pid, undefined])
  expect([await findTask('https://web.test/'), await findTask('https://idle3.test/')]).toEqual([
    'web-3',
    'app-1',
  ])
})

describe('beside the slow passwords of another service', () => {
  const users = Array.from(
    { length: 40 },
    (_, at) => `user=u${at}:$2y$10$${'a'.repeat(21)}.${'a'.repeat(31)}`,
  )
  const services = { web: ['web.test'], app: [`app.test,${users}`] }

  test('tasks are replaced during the check and the reload, and no request fails', async () => {
    let task = await world.startTask('web-s0')
    await world.serve({ services: { web: services.web } }, [task])
    let isServed = false
    const served = world.serve({ services }, [task]).finally(() => (isServed = true))
    const timesMs: number[] = []

    for (let at = 1; !isServed; at++) {
      const [old, sinceMs] = [task, performance.now()]
      task = await world.startTask(`web-s${at}`)
      await world.setTasks([task])
      timesMs.push(performance.now() - sinceMs)
      world.stopTask(old.id)
      expect(await findTask('https://web.test/', 'POST')).toBe(task.id)
      await delay(100)
    }

    await served
    // The check and the reload take about half of the time each.
    const totalMs = timesMs.reduce((sum, ms) => sum + ms + 100, 0)
    expect(Math.max(...timesMs)).toBeLessThan(totalMs / 5)
    // Without a task, the router would hold the request beyond the pause that the next test needs.
    await world.setTasks(tasks)
    expect((await world.ask('https://app.test/')).status).toBe(401)
  })

  test('a route without options does not wait for the next reload', async () => {
    const reloads = await countReloads()
    const app = [...services.app, 'later.test,compress']

    await world.setRoutes({ services: { ...services, app, new: ['plain.test'] } }, tasks)

    expect([await findTask('https://plain.test/'), await countReloads()]).toEqual([
      'new-1',
      reloads,
    ])
  })
})

describe('the route for all hosts', () => {
  const services = { app: ['*,approve=/ok'], web: ['web.test', '*.w.test'] }
  const serve = (...certificates: readonly RouterCertificate[]): Promise<void> =>
    world.serve({ services, certificates }, tasks)
  const listApproved = (): readonly string[] => world.router.status.approvedHosts

  test('gets what no other route takes, and a refused name gets no certificate', async () => {
    await serve()
    const hosts = ['web.test', 'a.w.test', 'a.b.w.test']

    const found = await Promise.all(hosts.map((host) => findTask(`https://${host}/`)))

    expect(found.map((task) => task.slice(0, 3))).toEqual(['web', 'web', 'app'])
    expect(asked.filter((host) => host.endsWith('.test'))).toEqual(['a.b.w.test'])
    expect(listApproved()).toEqual([])
  })

  test('holds the first handshake of an approved name until its certificate is there', async () => {
    const greeting = greet('a.customer.test')
    await expect.poll(listApproved).toEqual(['a.customer.test'])

    await serve(await newCertificate('a.customer.test'))

    expect(await greeting).toBe('a.customer.test')
    await expect.poll(listApproved).toEqual([])
  })

  test('asks again before a renewal, and serves the old certificate meanwhile', async () => {
    await serve({ ...(await newCertificate('b.customer.test')), renewMs: Date.now() - 5_000 })

    expect(await greet('b.customer.test')).toBe('b.customer.test')

    await expect.poll(listApproved).toEqual(['b.customer.test'])
  })

  test('orders nothing for a service that answers every question with 200', async () => {
    approves = () => true

    expect(await greet('c.customer.test')).toContain('no certificate')

    await expect.poll(() => world.router.error).toContain('approves every name')
    expect(listApproved()).not.toContain('c.customer.test')
  })
})
