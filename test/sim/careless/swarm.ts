/** The careless operator's swarm: three or four hosts, their network and managers, and the checkers. */
import { type Log, silentLog } from '../../../lib/log.ts'
import { newSeededRandom, type SeededRandom } from '../../../lib/random.ts'
import { defaultClusterSpec, newCluster, newNode } from '../../../manager/ca/ca.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import type { NodeRole } from '../../../proto/gen/types.ts'
import { storeWith } from '../../build.ts'
import { newRoot } from '../certificate.ts'
import { SlotWriterChecker } from '../checkers/slot-writers.ts'
import { Lanes } from '../lanes.ts'
import { SimNetwork } from '../network.ts'
import { Schedule } from '../schedule.ts'
import type { VolumeHost } from '../volumes/host.ts'
import type { Backup, Surroundings } from '../volumes/surroundings.ts'
import { drawBy } from '../workload/draw.ts'
import { Claims } from './claims.ts'
import { Expiries } from './expiries.ts'
import { Group } from './group.ts'
import { Host } from './host.ts'
import { Ledger } from './ledger.ts'
import { Points } from './points.ts'
import { Told } from './told.ts'

const START_WALL_MS = 1_900_000_000_000
export const EXPIRES_WALL_MS = 2_000_000_000_000
const TICK_MS = 250
/** The stories from this seed on have mirrors. */
export const MIRROR_SEEDS_FROM = 200_000
/** The stories from this seed on have production settings, and a Compose file without settings. */
export const PRODUCTION_SEEDS_FROM = 300_000
/** The stories from this seed on also have a preview. */
export const PREVIEW_SEEDS_FROM = 400_000
export const IMPORT_SEEDS_FROM = 500_000
/** In the stories from this seed on, disks hang, get bad sectors and rot. */
export const DISK_SEEDS_FROM = 600_000
/** In the stories from this seed on, hosts keep checkpoints, and the operator goes back to them. */
export const CHECKPOINT_SEEDS_FROM = 700_000
/** In the stories from this seed on, deployments run migrations, and the leader's clock jumps. */
export const RELEASE_SEEDS_FROM = 800_000
/** One in so many of those stories has little else. */
export const RELEASE_SEEDS_EVERY = 4

export class Swarm implements Surroundings<VolumeHost> {
  readonly schedule: Schedule = new Schedule()
  readonly network: SimNetwork
  readonly lanes: Lanes
  readonly hosts: readonly Host[]
  readonly backups: Backup[] = []
  readonly told: Told = new Told(this)
  readonly watcher: Ledger = new Ledger(this)
  readonly writers: SlotWriterChecker = new SlotWriterChecker()
  readonly points: Points = new Points(this)
  /** Present only in the stories with checkpoints. */
  readonly checkpointWatcher: Points | undefined
  readonly claims: Claims = new Claims(this)
  readonly expiries: Expiries = new Expiries(this)
  readonly violations: Set<string> = new Set()
  /** How often each command, fault and operation has occurred. */
  readonly counts: Map<string, number> = new Map()
  readonly log: Log = {
    ...silentLog,
    error: (fields, message) => this.violation(`${message} ${JSON.stringify(fields)}`),
    child: () => this.log,
  }
  readonly isTraced: boolean
  readonly hasMirrors: boolean
  readonly hasProduction: boolean
  readonly hasPreviews: boolean
  readonly hasImports: boolean
  readonly hasDiskFaults: boolean
  readonly hasReleases: boolean
  readonly isAboutReleases: boolean
  group: Group
  jobFailure: number
  repositoryDownUntilMs = 0
  /** By how much any clock has ever been ahead. */
  readonly #offsetsMs = new Set([0])
  readonly #random: SeededRandom
  readonly #onTrace: ((line: string) => void) | undefined
  #splits = 0
  readonly #firstClusterMs: number

