/**
 * Measures the dashboard in Chromium, with one real manager and simulated agents. It reports:
 * - the time until the first page is displayed
 * - the time until a change is displayed
 * - the frame times while scrolling
 * - the manager's CPU time per viewer
 *
 * Options: `--nodes N --tasks N --services N --rounds N --screenshot FILE`.
 */
import { get } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { Browser, Page } from 'playwright-core'
import { callApi } from '../deploy/quickstart/api.ts'
import { type Host, waitFor } from '../deploy/quickstart/cluster.ts'
import { defined } from '../lib/assert.ts'
import { launchBrowser, openLink } from '../test/browser.ts'
import { newBenchFolder, startLoopback, stopLoopback } from './cluster/loopback.ts'
import { cpuSince, cpuTimeOf, quantile } from './cluster/processes.ts'
import { countRunning, createServices, drainManagers } from './cluster/services.ts'
import { startAgents } from './cluster/simulated-agents.ts'
import { type Figure, printFigures } from './report.ts'

const WAIT_MS = 300_000
/**
 * The number of simultaneous dashboard viewers. With only one, the manager's extra CPU time would
 * be too small to measure.
 */
const VIEWERS = 10
const CPU_SECONDS = 5
const USAGE_SECONDS = 5

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      nodes: { type: 'string', default: '200' },
      tasks: { type: 'string', default: '5000' },
      services: { type: 'string', default: '100' },
      rounds: { type: 'string', default: '5' },
      screenshot: { type: 'string' },
    },
  })
  const [tasks, services, rounds] = [
    Number(values.tasks),
    Number(values.services),
    Number(values.rounds),
  ]
  await using cleanup = new AsyncDisposableStack()
  const state = cleanup.adopt(await startLoopback(newBenchFolder('dashboard'), 1), stopLoopback)
  const manager = defined(state.hosts[0], 'the manager')
  await drainManagers(state)
  const options = {
    agents: Number(values.nodes),
    processes: 1,
    roundMs: 50,
    waitMs: WAIT_MS,
    nice: 0,
  }
  cleanup.defer((await startAgents(state, options)).stop)
  const ids = await createServices(manager, { tasks, services }, 'service')
  await waitFor(
    'all tasks',
    WAIT_MS,
    async () => (await countRunning(manager)) >= tasks || undefined,
  )
  const browser = cleanup.adopt(await launchBrowser(), (each) => each.close())
  const link = await openLink(manager.socket)
  cleanup.defer(link.close)
  const page = await openPage(browser, link.url)
  if (values.screenshot !== undefined) await page.screenshot({ path: values.screenshot })
  const figures = [
    ...(await measureFirstView(page, rounds)),
    await measureChanges(page, manager, rounds),
    await measureScrolling(page, 'cluster', rounds),
    await measureScrolling(page, 'nodes', rounds),
  ]
  await page.close()
  figures.push(await measureCpu(manager, [], rounds), await measureCpu(manager, ids, rounds))
  printFigures(`${values.nodes} nodes, ${tasks} tasks in ${services} services`, figures)
}

async function openPage(browser: Browser, url: string): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1_440, height: 900 } })
  // The browser's cache is disabled, so that each page load behaves like a first visit.
  const session = await page.context().newCDPSession(page)
  await session.send('Network.enable')
  await session.send('Network.setCacheDisabled', { cacheDisabled: true })
  await page.addInitScript(`globalThis.shown = (selector, text) => new Promise((resolve) => {
    const look = () => document.querySelector(selector)?.textContent.includes(text)
      ? requestAnimationFrame(() => setTimeout(() => resolve(performance.now())))
      : requestAnimationFrame(look)
    look()
  })
  globalThis.firstView = shown('.totals', 'Tasks running')`)
  await page.goto(url)
  await page.evaluate('firstView')
  return page
}

