/**
 * Cuts the power of the home of WordPress, MariaDB, RabbitMQ, NATS, Redis and a Next.js server at random
 * moments, while clients record each acknowledged write. After each cut, these must hold:
 * - each program answers again
 * - it has each write that it acknowledged two seconds before the cut
 * - no file is empty that had content by then
 *
 * An update comes before the cuts, and its rollback after them. Neither may lose a write.
 * At the end, a program closes its port, and `doctor` must report that. It needs root on Linux, and
 * the package `nats-server`. Options: `--cuts N`, and `--images FOLDER` with the archives `wordpress.tar`,
 * `mariadb.tar`, `rabbitmq.tar`, `redis.tar` and `next.tar` of the images that `stack.ts` names. The last
 * one appends the body of `POST /notes` to a file in `/data`, and returns that file for `GET /notes`.
 */
import { execFile } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { type Host, mustTsswarm, tsswarm, usesContainers } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { readText } from '../../lib/io/read-text.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { asJson, type Cluster, openCluster } from '../../test/e2e/cluster.ts'
import { untilCopied, untilVolume } from '../../test/e2e/database.ts'
import { waitFor } from '../../test/e2e/waits.ts'
import { type Client, closeRedisPort, newClients } from './clients.ts'
import { deploy, loadImages, STACK, VOLUMES } from './stack.ts'

const CLUSTER = 95
const SAFE_MS = 2 * SECOND_MS
/** This is longer than the time after which `doctor` reports a closed port. */
const START_MS = 6 * MINUTE_MS
const WRITE_PAUSE_MS = 100
const ATTEMPT_MS = 5 * SECOND_MS

type Write = {
  readonly client: Client
  readonly id: string
  readonly receipt: string
  readonly acknowledgedMs: number
}

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { cuts: { type: 'string', default: '20' }, images: { type: 'string' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  if (values.images === undefined) throw new Error('option --images is missing')
  const cluster = await openCluster(CLUSTER, { hosts: 3, managers: 1, isProduction: true })
  try {
    const clients = await setUp(cluster, values.images)
    const kept: Write[] = []
    await change(clients, 'an update', kept, () => deploy(cluster, 2))
    let witnesses = 0
    for (let cut = 1; cut <= Number(values.cuts); cut++)
      if (await suffer(cluster, clients, `cut ${cut}`, kept)) witnesses++
    print(`${witnesses} of ${values.cuts} cuts lost a file that was only in memory`, witnesses > 0)
    await change(clients, 'a rollback', kept, () =>
      mustTsswarm(cluster.host(1), 'stack', 'rollback', STACK),
    )
    await silenceRedis(cluster)
  } catch (error) {
    process.stdout.write((await tsswarm(cluster.host(1), ['doctor'])).stdout)
    throw error
  } finally {
    cluster.close()
  }
}

/** The manager only passes the clients' requests on. All volumes begin on the first worker. */
async function setUp(cluster: Cluster, images: string): Promise<readonly Client[]> {
  const manager = cluster.host(1)
  const setAvailability = (name: string, availability: string): Promise<string> =>
    mustTsswarm(manager, 'node', 'update', '--availability', availability, name)
  await loadImages(cluster, images)
  for (const name of ['h1', 'h3']) await setAvailability(name, 'pause')
  await deploy(cluster, 1)
  for (const name of VOLUMES) await findHome(cluster, name)
  await setAvailability('h3', 'active')
  const clients = newClients(manager.address)
  for (const client of clients)
    await waitFor(`${client.name} to start`, START_MS, () =>
      client
        .prepare()
        .then(() => write(client))
        .catch(() => undefined),
    )
  print('all programs run', true)
  return clients
}

/** Writes to each program before and after a step, and looks for all writes so far. */
async function change(
  clients: readonly Client[],
  name: string,
  kept: Write[],
  step: () => Promise<unknown>,
): Promise<void> {
  kept.push(...(await untilAnswering(clients)))
  await step()
  kept.push(...(await untilAnswering(clients)))
  const lost = await listLost(kept)
  print(`after ${name}, ${lost.length} of ${kept.length} writes are lost`, lost.length === 0)
}

/** Adds the writes that must last to `kept`. Returns whether the cut has lost the page cache. */
async function suffer(
  cluster: Cluster,
  clients: readonly Client[],
  name: string,
  kept: Write[],
): Promise<boolean> {
  const home = await gatherVolumes(cluster)
  const mirror = cluster.host(home === cluster.host(2) ? 3 : 2)
  await untilAnswering(clients)
  const writes: Write[] = []
  const stop = new AbortController()
  for (const client of clients) void keepWriting(client, writes, stop.signal)
  await waitFor('a write to each program', START_MS, async () =>
    clients.every((client) => writes.some((each) => each.client === client)) ? true : undefined,
  ).catch((error: unknown) => {
    stop.abort()
    throw error
  })
  await delay(SAFE_MS)
  const listedWallMs = Date.now()
  const filled = await listFilled(home)
  await delay(SAFE_MS + randomInt(3 * SECOND_MS))

  // The link goes first, so nothing reaches the mirror while the host's processes are killed.
  const witness = join(`${STACK}_redis`, '_data', `witness-${listedWallMs}`)
  writeFileSync(join(folderOf(home), witness), 'in memory')
  cluster.setLink(home, false)
  const cutMs = performance.now()
  stop.abort()
  cluster.cutPower(home)

  for (const volume of VOLUMES)
    await untilVolume(cluster, volume, 'to fail over', (status) => nameHome(status) === mirror.name)
  await Promise.all([cluster.start(home), untilAnswering(clients)])
  const seconds = Math.round((performance.now() - cutMs) / SECOND_MS)
  const isOld = ({ acknowledgedMs }: Write): boolean => acknowledgedMs <= cutMs - SAFE_MS
  const lost = await listLost(writes)
  const empty = filled.filter((path) => {
    const stat = statSync(join(folderOf(mirror), path), { throwIfNoEntry: false })
    return stat?.size === 0 && stat.mtimeMs < listedWallMs
  })
  const losses = Map.groupBy(lost, ({ client }) => client.name)
    .entries()
    .map(([program, own]) => {
      const ageMs = cutMs - Math.min(...own.map(({ acknowledgedMs }) => acknowledgedMs))
      return `${own.length} of ${program} from the last ${Math.ceil(ageMs)} ms`
    })
  print(
    `${name}: all answer after ${seconds} s; of ${writes.length} writes, lost ${[...losses].join(', ') || 'none'}; of ${filled.length} files, empty ${empty.join(', ') || 'none'}`,
    !lost.some(isOld) && empty.length === 0,
  )
  kept.push(...writes.filter((each) => !lost.includes(each)))
  return readText(join(folderOf(mirror), witness)) === ''
}

/** Returns the home of all volumes, once their mirrors are in sync. The managers may have spread them. */
async function gatherVolumes(cluster: Cluster): Promise<Host> {
  await cluster.untilReady(cluster.host(1), cluster.hosts.length)
  for (;;) {
    for (const name of VOLUMES) await untilCopied(cluster, name)
    const homes = await Promise.all(VOLUMES.map((name) => findHome(cluster, name)))
    const home = defined(homes[0], 'there are volumes')
    const stray = VOLUMES.find((_, at) => homes[at] !== home)
    if (stray === undefined) return home
    await mustTsswarm(cluster.host(1), 'volume', 'move', stray, home.name)
  }
}

async function findHome(cluster: Cluster, volume: string): Promise<Host> {
  const status = await untilVolume(
    cluster,
    volume,
    'to rest on a home',
    (each) => nameHome(each) && each['Operation'] === undefined,
  )
  const home = cluster.hosts.find(({ name }) => name === nameHome(status))
  return defined(home, 'the home is a host')
}

function nameHome(status: Readonly<Record<string, unknown>>): unknown {
  return asJson(status['Home'])['Node']
}

function folderOf({ stateDirectory }: Host): string {
  return join(stateDirectory, 'volumes', 'named')
}

async function listFilled(home: Host): Promise<readonly string[]> {
  const folders = VOLUMES.map((name) => `${name}/_data/`)
  const args = [...folders, '-ignore_readdir_race', '-type', 'f', '-size', '+0']
  const options = { cwd: folderOf(home), maxBuffer: 1 << 26 }
  return (await promisify(execFile)('find', args, options)).stdout.trim().split('\n')
}

async function write(client: Client): Promise<Write> {
  const id = `w${randomBytes(8).toString('hex')}`
  const receipt = await client.write(id)
  return { client, id, receipt, acknowledgedMs: performance.now() }
}

async function keepWriting(client: Client, writes: Write[], signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const done = await write(client).catch(() => undefined)
    if (done !== undefined && !signal.aborted) writes.push(done)
    await delay(WRITE_PAUSE_MS)
  }
}

