/**
 * ManagerRole starts and stops the components that run only on managers: the consensus thread, the
 * manager's state machine, and the gRPC listener for other nodes. It also runs the brokers that
 * collect logs, collect resource usage, and connect users to containers, and it gets the
 * certificates of routes.
 */
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { barredUntilMs, findRole } from '../../manager/ca/authorize.ts'
import { planJoin } from '../../manager/ca/ca.ts'
import type { MemberState } from '../../manager/consensus/consensus-interface.ts'
import { localCaller } from '../../manager/manager.ts'
import { changedId } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import type { DataKeys } from '../../manager/wal/seal.ts'
import type { CertificateReply } from '../../proto/gen/ca.ts'
import type { RaftHealth } from '../../proto/gen/container-streams.ts'
import { RAFT_PORT } from '../../rules/swarm-ports.ts'
import { IssuerShell, type IssuerShellOptions } from '../certificates/issuer-shell.ts'
import { USAGE_FOLDER } from '../identity/identity.ts'
import type { ImageServer } from '../images/image-server.ts'
import { parseAddress } from '../io/address.ts'
import { readClaims } from '../io/certificate.ts'
import { newExternalSigner } from '../io/external-ca.ts'
import { Listener } from '../io/listener.ts'
import type { MainLoop } from '../io/main-loop.ts'
import { API_GREETINGS, type TransportIdentity } from '../io/node-tls.ts'
import type { Signer } from '../io/signing.ts'
import { LogBroker } from '../logs/log-broker.ts'
import { NotifyShell } from '../notify/notify-shell.ts'
import { ProblemShell } from '../problems/problem-shell.ts'
import { AutoscalerShell } from '../usage/autoscaler-shell.ts'
import { HistoryFile } from '../usage/history-file.ts'
import { HistoryShell, readPeer } from '../usage/history-shell.ts'
import { RouteCollector } from '../usage/route-collector.ts'
import { UsageCollector } from '../usage/usage-collector.ts'
import { ConsensusPort } from './consensus-port.ts'
import { newExpiryAudit } from './expiry-audit.ts'
import {
  addBootstrapService,
  addMemberServices,
  type RpcHost,
  renewCertificateOf,
} from './manager-services.ts'
import { ManagerShell } from './manager-shell.ts'
import { ReleaseServer, type ReleaseServerOptions } from './release-server.ts'
import { newRollbackAudit } from './rollback-audit.ts'
import { StreamBroker } from './stream-broker.ts'
import { serveForwards } from './write-forwarding.ts'

/**
 * The manager takes a new snapshot of the cluster's state when the Raft log has grown by this many
 * entries, or by `SNAPSHOT_BYTES`, since the last snapshot.
 */
const SNAPSHOT_ENTRIES = 10_000
const SNAPSHOT_BYTES: number = 64 * 1024 * 1024
const KEEP_ENTRIES = 500
const POLL_MS = 20
const FAULTS_MAX = 100

export type ManagerRoleOptions = {
  readonly raftId: number
  readonly nodeId: string
  readonly clusterId: string
  readonly epoch: number
  readonly stateDirectory: string
  readonly listen: string
  readonly raftListen: string
  /** Returns the address that this manager currently advertises to agents. */
  readonly advertise: () => string
  /** Returns the addresses of the other managers that this node knows. */
  readonly listManagers: () => readonly string[]
  readonly keys: DataKeys
  readonly identity: () => TransportIdentity
  readonly loop: MainLoop
  readonly log: Log
  readonly signer: Signer
  readonly keeper: IssuerShellOptions['keeper']
  readonly audit: ReleaseServerOptions['audit']
  /** Serves a connection that a router has passed on for the API's host. */
  readonly serveApi: (connection: Duplex) => void
  readonly progress: SharedArrayBuffer
  readonly isDebug: boolean
  readonly onFatal: (error: unknown) => void
  readonly onMembers: (members: readonly MemberState[]) => void
  readonly onShutOut: (epoch: number) => void
  /** Serves this node's images to other nodes. Undefined if image sharing is disabled. */
  readonly images: ImageServer | undefined
}

