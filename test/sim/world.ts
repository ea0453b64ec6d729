/**
 * A simulated cluster built from one seed: its hosts, network, clock and event trace, and any
 * violations found. This class provides all random number generators, so the same seed always
 * produces the same run.
 */
import { type DiskErrorKind, isDiskError } from '../../lib/disk.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { newSeededRandom, type SeededRandom } from '../../lib/random.ts'
import { defaultClusterSpec, newCluster, newNode } from '../../manager/ca/ca.ts'
import { certificateLife, isValidAt } from '../../manager/ca/certificate-life.ts'
import { persistAll } from '../../manager/consensus/persist.ts'
import { newBootstrapSnapshot } from '../../manager/consensus/raft-config.ts'
import { localCaller } from '../../manager/manager.ts'
import { newRaftId } from '../../manager/member-join.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import type { Message } from '../../manager/raft/message.ts'
import { openWal } from '../../manager/wal/wal.ts'
import { emptyWriteReply, type WriteReply, type WriteRequest } from '../../proto/gen/control.ts'
import type { ManagerAddress } from '../../proto/gen/dispatcher.ts'
import { type Cluster, emptyCluster } from '../../proto/gen/objects.ts'
import type { Member } from '../../proto/gen/types.ts'
import type { AilmentRates } from './ailment.ts'
import { Atlas } from './atlas.ts'
import type { Caller } from './call.ts'
import { certify, newRoot, type SimCertificate } from './certificate.ts'
import { Checkers } from './checkers/checkers.ts'
import { History } from './checkers/history.ts'
import type { Line } from './coverage.ts'
import { SimulatedCrash } from './disk.ts'
import { Lanes } from './lanes.ts'
import { SimNetwork } from './network.ts'
import { SimRuntime } from './runtime.ts'
import { Schedule } from './schedule.ts'
import { SimNode } from './sim-node.ts'
import { SnapshotWatch } from './snapshot-watch.ts'
import { VolumeHost } from './volumes/host.ts'
import type { Backup, DataWatcher } from './volumes/surroundings.ts'

/**
 * The random parameters of a simulated run: fault rates, delays and size limits. Each seed draws
 * its own values, so that the runs test very different conditions.
 */
export type Rates = {
  readonly loss: number
  readonly duplication: number
  readonly delayMeanMs: number
  readonly spike: number
  readonly diskDelayMeanMs: number
  readonly prepareFailure: number
  readonly exitPerMinute: number
  readonly ignoresTerm: number
  readonly ailments: AilmentRates
  readonly jobFailure: number
  /**
   * A snapshot is taken every `snapshotEntries` log entries, and `keepEntries` older entries are
   * kept in the log.
   */
  readonly snapshotEntries: number
  readonly keepEntries: number
  /**
   * The maximum size of the log entries in one Raft message, in bytes. The first entry is always
   * included, so a limit of 1 byte gives one entry per message.
   */
  readonly messageBytes: number
  readonly certLifeMs: number
  /**
   * How many bytes of committed entries may be queued for the main thread. If the value is 1, the
   * main thread gets one entry at a time.
   */
  readonly committedBytes: number
  /** Mean time between two faults. */
  readonly faultEveryMs: number
  /** The mean latency of a message between a manager's main thread and its consensus thread. */
  readonly threadTurnMeanMs: number
}

/**
 * The inputs for signing a certificate: the node's role, and the time on the signing manager's
 * clock.
 */
type Signing = { readonly role: 'worker' | 'manager'; readonly wallMs: number }

export type Origin = { readonly clusterVersion: number; readonly isProduction: boolean }

const DAY_MS = 24 * 3_600_000
const DISK_ERRORS: readonly DiskErrorKind[] = ['enospc', 'eio', 'not-found', 'exists', 'denied']

