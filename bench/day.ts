/**
 * A day in the life of a small swarm. Three hosts with systemd run a web application, PostgreSQL and
 * Redis, and a client counts what each step in `day/steps.ts` costs it. The exit status is 1 if a
 * requirement is missed. It needs root on Linux. Options:
 * - `--steps drain,reboot` runs only these steps, in this order.
 * - `--released` measures the last release instead of this checkout.
 * - `--floating` sends all requests through a floating address (`day/floating-steps.ts`).
 * - `--production` sets the swarm up with the README's two commands (`day/production-steps.ts`).
 *   With `--steps upgrade,disaster`, the last release sets it up and writes the recovery file.
 * - `--saturate all` adds containers that use up each host, or only its `cpu,memory,disk`.
 * - `--shares N` gives them fewer CPU shares than the 1024 of the shop's containers.
 * - `--logs FOLDER` saves the daemons' logs, the requests, the notifications and the last state.
 */
import { copyFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { usesContainers } from '../deploy/quickstart/cluster.ts'
import { buildOwnArchive } from '../test/e2e/release-archive.ts'
import { LAST_RELEASE, makeReleasedArchive, makeReleasedTree } from '../test/released-tree.ts'
import { Client } from './day/client.ts'
import { FLOATING_STEPS } from './day/floating-steps.ts'
import { installPackages } from './day/images.ts'
import { ProductionSite } from './day/production-site.ts'
import { PRODUCTION_STEPS } from './day/production-steps.ts'
import { HOST_BYTES, parseLoads, saturate } from './day/saturation.ts'
import { FLOATING, NODES, Site } from './day/site.ts'
import { type Day, STEPS, type Tallies } from './day/steps.ts'
import { type Call, TABLES, type Tally, tally } from './day/tally.ts'
import { formatTable } from './report.ts'

const TITLE = 'pairs are orders in PostgreSQL / visits in Redis'
const HEAD = ['', 'took s', 'failed pages', 'failed writes', 'rows', 'lost', 's without writes']

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      steps: { type: 'string' },
      released: { type: 'boolean' },
      floating: { type: 'boolean' },
      production: { type: 'boolean' },
      saturate: { type: 'string' },
      shares: { type: 'string' },
      logs: { type: 'string' },
    },
  })
  if (values.production && (values.floating || values.released))
    throw new Error('--production excludes --floating and --released')
  if (values.saturate !== undefined && !values.production)
    throw new Error('--saturate needs --production')
  if (values.shares !== undefined && values.saturate === undefined)
    throw new Error('--shares needs --saturate')
  const shares = Number(values.shares ?? 1_024)
  if (!Number.isInteger(shares) || shares < 2)
    throw new Error(`--shares ${values.shares} is not a whole number of 2 or more`)
  const loads = values.saturate === undefined ? undefined : parseLoads(values.saturate)
  const steps = values.floating ? FLOATING_STEPS : values.production ? PRODUCTION_STEPS : STEPS
  const known = Object.keys(steps).filter((name) => !values.released || name !== 'upgrade')
  const names =
    values.steps?.split(',') ?? known.filter((name) => !values.production || name !== 'upgrade')
  for (const name of names)
    if (!known.includes(name)) throw new Error(`step "${name}" is not one of ${known.join(', ')}`)
  if (!usesContainers) throw new Error('containers need root on Linux')
  installPackages()
  const archive = values.released
    ? makeReleasedArchive(LAST_RELEASE)
    : (await buildOwnArchive()).path
  const first =
    names.includes('upgrade') && !values.floating ? makeReleasedArchive(LAST_RELEASE) : archive
  const site = values.production ? new ProductionSite() : new Site()
  if (site instanceof ProductionSite && first !== archive)
    site.command = makeReleasedTree(LAST_RELEASE)
  if (loads !== undefined) site.hosts.memoryBytes = HOST_BYTES
  const client = new Client(
    values.floating
      ? [`${FLOATING}:80`]
      : NODES.map((name) => `${site.hosts.addressOf(name)}:${values.production ? 443 : 8080}`),
  )
  const rows = [HEAD]
  const live = async (): Promise<void> => {
    announce('setting up')
    await site.open(first)
    if (values.floating) await site.float()
    await client.start()
    await site.untilSettled()
    await client.untilSteady()
    const idle = newDay(site, client, archive, rows)
    const day = loads === undefined ? idle : await saturate(idle, loads, shares)
    for (const name of names) await steps[name]?.(day)
  }
  try {
    await Promise.race([live(), untilInterrupted()])
  } finally {
    client.stop()
    process.stdout.write(`\n${formatTable(TITLE, rows, [0])}`)
    await saveLogs(site, client, values.logs).finally(() => site.close())
  }
}

function newDay(site: Site, client: Client, archive: string, rows: string[][]): Day {
  const gone = new Set<Call>()
  let startMs = Date.now()
  const measure = async (name: string, act: () => Promise<unknown>): Promise<Tallies> => {
    announce(name)
    await act()
    await site.untilSettled()
    await client.untilSteady()
    const span = { startMs, endMs: Date.now() }
    startMs = span.endMs
    const count = async (target: Call['target']): Promise<Tally> => {
      const stored = target === 'page' ? undefined : await client.readRows(target)
      const calls = client.calls.filter((call) => call.target === target)
      return tally(calls, span, (call) => stored?.has(call.id) === false && !gone.has(call))
    }
    const tallies = {
      page: await count('page'),
      orders: await count('orders'),
      visits: await count('visits'),
    }
    for (const call of TABLES.flatMap((table) => tallies[table].lost)) gone.add(call)
    rows.push([name, ((span.endMs - span.startMs) / 1000).toFixed(0), ...formatCells(tallies)])
    return tallies
  }
  return { site, archive, measure, check }
}

function formatCells(tallies: Tallies): readonly string[] {
  const pair = (show: (each: Tally) => unknown): string =>
    TABLES.map((table) => show(tallies[table])).join(' / ')
  return [
    String(tallies.page.failed),
    pair(({ failed }) => failed),
    pair(({ acknowledged }) => acknowledged),
    pair(({ lost }) => lost.length),
    pair(({ silentMs }) => (silentMs / 1000).toFixed(1)),
  ]
}

function announce(step: string): void {
  process.stdout.write(`${new Date().toISOString().slice(11, 19)} ${step}\n`)
}

function check(claim: string, holds: boolean): void {
  process.stdout.write(`  ${holds ? 'ok    ' : 'MISSED'} ${claim}\n`)
  if (!holds) process.exitCode = 1
}

function untilInterrupted(): Promise<never> {
  return new Promise((_, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM'])
      process.on(signal, () => reject(new Error(`ended by ${signal}`)))
  })
}

async function saveLogs(site: Site, client: Client, folder: string | undefined): Promise<void> {
  if (folder === undefined) return
  mkdirSync(folder, { recursive: true })
  for (const name of NODES)
    if (existsSync(site.logOf(name))) copyFileSync(site.logOf(name), join(folder, `${name}.log`))
  const state = {
    requests: client.calls,
    notifications: site.notifications,
    tasks: await site.ask('/tasks'),
    volumes: await site.ask('/tsswarm/v1/volumes'),
  }
  for (const [name, value] of Object.entries(state))
    writeFileSync(join(folder, `${name}.json`), JSON.stringify(value ?? [], undefined, 1))
}