async function measureFirstView(page: Page, rounds: number): Promise<readonly Figure[]> {
  const samples: number[] = []
  for (let round = 0; round < rounds; round++) {
    await page.reload()
    samples.push(await page.evaluate<number>('firstView'))
  }
  const bytes = await page.evaluate<number>(`performance.getEntriesByType('resource')
    .filter(({ name }) => name.endsWith('.js')).reduce((sum, each) => sum + each.encodedBodySize, 0)`)
  return [
    { name: 'first view', unit: 'ms', samples, reference: 1_000 },
    { name: 'its scripts', unit: 'kB', samples: [bytes / 1_000], reference: 60 },
  ]
}

/** Measures how long a new service takes to appear on the dashboard after the create request. */
async function measureChanges(page: Page, manager: Host, rounds: number): Promise<Figure> {
  const samples: number[] = []
  for (let round = 0; round < rounds; round++) {
    const startMs = performance.now()
    await createServices(manager, { tasks: 1, services: 1 }, `added${round}-`)
    await page.evaluate(`shown('select', 'added${round}-')`)
    samples.push(performance.now() - startMs)
    await sleep(330)
  }
  return { name: 'change visible after', unit: 'ms', samples, reference: 1_000 }
}

async function measureScrolling(page: Page, path: string, rounds: number): Promise<Figure> {
  await page.goto(new URL(`#/${path}`, page.url()).href)
  await page.getByRole('heading', { level: 1, name: path }).waitFor()
  const samples: number[] = []
  for (let round = 0; round < rounds; round++) {
    const frames = await page.evaluate<number[]>(`(async () => {
      const times = []
      for (let frame = 0; frame <= 100; frame++) {
        scrollTo(0, 25 * frame)
        times.push(await new Promise(requestAnimationFrame))
      }
      return times.slice(1).map((time, at) => time - times[at])
    })()`)
    samples.push(quantile(frames, 0.95))
  }
  return { name: `scrolling ${path}, 95th percentile of frames`, unit: 'ms', samples }
}

/**
 * Compares the manager's CPU time with and without dashboard viewers. If `services` is not empty,
 * the benchmark updates one of them every second while it measures. Each update replaces all tasks
 * of that service.
 */
async function measureCpu(
  manager: Host,
  services: readonly string[],
  rounds: number,
): Promise<Figure> {
  let next = 0
  const measure = async (count: number): Promise<number> => {
    const ask = (path: string) =>
      get(
        { socketPath: manager.socket, path, agent: false, headers: { 'Accept-Encoding': 'gzip' } },
        (reply) => reply.on('error', () => undefined).resume(),
      )
    const viewers = Array.from({ length: count }, () => ask('/tsswarm/v1/overview?follow=1'))
    await sleep(3_000)
    const [before, startMs] = [cpuTimeOf(manager.pid), performance.now()]
    for (let second = 0; second < CPU_SECONDS; second++) {
      if (second % USAGE_SECONDS === 0) for (const _ of viewers) ask('/tsswarm/v1/usage')
      const id = services[next++ % services.length]
      await Promise.all([sleep(1_000), id && restart(manager, id)])
    }
    const share = cpuSince(manager.pid, before).allMs / (performance.now() - startMs)
    for (const viewer of viewers) viewer.destroy()
    return 100 * share
  }
  const samples: number[] = []
  for (let round = 0; round < rounds; round++)
    samples.push(((await measure(VIEWERS)) - (await measure(0))) / VIEWERS)
  const name = `manager per viewer, ${services.length > 0 ? 'during rollouts' : 'idle'}`
  return { name, unit: '% of a core', samples, reference: 5 }
}

async function restart({ socket }: Host, id: string): Promise<void> {
  const { body } = await callApi({ socket, path: `/services/${id}` })
  const { Version, Spec }: { Version: { Index: number }; Spec: { TaskTemplate: object } } =
    Object(body)
  const TaskTemplate = { ...Spec.TaskTemplate, ForceUpdate: Version.Index }
  const { status } = await callApi({
    socket,
    method: 'POST',
    path: `/services/${id}/update?version=${Version.Index}`,
    body: { ...Spec, TaskTemplate, UpdateConfig: { Parallelism: 0 } },
  })
  if (status !== 200) throw new Error(`the update of ${id} failed with status ${status}`)
}