export class World {
  readonly seed: number
  readonly schedule: Schedule = new Schedule()
  readonly random: SeededRandom
  readonly rates: Rates
  readonly network: SimNetwork
  readonly lanes: Lanes
  readonly nodes: Map<string, SimNode> = new Map()
  readonly checkers: Checkers
  readonly history: History = new History()
  readonly atlas: Atlas
  cluster: Cluster | undefined
  /** How `init` creates the cluster. */
  origin: Origin = { clusterVersion: CLUSTER_VERSION, isProduction: true }
  /** The backups of volumes, the oldest one first. */
  readonly backups: Backup[] = []
  /**
   * The coverage statistics of this simulation. They count how often each kind of fault and each
   * important event, such as an election, has occurred.
   */
  readonly coverage: Map<Line, number> = new Map()
  /**
   * The ids of the nodes that recover when the fault phase ends. The other nodes stay broken.
   * Undefined if all nodes recover.
   */
  core: ReadonlySet<string> | undefined
  /**
   * Whether the simulator has stopped injecting faults. If so, new nodes get a container runtime
   * without random failures.
   */
  isHealed = false
  /**
   * Managers that the simulated operator considers permanently lost. They stay down until the
   * operator lets them start again.
   */
  readonly lost: Set<string> = new Set()
  /**
   * The number of `--force-new-cluster` recoveries so far. It is part of the seed for each
   * recovery's random generator, so that no two recoveries get the same random numbers.
   */
  forces = 0
  /** Nodes that were removed and will not return. */
  readonly retired: Set<string> = new Set()
  /** Nodes that have a clone (a second host with the same identity), or had one recently. */
  readonly cloned: Set<string> = new Set()
  /**
   * Nodes that ever had a clone (a second host with the same identity). The store may still contain
   * task statuses that the clone reported. The original host corrects them after its agent receives
   * a complete task list.
   */
  readonly wereCloned: Set<string> = new Set()
  #clones = 0
  readonly snapshots: SnapshotWatch
  /**
   * A one-shot callback, called with the first node that enters a joint configuration during a
   * membership change.
   */
  onJoint: ((node: SimNode) => void) | undefined
  /** Services whose containers exit right after they start. */
  readonly crashLoops: Set<string> = new Set()
  /**
   * After `--force-new-cluster`, several managers of the old Raft group could form a quorum again.
   * If this is true, the simulator lets them run at the same time. Only some tests set it.
   */
  letsOldGroupsAnswer = false
  /**
   * Returns whether to drop a Raft message. By default, none are dropped. Tests may override this
   * function.
   */
  drops: (message: Message) => boolean = () => false
  #onTrace: ((line: string) => void) | undefined
  #hash = 0x811c9dc5
  #lines = 0
  #recent: string[] = []
  #violations: string[] = []

  constructor(seed: number, onTrace?: (line: string) => void) {
    this.seed = seed
    this.random = newSeededRandom(seed)
    this.#onTrace = onTrace
    this.rates = drawRates(this.random.split('rates'))
    this.network = new SimNetwork(this.schedule, {
      random: this.random.split('network'),
      rates: this.rates,
      reached: (name) => this.reached(name),
    })
    this.lanes = new Lanes(this.schedule, this.network)
    this.checkers = new Checkers(this)
    this.atlas = new Atlas(this)
    this.snapshots = new SnapshotWatch(this)
    this.trace(`rates ${JSON.stringify(this.rates)}`)
  }

  /**
   * The correct wall-clock time in the simulation. It starts at a fixed date and advances with the
   * simulated time.
   */
  wallMs(): number {
    return 1_900_000_000_000 + Math.floor(this.schedule.nowMs)
  }

  /**
   * The tsswarm feature version that the cluster uses. It increases once all managers support a
   * newer version, and it never decreases. Before the cluster is created, the value is
   * that of `origin`.
   */
  get clusterVersion(): number {
    const [cluster] = this.checkers.reference.view().clusters.list()
    return cluster?.clusterVersion ?? this.origin.clusterVersion
  }