function untilAnswering(clients: readonly Client[]): Promise<readonly Write[]> {
  const attempt = (client: Client): Promise<Write | undefined> =>
    raceTimeout(
      write(client).catch(() => undefined),
      ATTEMPT_MS,
    )
  return Promise.all(
    clients.map((client) => waitFor(`${client.name} to answer`, START_MS, () => attempt(client))),
  )
}

async function listLost(writes: readonly Write[]): Promise<readonly Write[]> {
  const findLost = async ([client, own]: [Client, Write[]]): Promise<readonly Write[]> => {
    const has = await client.openCheck()
    const lost = []
    for (const each of own) if (!(await has(each.id, each.receipt))) lost.push(each)
    return lost
  }
  const lists: (readonly Write[])[] = []
  // A move that spreads the volumes may stop a program for a moment.
  for (const group of Map.groupBy(writes, ({ client }) => client))
    lists.push(
      await waitFor(`the data of ${group[0].name}`, START_MS, () =>
        findLost(group).catch(() => undefined),
      ),
    )
  return lists.flat()
}

async function silenceRedis(cluster: Cluster): Promise<void> {
  const manager = cluster.host(1)
  await closeRedisPort(manager.address)
  const line = await waitFor('doctor to report a closed port', START_MS, async () => {
    const { stdout } = await tsswarm(manager, ['doctor'])
    return /^.*_redis" does not answer.*$/m.exec(stdout)?.[0]
  })
  print(`doctor reports a closed port: ${line.trim()}`, true)
}

function print(result: string, isMet: boolean): void {
  const seconds = String(Math.round(performance.now() / SECOND_MS)).padStart(5)
  process.stdout.write(`${seconds} s  ${isMet ? 'ok    ' : 'MISSED'} ${result}\n`)
  if (!isMet) process.exitCode = 1
}
