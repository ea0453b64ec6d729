/** The faults that a `Database` must survive. Each ends with all hosts up and the clients writing. */
import { type Host, sleep } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { asJson, asList, type Cluster } from './cluster.ts'
import { type Database, untilCopied } from './database.ts'
import type { Row } from './row-writer.ts'

export const VICTIMS = ['leader', 'source', 'target'] as const
export const PHASES = ['preparing', 'stopping', 'finishing'] as const

export type MoveFault = {
  readonly victim: (typeof VICTIMS)[number]
  readonly phase: (typeof PHASES)[number]
}

/** Cuts a host's power during a move. Returns the move's error, which is empty if it succeeded. */
export async function interruptMove(
  cluster: Cluster,
  database: Database,
  fault: MoveFault,
): Promise<string> {
  const hosts = await castRoles(cluster, database)
  await database.tsswarm('volume', 'move', '--detach', database.volume, hosts.target.name)
  // A phase can be shorter than the pause of `waitFor`. If it is missed anyway, the move is repeated.
  for (;;) {
    const path = `/tsswarm/v1/volumes/${database.volume}`
    const { Operation } = asJson(await cluster.call(hosts.leader, 'GET', path))
    if (Operation === undefined) return interruptMove(cluster, database, fault)
    if (asJson(Operation)['Phase'] === fault.phase) break
  }
  cluster.cutPower(hosts[fault.victim])
  const { Outcomes } = await database.until('to end its move', ({ Operation }) => !Operation)
  await cluster.start(hosts[fault.victim])
  await cluster.untilReady(hosts.leader, cluster.hosts.length)
  await database.untilWritten()
  return String(asList(Outcomes).at(-1)?.['Error'] ?? '')
}

/** Gives each role its own host. */
async function castRoles(
  cluster: Cluster,
  database: Database,
): Promise<Readonly<Record<MoveFault['victim'], Host>>> {
  const [source, leader] = [await database.home(), await cluster.leader()]
  const target = cluster.hosts.find((host) => host !== source && host !== leader)
  if (source !== leader) return { leader, source, target: defined(target, 'there are three hosts') }
  await cluster.end(leader, 'SIGTERM')
  await cluster.start(await cluster.leader().then(() => leader))
  await cluster.untilReady(leader, cluster.hosts.length)
  return castRoles(cluster, database)
}

export type Failover = {
  readonly home: Host
  readonly standby: string
  /** When the home lost its power or its network. */
  readonly cutMs: number
  /** The first row that the standby acknowledged. */
  readonly first: Row
}

/** Cuts the home off `lateMs` after a copy. It returns when its standby has taken over. */
export async function loseHome(
  cluster: Cluster,
  database: Database,
  cut: 'power' | 'network',
  lateMs = 0,
): Promise<Failover> {
  const home = await database.home()
  const { server } = await database.untilWritten()
  const standby = await untilCopied(cluster, database.volume)
  await sleep(lateMs)
  const cutMs = performance.now()
  if (cut === 'power') cluster.cutPower(home)
  else cluster.setLink(home, false)
  const first = await database.untilWritten(server)
  if (cut === 'power') await cluster.start(home)
  else cluster.setLink(home, true)
  await cluster.untilReady(home, cluster.hosts.length)
  return { home, standby, cutMs, first }
}