  /** Adds a line to the trace. Two runs of the same seed must produce the same trace hash. */
  trace(line: string): void {
    const text = `${this.schedule.nowMs.toFixed(3)} ${line}`
    for (let at = 0; at < text.length; at++)
      this.#hash = Math.imul(this.#hash ^ text.charCodeAt(at), 0x01000193) >>> 0
    this.#lines++
    this.#recent.push(text)
    if (this.#recent.length > 8_000) this.#recent.splice(0, 4_000)
    this.#onTrace?.(text)
  }

  get hash(): string {
    return `${this.#hash.toString(16).padStart(8, '0')}/${this.#lines}`
  }

  /** Records a violation, which ends the run before the next event. */
  violation(message: string): void {
    this.trace(`VIOLATION ${message}`)
    this.#violations.push(message)
  }

  get violations(): readonly string[] {
    return this.#violations
  }

  recent(count: number): readonly string[] {
    return this.#recent.slice(-count)
  }

  /**
   * Adds one occurrence of a fault or an important event, such as an election, to the coverage
   * statistics. Call it both for injected faults and for those that arise by chance.
   */
  reached(name: Line): void {
    this.coverage.set(name, (this.coverage.get(name) ?? 0) + 1)
  }

  /**
   * Whether the error comes from a disk failure or from a crash during a disk operation. `atlas.ts`
   * handles errors from damaged logs.
   */
  isDiskFault(error: unknown): boolean {
    return error instanceof SimulatedCrash || DISK_ERRORS.some((kind) => isDiskError(error, kind))
  }

  diskDelayMs(node: SimNode): number {
    const meanMs = Math.max(this.rates.diskDelayMeanMs, node.diskSlowMs)
    return 0.1 - meanMs * Math.log(1 - this.random.fraction())
  }

  get watcher(): DataWatcher<VolumeHost> {
    return this.checkers.volumes
  }

  get jobFailure(): number {
    return this.isHealed ? 0 : this.rates.prepareFailure / 2
  }

  reach(fromId: string, toId: string): VolumeHost | undefined {
    const node = this.nodes.get(toId)
    const isCut = this.network.isCut(fromId, toId) || this.network.isCut(toId, fromId)
    return node?.isUp && !node.isPaused && !isCut ? node.volumes : undefined
  }

  findByRaftId(raftId: number): SimNode | undefined {
    for (const node of this.nodes.values()) if (node.raftId === raftId) return node
    return undefined
  }

  findByAddr(addr: string): SimNode | undefined {
    for (const node of this.nodes.values()) if (node.addr === addr) return node
    return undefined
  }

  listManagerAddrs(): readonly ManagerAddress[] {
    return [...this.nodes.values()]
      .filter((node) => node.raftId !== 0)
      .map((node) => ({ nodeId: node.id, addr: node.addr }))
  }

  listManagers(): readonly SimNode[] {
    return [...this.nodes.values()].filter((node) => node.isUp && node.manager !== undefined)
  }

  findLeader(): SimNode | undefined {
    return this.listManagers().find((node) => node.manager?.isLeading === true)
  }

  addNode(id: string): SimNode {
    const node = this.#newNode(id, this.random.split(id))
    node.version = this.clusterVersion
    this.nodes.set(id, node)
    return node
  }

  /**
   * Adds a clone: a second host with this host's identity and agent state, but without its
   * containers.
   */
  addClone(node: SimNode): SimNode {
    this.#clones++
    const copy = this.#newNode(node.id, this.random.split(`clone-${this.#clones}`))
    copy.isClone = true
    copy.volumes.isClone = true
    copy.claims = node.claims
    copy.managers = node.managers
    copy.disk.restore('agent', node.disk.snapshotDirectory('agent'))
    this.cloned.add(node.id)
    this.wereCloned.add(node.id)
    return copy
  }

  #newNode(id: string, random: SeededRandom): SimNode {
    const volumes = new VolumeHost(this, id, this.random.split(`volumes ${id}`))
    const runtime = new SimRuntime({
      nodeId: id,
      volumes,
      schedule: this.schedule,
      random: random.split('runtime'),
      rates: {
        prepareFailure: this.rates.prepareFailure,
        startFailure: this.rates.prepareFailure / 2,
        exitPerMinute: this.rates.exitPerMinute,
        ignoresTerm: this.rates.ignoresTerm,
        ailments: this.rates.ailments,
        jobFailure: this.rates.jobFailure,
        hasBrokenImages: true,
      },
      world: {
        violation: (message) => this.violation(message),
        reached: (name) => this.reached(name),
        isCrashLooping: (serviceId) => this.crashLoops.has(serviceId),
      },
    })
    if (this.isHealed) runtime.heal()
    return new SimNode(this, id, { random, log: this.#logOf(id), runtime, volumes })
  }

  /**
   * Creates the first manager, as `tsswarm init` does. It writes a Raft log with one voter, and
   * then creates the cluster object.
   */
  init(id: string, certLifeMs: number = this.rates.certLifeMs): SimNode {
    const node = this.addNode(id)
    const random = this.random.split('init')
    node.raftId = newRaftId({ members: [], random })
    const { wal } = openWal(node.disk, 'raft', {
      identity: { clusterId: 'simulated', raftId: node.raftId },
      keys: { currentId: 1, keys: new Map([[1, new Uint8Array(32).fill(7)]]) },
      random,
      segmentBytes: 32 * 1024,
    })
    const member: Member = {
      raftId: node.raftId,
      nodeId: id,
      raftAddr: node.raftAddr,
      addr: node.addr,
    }
    persistAll(wal, [
      {
        sequence: 1,
        hardState: { term: 1, vote: 0, commit: 1 },
        entries: [],
        snapshot: newBootstrapSnapshot(member),
        compaction: undefined,
        mustSync: true,
      },
    ])
    const root = newRoot(1)
    // Keep the log limits small, so that even short runs take and install snapshots.
    const spec = {
      ...defaultClusterSpec,
      snapshotIntervalEntries: this.rates.snapshotEntries,
      logEntriesForSlowFollowers: this.rates.keepEntries,
      nodeCertExpiryMs: certLifeMs,
    }
    const { clusterVersion, isProduction } = this.origin
    const fresh = newCluster(root, spec, random)
    this.cluster = { ...fresh, clusterVersion, ...(!isProduction && { production: undefined }) }
    const claims = this.#newClaims(this.cluster, id, { role: 'manager', wallMs: this.wallMs() })
    node.claims = claims
    node.managers = this.listManagerAddrs()
    node.boot()
    const created = newNode(id, 'manager', {
      availability: 'active',
      certificatePem: 'certificate',
      expiresMs: claims.notAfterMs,
    })
    this.retry(() => node, {
      caller: localCaller,
      body: { kind: 'clusterCreate', clusterCreate: { cluster: this.cluster, node: created } },
    })
    return node
  }

  /**
   * Joins a node to the cluster with a token. The join fails if a manager with a wrong clock signs
   * an invalid certificate. The node then retries later with the same id. This is a simplification:
   * a real node would get a new id.
   */
  join(id: string, role: 'worker' | 'manager'): SimNode {
    const node = this.addNode(id)
    let claims = this.#claimsOf(id, { role, wallMs: this.wallMs() })
    this.retry(
      () => {
        // The new node needs a working manager to join. Some managers stay broken even after fault
        // injection has ended.
        const signer = this.anyManager(({ id: manager }) => this.core?.has(manager) !== false)
        if (signer === undefined) return undefined
        const signed = this.#claimsOf(id, { role, wallMs: signer.wallMs() })
        if (!isValidAt(signed, this.wallMs())) return undefined
        claims = signed
        return signer
      },
      () => ({
        caller: { nodeId: '', role: 'worker' },
        body: {
          kind: 'certificateIssue',
          certificateIssue: {
            token: this.tokenOf(role),
            nodeId: id,
            role,
            certificatePem: 'certificate',
            expiresMs: claims.notAfterMs,
            availability: 'active',
            rootDigest: '',
          },
        },
      }),
      () => {
        if (node.claims !== undefined || this.nodes.get(id) !== node) return
        node.claims = claims
        node.managers = this.listManagerAddrs()
        node.boot()
      },
    )
    return node
  }

  tokenOf(role: 'worker' | 'manager'): string {
    const [cluster] = this.checkers.reference.view().clusters.list()
    const rootCa = cluster?.rootCa ?? this.cluster?.rootCa
    return (role === 'manager' ? rootCa?.managerToken : rootCa?.workerToken) ?? ''
  }

  #claimsOf(nodeId: string, signing: Signing): SimCertificate {
    const [cluster] = this.checkers.reference.view().clusters.list()
    return this.#newClaims(cluster ?? this.cluster ?? emptyCluster, nodeId, signing)
  }

  #newClaims(cluster: Cluster, nodeId: string, { role, wallMs }: Signing): SimCertificate {
    const claims = { nodeId, role, clusterId: cluster.id, ...certificateLife(cluster, wallMs) }
    return certify(claims, cluster.rootCa)
  }