export class ManagerRole {
  readonly shell: ManagerShell
  readonly logs: LogBroker
  readonly streams: StreamBroker
  readonly problems: ProblemShell
  readonly usage: UsageCollector
  readonly pastUsage: HistoryShell
  readonly routeUsage: RouteCollector
  readonly #scaling: AutoscalerShell
  readonly #issuer: IssuerShell
  readonly #notify: NotifyShell
  readonly #releases: ReleaseServer
  #options: ManagerRoleOptions
  #listener: Listener
  readonly #host: RpcHost
  #port: ConsensusPort | undefined
  /**
   * The deny list for Raft connections from former managers. It maps each node id to a time in
   * milliseconds. Only certificates that expire by that time are denied, because the node might be
   * promoted again and get a new one.
   */
  #denyList = new Map<string, number>()
  #isClosed = false

  constructor(options: ManagerRoleOptions) {
    this.#options = options
    const log = options.log.child({ component: 'manager' })
    this.shell = new ManagerShell({
      raftId: options.raftId,
      nodeId: options.nodeId,
      epoch: options.epoch,
      listManagers: options.listManagers,
      loop: options.loop,
      log,
      identity: options.identity,
      onFatal: options.onFatal,
      onMembers: options.onMembers,
      onQuorum: (raftId, status) => this.#notify.heard(raftId, status),
    })
    const { runner } = this.shell
    this.logs = new LogBroker({
      addr: options.advertise,
      loop: options.loop,
      view: () => this.shell.view(),
      command: (nodeId, command) => this.shell.command(nodeId, command),
    })
    this.streams = new StreamBroker({
      addr: options.advertise,
      command: (nodeId, command) => this.shell.command(nodeId, command),
    })
    this.#scaling = new AutoscalerShell({
      runner,
      view: () => this.shell.view(),
      isLeading: () => this.shell.status().isLeading,
      write: (scaleVerdict) =>
        this.shell.write({ caller: localCaller, body: { kind: 'scaleVerdict', scaleVerdict } }),
      log,
    })
    const collecting = {
      figures: this.#scaling.autoscaler.figures,
      view: () => this.shell.view(),
      open: (nodeId: string) => this.streams.open(nodeId),
      random: systemRandom,
      log,
    }
    this.problems = new ProblemShell({
      runner,
      nodeId: options.nodeId,
      view: () => this.shell.view(),
      readRaft: () => this.readRaftHealth(),
    })
    this.usage = new UsageCollector(
      { ...collecting, listRoutes: (nowMs) => this.routeUsage.book.list(nowMs) },
      (nodeId, health) => this.problems.report(nodeId, health),
    )
    this.pastUsage = new HistoryShell({
      history: this.usage.history,
      file: new HistoryFile(join(options.stateDirectory, USAGE_FOLDER), () => this.#options.keys),
      nodeId: options.nodeId,
      view: () => this.shell.view(),
      now: () => options.loop.now(),
      listMembers: () => this.shell.status().members,
      readPeer: (member, request, signal) => readPeer(member, options.identity(), request, signal),
      log,
    })
    this.routeUsage = new RouteCollector({
      runner,
      ...collecting,
      isLeading: () => this.shell.status().isLeading,
      write: (canaryVerdict) =>
        this.shell.write({
          caller: localCaller,
          body: { kind: 'canaryVerdict', canaryVerdict },
        }),
      problems: this.problems.watch,
      writeFailure: (routeVerdict) =>
        this.shell.write({ caller: localCaller, body: { kind: 'routeVerdict', routeVerdict } }),
    })
    this.#issuer = new IssuerShell({
      runner,
      view: () => this.shell.view(),
      isLeading: () => this.shell.status().isLeading,
      write: (routingChange) =>
        this.shell.write({ caller: localCaller, body: { kind: 'routingChange', routingChange } }),
      keeper: options.keeper,
      log: options.log.child({ component: 'certificates' }),
    })
    this.#notify = new NotifyShell({
      runner,
      ...options,
      view: () => this.shell.view(),
      status: () => this.shell.status(),
      problems: this.problems.watch,
      readLogs: (request) => this.logs.subscribe(request),
      write: (notifyChange) =>
        this.shell.write({ caller: localCaller, body: { kind: 'notifyChange', notifyChange } }),
      log: options.log.child({ component: 'notify' }),
    })
    this.#releases = new ReleaseServer({
      ...options,
      checkToken: (token) => planJoin(this.shell.view(), token, Date.now()),
      log,
    })
    this.#listener = new Listener({
      serveHttp: (socket, admit) => this.#releases.serve(socket, admit),
      serveApi: (socket) => {
        const { withLeader, withoutLeader } = API_GREETINGS
        socket.setNoDelay().write(this.shell.status().leaderId === 0 ? withoutLeader : withLeader)
        options.serveApi(socket)
      },
      nodeId: options.nodeId,
      listen: options.listen,
      identity: options.identity,
      readClaims,
      findRole: (claims) => findRole(this.shell.view(), claims),
      log,
    })
    this.#host = this.#rpcHost(log)
    addBootstrapService(this.#listener.strangers, this.#host)
    addMemberServices(this.#listener.members, this.#host)
    options.images?.addTo(this.#listener.members)
  }

  async start(): Promise<void> {
    const options = this.#options
    const { shell } = this
    const port = new ConsensusPort(
      {
        raftId: options.raftId,
        clusterId: options.clusterId,
        epoch: options.epoch,
        directory: options.stateDirectory,
        listen: options.raftListen,
        identity: options.identity(),
        keys: options.keys,
        snapshotInterval: {
          entries: SNAPSHOT_ENTRIES,
          bytes: SNAPSHOT_BYTES,
          keepEntries: KEEP_ENTRIES,
        },
        progress: options.progress,
        isDebug: options.isDebug,
      },
      {
        onEvents: (events) => {
          if (!this.#isClosed) shell.events(events)
        },
        onFatal: (reason) => options.onFatal(new Error(reason)),
        onShutOut: (epoch) => options.onShutOut(epoch),
        log: options.log.child({ component: 'consensus' }),
      },
    )
    this.#port = port
    shell.attach(port)
    const auditExpiry = newExpiryAudit({ ...options, isLeading: () => shell.status().isLeading })
    const auditRollback = newRollbackAudit({
      ...options,
      isLeading: () => shell.status().isLeading,
    })
    shell.watch((changes, view) => {
      auditExpiry(changes, view)
      auditRollback(changes, view)
      this.logs.applied(changes, view)
      this.problems.watch.applied(changes)
      this.#issuer.applied(changes)
      // The cluster object lists the removed nodes. If that object might have changed, check again
      // that each connected node is still allowed to connect.
      if (changes === undefined || changes.some(({ table }) => table === 'clusters')) {
        this.#listener.recheck()
        const [cluster] = view.clusters.list()
        const nodeIds = [...view.nodes.list()].map(({ id }) => id)
        this.#updateDenyList(view, [
          ...this.#denyList.keys(),
          ...(cluster?.revoked.keys() ?? []),
          ...nodeIds,
        ])
      } else {
        const nodeIds = changes.filter(({ table }) => table === 'nodes').map(changedId)
        this.#listener.recheck(nodeIds)
        this.#updateDenyList(view, nodeIds)
      }
    })
    options.loop.add(this.logs)
    options.loop.add(this.#issuer)
    await port.listening
    await this.#listener.listen()
    if (this.#isClosed) return
    options.loop.add(this.problems)
    options.loop.add(this.#notify)
    options.loop.add(this.usage)
    options.loop.add(this.pastUsage)
    options.loop.add(this.routeUsage)
    options.loop.add(this.#scaling)
  }

  /**
   * Tells the consensus thread which of these nodes are no longer managers, so that it refuses
   * their connections.
   */
  #updateDenyList(view: View, nodeIds: readonly string[]): void {
    const changed: (readonly [string, number])[] = []
    for (const nodeId of new Set(nodeIds)) {
      const untilMs = barredUntilMs(view, nodeId)
      if (untilMs === (this.#denyList.get(nodeId) ?? 0)) continue
      if (untilMs === 0) this.#denyList.delete(nodeId)
      else this.#denyList.set(nodeId, untilMs)
      changed.push([nodeId, untilMs])
    }
    if (changed.length > 0) this.#port?.updateDenyList(changed)
  }

  /**
   * Resolves once this manager's copy of the cluster state includes this node, or once this manager
   * is the leader. The second condition is for a new cluster, whose state is still empty.
   */
  async untilCaughtUp(): Promise<void> {
    await this.#until(() => {
      const { isLeading } = this.shell.status()
      return isLeading || this.shell.view().nodes.get(this.#options.nodeId) !== undefined
    })
  }

  async untilRemoved(): Promise<void> {
    const { raftId } = this.#options
    await this.#until(() => {
      const { members } = this.shell.status()
      return members.length > 0 && !members.some((member) => member.raftId === raftId)
    })
  }

  /**
   * Renews this node's certificate through a direct call to the manager in this process. The call
   * needs no TLS handshake, so it works even if the old certificate has expired.
   */
  renewOwn(csrPem: string): Promise<CertificateReply> {
    return renewCertificateOf(this.#host, csrPem, { nodeId: this.#options.nodeId, role: 'manager' })
  }

  /** Returns this manager's connections to the others, and the port on which it waits for theirs. */
  readRaftHealth(): RaftHealth & { readonly port: number } {
    const { leaderId, members } = this.shell.status()
    return {
      hasLeader: leaderId !== 0,
      unreachedIds: members.filter(({ isConnected }) => !isConnected).map(({ nodeId }) => nodeId),
      faults: this.shell.runner.listFaults().slice(0, FAULTS_MAX),
      port: parseAddress(this.#options.raftListen, RAFT_PORT).port,
    }
  }

  /** Switches to this node's renewed certificate for new connections. */
  renewed(): void {
    this.#listener.renewed()
    this.shell.renewed()
  }

  /**
   * Records that the manager `nodeId` has moved to `host`. This address is used until the Raft
   * configuration is updated.
   */
  overrideAddress(nodeId: string, host: string): void {
    this.#port?.overrideAddress(nodeId, host)
  }

  /** Sets the keys of the Raft log and the usage history. New data gets the newest key. */
  setDataKeys(keys: DataKeys): void {
    this.#options = { ...this.#options, keys }
    this.#port?.setDataKeys(keys)
  }

  /**
   * Transfers Raft leadership to another manager, if one can take over. Does nothing unless this
   * manager is the leader.
   */
  async handOver(): Promise<void> {
    await this.shell.handOver()
  }

  async close(): Promise<void> {
    if (this.#isClosed) return
    await this.shell.close()
    this.#isClosed = true
    this.#options.loop.remove(this.logs)
    this.logs.close()
    this.#options.loop.remove(this.#issuer)
    this.#issuer.close()
    this.#options.loop.remove(this.problems)
    this.#options.loop.remove(this.#notify)
    this.#options.loop.remove(this.usage)
    this.usage.close()
    this.#options.loop.remove(this.pastUsage)
    this.#options.loop.remove(this.routeUsage)
    this.routeUsage.close()
    this.#options.loop.remove(this.#scaling)
    this.streams.close()
    await this.#listener.close()
    this.#releases.close()
    await this.pastUsage.close()
  }

  async #until(isDone: () => boolean): Promise<void> {
    while (!isDone() && !this.#isClosed) await delay(POLL_MS)
  }

  #rpcHost(log: Log): RpcHost {
    const { shell, logs, streams } = this
    return {
      nodeId: this.#options.nodeId,
      clusterId: this.#options.clusterId,
      epoch: this.#options.epoch,
      signer: this.#options.signer,
      externalSigner: newExternalSigner(this.#options.identity),
      random: systemRandom,
      log,
      readClaims,
      wallMs: () => this.#options.loop.now().wallMs,
      view: () => shell.view(),
      read: () => shell.read(),
      write: (request) => shell.write(request),
      forwards: (stream) =>
        serveForwards(stream, {
          write: (request) => shell.write(request, true),
          onBug: (error) => log.error({ error }, 'forwarded request failed because of a bug'),
        }),
      relay: (request) => shell.relay(request),
      command: (nodeId, command, hops) => shell.command(nodeId, command, hops),
      digest: (index) => shell.digest(index),
      probed: (raftId) => shell.probed(raftId),
      quorum: () => this.#notify.quorum(),
      session: (nodeId, peerAddr, stream) => shell.session(nodeId, peerAddr, stream),
      publishLogs: (nodeId, messages) => logs.publish(nodeId, messages),
      acceptStream: (nodeId, stream) => streams.accept(nodeId, stream),
      listMembers: () => shell.status().members,
      readUsage: (request) => this.pastUsage.serve(request),
    }
  }
}
