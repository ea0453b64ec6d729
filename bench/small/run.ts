/**
 * Three hosts with 1 GB each run the shop of `bench/day.ts --production` with five volumes. A new
 * version is deployed while all volumes and the swarm are backed up. The exit status is 1 if a
 * process is killed or a request fails. It needs root and cgroup v1. `--memory 768m` gives each host
 * another size.
 */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { usesContainers, waitFor } from '../../deploy/quickstart/cluster.ts'
import { findBytes, MIB } from '../../lib/amount.ts'
import { buildOwnArchive } from '../../test/e2e/release-archive.ts'
import { Client } from '../day/client.ts'
import { installPackages } from '../day/images.ts'
import { ProductionSite } from '../day/production-site.ts'
import { NODES } from '../day/site.ts'
import { formatTable } from '../report.ts'
import { canLimit, countKills, LimitedHost, TOTAL } from './limited-host.ts'

/** Linux keeps a part of a server's 1 GiB for itself, and leaves about this much. */
const MEMORY_BYTES = 1e9
const VOLUMES = ['orders', 'visits', 'dir.uploads', 'invoices', 'photos'].map(
  (name) => `shop_${name}`,
)
const MEASURE_MS = 250
const WAIT_MS = 60_000

type Use = ReadonlyMap<string, number>

class SmallSite extends ProductionSite {
  readonly limited = NODES.map((name) => new LimitedHost(this.hosts, name))
  protected override readonly tasks = 4
  protected override readonly composeFile = join(import.meta.dirname, 'compose.yaml')
  readonly #bytes: number

  constructor(bytes: number) {
    super()
    this.#bytes = bytes
    this.hosts.memoryBytes = bytes
  }

  protected override async meetHosts(): Promise<void> {
    for (const host of this.limited) host.enclose(this.#bytes)
    await super.meetHosts()
  }
}

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({ args: [...args], options: { memory: { type: 'string' } } })
  const bytes = findBytes(values.memory ?? String(MEMORY_BYTES))
  if (bytes === undefined) throw new Error(`--memory ${values.memory} is not a size, such as 768m`)
  if (!usesContainers || !canLimit) throw new Error('the limits need root on Linux with cgroup v1')
  installPackages()
  const archive = (await buildOwnArchive()).path
  const site = new SmallSite(bytes)
  const client = new Client(NODES.map((name) => `${site.hosts.addressOf(name)}:443`))
  const measure = (): readonly Use[] => site.limited.map((host) => host.measure())
  const timer = setInterval(measure, MEASURE_MS)
  const earlierKills = countKills()
  let atRest: readonly Use[] = []
  const live = async (): Promise<void> => {
    await site.open(archive)
    await client.start()
    await client.untilSteady()
    atRest = measure()
    const setUp = site.limited.map(({ peaks }) => toMib(peaks.get(TOTAL)))
    process.stdout.write(`the peaks during the setup were ${setUp.join(', ')} MiB\n`)
    for (const { peaks } of site.limited) peaks.clear()
    await deployDuringBackups(site, client)
  }
  const interrupted = new Promise((_, reject) => {
    for (const signal of ['SIGINT', 'SIGTERM'])
      process.on(signal, () => reject(new Error(`ended by ${signal}`)))
  })
  try {
    await Promise.race([live(), interrupted])
  } finally {
    clearInterval(timer)
    client.stop()
    const kills = countKills() - earlierKills
    check(`nothing is killed for lack of memory (${kills} processes)`, kills === 0)
    printUse(site.limited, atRest, bytes)
    await site.close()
  }
}

async function deployDuringBackups(site: SmallSite, client: Client): Promise<void> {
  const first = client.calls.length
  const release = await site.visit('/page')
  let isDeployed = false
  let backups = 0
  // These commands stand in for a schedule, so their own memory is outside the limits.
  const repeat = async (command: string): Promise<void> => {
    for (; !isDeployed; backups++) await site.run(`tsswarm ${command}`)
  }
  const deploy = async (): Promise<void> => {
    try {
      await waitFor('restic', WAIT_MS, async () =>
        site.limited.find(({ peaks }) => peaks.has('restic')),
      )
      await site.deploy()
    } finally {
      isDeployed = true
    }
  }
  const commands = [...VOLUMES.map((name) => `volume backup ${name}`), 'backup run']
  await Promise.all([...commands.map(repeat), deploy()])
  await site.untilSettled()
  await client.untilSteady()
  const calls = client.calls.slice(first)
  const errors = calls.flatMap(({ target, error }) => (error ? `${target}: ${error}` : []))
  const outsiders = site.limited.flatMap((host) => host.listOutsiders())
  check(`the limits hold all processes ${outsiders.join(', ')}`, outsiders.length === 0)
  check(
    `the new version serves, after ${backups} backups`,
    ![release, undefined].includes(await site.visit('/page')),
  )
  check(`no request fails (${errors.length} of ${calls.length})`, errors.length === 0)
  for (const [error, { length }] of Map.groupBy(errors, String))
    process.stdout.write(`         ${length} × ${error}\n`)
}

function printUse(hosts: readonly LimitedHost[], atRest: readonly Use[], bytes: number): void {
  const kinds = new Set(hosts.flatMap(({ peaks }) => [...peaks.keys()]))
  const rows = [...[...kinds].filter((kind) => kind !== TOTAL).sort(), TOTAL].map((kind) => [
    kind,
    ...hosts.map(({ peaks }, at) => `${toMib(atRest[at]?.get(kind))} / ${toMib(peaks.get(kind))}`),
  ])
  const title = `MiB of ${toMib(bytes)} that cannot be reclaimed: before the backups / at the peak`
  process.stdout.write(`\n${formatTable(title, [['', ...NODES], ...rows], [0])}`)
}

function toMib(bytes = 0): number {
  return Math.round(bytes / MIB)
}

function check(claim: string, holds: boolean): void {
  process.stdout.write(`  ${holds ? 'ok    ' : 'MISSED'} ${claim}\n`)
  if (!holds) process.exitCode = 1
}