  anyManager(isAsked: (node: SimNode) => boolean = () => true): SimNode | undefined {
    const managers = this.listManagers().filter(isAsked)
    return managers[this.random.integer(Math.max(1, managers.length))]
  }

  /** Retries a request until it succeeds, as joining nodes and administrators do. */
  retry(
    at: () => SimNode | undefined,
    request: WriteRequest | (() => WriteRequest),
    done: (reply: WriteReply) => void = () => undefined,
    isWanted: () => boolean = () => true,
  ): void {
    const again = (): void =>
      this.schedule.after(200 + this.random.integer(300), () =>
        this.retry(at, request, done, isWanted),
      )
    const node = at()
    if (node === undefined || !isWanted()) {
      if (!isWanted()) return
      again()
      return
    }
    const answer: Caller<WriteReply> = (outcome) => {
      if (!(outcome instanceof SwarmError)) done(outcome)
      else if (outcome.code === 'already-exists') done({ ...emptyWriteReply, id: '' })
      else again()
    }
    node.write(typeof request === 'function' ? request() : request, false, answer)
  }

  /**
   * Called when the node's Raft layer reports the current members. Simulates opening a connection
   * to each other member, unless that member is down or the link is cut.
   */
  membersSeen(node: SimNode, members: readonly Member[]): void {
    for (const member of members) {
      this.#meet(node, member.raftAddr)
      const peer = this.findByRaftId(member.raftId)
      if (peer?.manager === undefined || peer === node || peer.epoch !== node.epoch) continue
      if (this.network.isCut(node.id, peer.id) || this.network.isCut(peer.id, node.id)) continue
      this.schedule.after(3, () => {
        if (peer.manager !== undefined && peer.raftId === member.raftId && node.isUp)
          node.peerConnected(member.raftId)
      })
    }
  }