  constructor(seed: number, onTrace: ((line: string) => void) | undefined) {
    this.#random = newSeededRandom(`careless ${seed}`)
    this.#onTrace = onTrace
    this.hasMirrors = seed >= MIRROR_SEEDS_FROM
    this.hasProduction = seed >= PRODUCTION_SEEDS_FROM
    this.hasPreviews = seed >= PREVIEW_SEEDS_FROM
    this.hasImports = seed >= IMPORT_SEEDS_FROM
    this.hasDiskFaults = seed >= DISK_SEEDS_FROM
    this.checkpointWatcher = seed >= CHECKPOINT_SEEDS_FROM ? this.points : undefined
    this.hasReleases = seed >= RELEASE_SEEDS_FROM
    this.isAboutReleases = this.hasReleases && seed % RELEASE_SEEDS_EVERY === 0
    this.isTraced = onTrace !== undefined
    const draw = drawBy(this.#random)
    const rates = { loss: 0, duplication: 0, delayMeanMs: draw(1, 10), spike: 0 }
    this.network = new SimNetwork(this.schedule, {
      random: this.newRandom(),
      rates,
      reached: () => undefined,
    })
    this.lanes = new Lanes(this.schedule, this.network)
    this.jobFailure = draw(0, 0, 0.05)
    this.hosts = Array.from({ length: draw(3, 3, 4) }, (_, at) => new Host(this, at + 1))
    const managers = this.hosts.slice(0, draw(1, 3))
    const cluster = {
      ...newCluster(newRoot(1), defaultClusterSpec, this.#random),
      clusterVersion: CLUSTER_VERSION,
    }
    const nodes = this.hosts.map((host) =>
      newHostNode(host.nodeId, managers.includes(host) ? 'manager' : 'worker'),
    )
    this.group = new Group(this, storeWith({ clusters: [cluster], nodes }), managers)
    this.#firstClusterMs = this.group.view.timeMs
  }

  get isRepositoryDown(): boolean {
    return this.schedule.nowMs < this.repositoryDownUntilMs
  }

  /** Reads the clock of a node, or else a clock that is right. */
  wallMs(nodeId?: string): number {
    const { clockOffsetMs = 0 } = this.findHost(nodeId) ?? {}
    return START_WALL_MS + Math.floor(this.schedule.nowMs) + clockOffsetMs
  }

  setClock(host: Host, offsetMs: number): void {
    host.clockOffsetMs = offsetMs
    this.#offsetsMs.add(offsetMs)
  }

  /** The cluster time stands still without a leader. If a clock is wrong too, nothing measures that time. */
  get unmeasuredMs(): number {
    const lagMs = this.schedule.nowMs - (this.group.view.timeMs - this.#firstClusterMs)
    return Math.min(lagMs, Math.max(...this.#offsetsMs) - Math.min(...this.#offsetsMs))
  }

  /** Returns the simulated times at which a clock may have shown this. */
  listTimes(wallMs: number): readonly number[] {
    return [...this.#offsetsMs]
      .map((offsetMs) => wallMs - START_WALL_MS - offsetMs)
      .filter((ms) => ms >= 0 && ms <= this.schedule.nowMs)
  }

  newRandom(): SeededRandom {
    return this.#random.split(String(++this.#splits))
  }

  findHost(nodeId: string | undefined): Host | undefined {
    return this.hosts.find((host) => host.nodeId === nodeId)
  }

  reach(fromId: string, toId: string): VolumeHost | undefined {
    const to = this.findHost(toId)
    return this.findHost(fromId)?.reaches(to) ? to?.volumes : undefined
  }

  answers(fromId: string, to: string): boolean {
    const from = this.findHost(fromId)
    const host = this.hosts.find(({ nodeId, addr }) => to === nodeId || to.startsWith(`${addr}:`))
    return (
      from !== undefined && host?.hasPower === true && !this.network.isCut(from.name, host.name)
    )
  }

  run(ms: number): void {
    for (const untilMs = this.schedule.nowMs + ms; this.schedule.nowMs < untilMs;) {
      const tickMs = this.schedule.nowMs + TICK_MS
      while (this.schedule.step(tickMs));
      this.group.tick()
      for (const host of this.hosts) host.tick()
    }
  }

  trace(line: string): void {
    this.#onTrace?.(`${(this.schedule.nowMs / 1_000).toFixed(3)} ${line}`)
  }

  count(what: string, times = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + times)
  }

  violation(message: string): void {
    this.trace(`VIOLATION ${message}`)
    this.violations.add(message)
  }
}

export function newHostNode(id: string, role: NodeRole): Node {
  return newNode(id, role, {
    availability: 'active',
    certificatePem: 'certificate',
    expiresMs: EXPIRES_WALL_MS,
  })
}