  /**
   * Opens any missing connections between Raft members, as the production code does when it
   * reconnects.
   */
  refreshPeers(): void {
    for (const node of this.listManagers())
      if (node.epoch < this.checkers.epoch)
        for (const { raftAddr } of node.manager?.status().members ?? []) this.#meet(node, raftAddr)
    for (const node of this.listManagers())
      for (const peer of this.listManagers())
        if (node !== peer && peer.raftId !== 0 && node.epoch === peer.epoch) {
          const isCut = this.network.isCut(node.id, peer.id) || this.network.isCut(peer.id, node.id)
          if (isCut) node.peerClosed(peer.raftId)
          else node.peerConnected(peer.raftId)
        }
  }

  /**
   * Simulates a manager connecting to a peer's Raft address. The peer may belong to a Raft group
   * that was created later by `--force-new-cluster`. In that case, the manager learns that its own
   * group is obsolete.
   */
  #meet(node: SimNode, raftAddr: string): void {
    for (const peer of this.nodes.values()) {
      if (peer.raftAddr !== raftAddr || peer.epoch <= node.epoch) continue
      if (peer.consensus === undefined || peer.isPaused) continue
      if (this.network.isCut(node.id, peer.id) || this.network.isCut(peer.id, node.id)) continue
      this.schedule.after(3, () => node.shutOut(peer.epoch))
    }
  }

  restartLater(node: SimNode): void {
    this.schedule.after(500 + this.random.integer(4_000), () => {
      if (!node.isUp) this.restart(node)
    })
  }

  restart(node: SimNode): void {
    // A node that has not joined yet, or has left, has no daemon to start.
    if (node.claims === undefined || this.nodes.get(node.id) !== node) return
    if (this.core?.has(node.id) === false || this.lost.has(node.id)) return
    this.trace(`${node.id} starts`)
    node.boot()
    this.refreshPeers()
  }

  /** Runs events until `untilMs` or the first violation. */
  run(untilMs: number): void {
    while (this.#violations.length === 0 && this.schedule.step(untilMs));
  }

  #logOf(id: string): Log {
    const at =
      (level: string) =>
      (fields: Readonly<Record<string, unknown>>, message: string): void =>
        this.trace(`${id} ${level} ${message} ${JSON.stringify(fields)}`)
    const log: Log = {
      error: (fields, message) => {
        at('error')(fields, message)
        if (message.includes('assertion') || message.includes('set aside'))
          this.violation(`${id}: ${message} ${JSON.stringify(fields)}`)
      },
      warn: (fields, message) => {
        at('warn')(fields, message)
        const manager = this.nodes.get(id)
        if (message !== 'cloned identity found' || manager === undefined) return
        const agent = { nodeId: String(fields['node']), instance: String(fields['refused']) }
        this.checkers.refusedClone(agent, manager)
      },
      info: (fields, message) => {
        at('info')(fields, message)
        const manager = this.nodes.get(id)
        if (
          message === 'node marked as down' &&
          fields['reason'] === 'heartbeat failure' &&
          manager
        )
          this.checkers.turnedDown(String(fields['node']), manager)
      },
      debug: this.#onTrace === undefined ? () => undefined : at('debug'),
      trace: () => undefined,
      child: () => log,
    }
    return log
  }
}

function drawRates(random: SeededRandom): Rates {
  const pick = <T>(...choices: readonly T[]): T => choices[random.integer(choices.length)] as T
  return {
    loss: pick(0, 0, 0.01, 0.05, 0.3),
    duplication: pick(0, 0, 0.05, 0.3),
    delayMeanMs: pick(0.5, 2, 10, 30),
    spike: pick(0, 0, 0.001, 0.01),
    diskDelayMeanMs: pick(0.1, 1, 10),
    prepareFailure: pick(0, 0.02, 0.2),
    exitPerMinute: pick(0, 0.1, 0.5),
    ignoresTerm: pick(0, 0, 0.1, 0.5),
    ailments: {
      stillborn: pick(0, 0, 0.2, 0.5),
      sickPerMinute: pick(0, 0.1, 0.5),
      falseAlarm: pick(0, 0, 0.1),
    },
    snapshotEntries: pick(200, 200, 50, 15),
    keepEntries: pick(20, 20, 5, 0),
    messageBytes: pick(1 << 20, 1 << 20, 2_000, 1),
    faultEveryMs: pick(3_000, 8_000, 20_000),
    certLifeMs: pick(90 * DAY_MS, 90 * DAY_MS, 2 * DAY_MS),
    committedBytes: pick(8 << 20, 8 << 20, 4_000, 1),
    threadTurnMeanMs: pick(0.1, 1, 1, 4),
    jobFailure: pick(0, 0.2, 0.5),
  }
}
