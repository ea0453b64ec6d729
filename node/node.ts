/**
 * The Node class manages a node's life cycle: starting, creating, restoring or joining a cluster,
 * unlocking, leaving and stopping. In a cluster, it runs the agent. It also runs a manager while the node's
 * certificate has the manager role, and changes roles without a restart. The node's identity is
 * saved on disk before other nodes can rely on it (`identity/own-identity.ts`).
 * `membership/local-manager.ts` starts and stops the manager. `membership/role-changes.ts` carries
 * out promotions and demotions.
 */

import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { InitRequest, JoinRequest, KnownManager } from '../api/backend.ts'
import type { HostRequest } from '../api/backup/swarm-backups.ts'
import type { KeptLogs } from '../engine/logs/kept/kept-logs.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import type { ReleaseWish } from '../engine/runtime/volume-sharing.ts'
import { defined } from '../lib/assert.ts'
import { SwarmError } from '../lib/errors.ts'
import { systemClock } from '../lib/io/clock.ts'
import { systemRandom } from '../lib/io/random.ts'
import type { Log } from '../lib/log.ts'
import { getCluster, newNode } from '../manager/ca/ca.ts'
import type { MemberState } from '../manager/consensus/consensus-interface.ts'
import { localCaller } from '../manager/manager.ts'
import { newRaftId } from '../manager/member-join.ts'
import { findBuiltName } from '../manager/model/image-peers.ts'
import type { Store } from '../manager/store/store.ts'
import type { ManagerAddress } from '../proto/gen/dispatcher.ts'
import type { BuiltName, CleanUpCandidates, HubName, NeededObjects } from '../proto/gen/images.ts'
import type {
  NextRoot,
  NodeDescription,
  Node as NodeObject,
  RootCa,
  Task,
} from '../proto/gen/objects.ts'
import { RESTART_RETURN_MS } from '../rules/data/fence.ts'
import { isStandaloneId } from '../rules/standalone-id.ts'
import { CONTROL_PORT } from '../rules/swarm-ports.ts'
import { AgentShell } from './agent/agent-shell.ts'
import type { FenceLeases } from './agent/fence-leases.ts'
import { askForNeeded } from './clean-up.ts'
import { stopContainers } from './host-shutdown.ts'
import { requestCertificate } from './identity/certificate-requests.ts'
import {
  EPOCH_FIRST,
  hasIdentity,
  type Identity,
  type NodeRecord,
  transportOf,
} from './identity/identity.ts'
import { KeyVault } from './identity/key-vault.ts'
import { OwnIdentity } from './identity/own-identity.ts'
import { askForBuiltName } from './images/built-names.ts'
import { ImageExchange } from './images/image-exchange.ts'
import { formatAddress, parseAddress, parseManagerAddress } from './io/address.ts'
import { readClaims } from './io/certificate.ts'
import type { MainLoop } from './io/main-loop.ts'
import { planNextRoot } from './io/next-root.ts'
import type { KeyAndCertificate, Signer } from './io/signing.ts'
import { newStateFile } from './io/state-file.ts'
import { newStateSeal } from './io/state-seal.ts'
import type { ManagerRole } from './manager/manager-role.ts'
import { pauseFencedNodes } from './manager/quorum-pause.ts'
import { resolveAdvertise, resolveDataPath, resolveListen } from './membership/advertise.ts'
import { CloneGuard } from './membership/clone-guard.ts'
import { createCluster, type RestoredCluster } from './membership/cluster-creation.ts'
import { GroupMember, raftAddrOf } from './membership/group-member.ts'
import { notifyLeave } from './membership/join.ts'
import type { LocalManagerOptions } from './membership/local-manager.ts'
import { LocalManager, type Watcher } from './membership/local-manager.ts'
import { ManagerSearch } from './membership/manager-search.ts'
import { listManagersToAsk } from './membership/managers-to-ask.ts'
import { listRebuildSources } from './membership/rebuild.ts'
import { RoleChanges } from './membership/role-changes.ts'
import { HealthMonitor } from './problems/health-monitor.ts'
import { findApiSocket } from './runtime.ts'
import type { Config } from './settings/config.ts'
import { askForHome, newUnasked, reachHome, releaseVolume } from './volumes/volume-calls.ts'
import { addVolumeService } from './volumes/volume-server.ts'

/**
 * The error message that a locked manager returns. It must match Docker's exactly, because clients
 * detect the locked state from this text.
 */
export const LOCKED =
  'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.'
const REMOVED =
  'This node was removed from the swarm. To join again, run "tsswarm leave --force" here, and then the command that "tsswarm join-token worker" prints on a manager.'
/** How long the other nodes' fenced tasks outlast a reboot that takes the quorum with it. */
const REBOOT_RETURN_MS = 5 * 60_000
/**
 * How often the node checks whether its certificate needs renewal, and retries a failed role
 * change.
 */
const CHECK_INTERVAL_MS = 1_000
/** The listen address that Docker clients send when the user specifies none. */
const LISTEN_DEFAULT = `0.0.0.0:${CONTROL_PORT}`
/** How long `init` and `join` wait for the agent to connect to a manager. */
const SESSION_MS = 3_000
const POLL_MS = 20

type Described = Pick<Identity, 'certificatePem' | 'rootPem' | 'record'>

export type NodeOptions = {
  readonly config: Config
  readonly loop: MainLoop
  readonly log: Log
  readonly signer: Signer
  readonly runtime: Runtime
  readonly keeper: LocalManagerOptions['keeper']
  readonly audit: LocalManagerOptions['audit']
  readonly serveApi: LocalManagerOptions['serveApi']
  readonly leases: FenceLeases
  readonly keptLogs: KeptLogs
  readonly describe: (identity: Described) => Promise<NodeDescription>
  readonly progress: SharedArrayBuffer
  readonly onFatal: (error: unknown) => void
  /**
   * Called after the node has left its cluster, to remove the tasks' networks and other data from
   * the host.
   */
  readonly onLeft: () => Promise<void>
  /**
   * Returns whether the whole host is shutting down, as opposed to only the daemon. Called when the
   * daemon stops.
   */
  readonly isHostShuttingDown: () => Promise<boolean>
  /**
   * Returns the running `docker run` containers, so that the daemon can stop them when the host
   * shuts down.
   */
  readonly listStandalone: () => readonly Task[]
}

type NodeState = 'inactive' | 'pending' | 'active' | 'locked' | 'error'

export class Node {
  readonly #options: NodeOptions
  readonly #vault: KeyVault
  readonly #identity: OwnIdentity
  readonly #clone: CloneGuard
  readonly #member: GroupMember
  readonly #manager: LocalManager
  readonly #roles: RoleChanges
  readonly #search: ManagerSearch
  #agent: AgentShell | undefined
  #images: ImageExchange | undefined
  #state: NodeState = 'inactive'
  #checkTimer: NodeJS.Timeout | undefined
  #isRemoved = false
  /**
   * Resolves once the starting node knows whether it belongs to a cluster. `init` and `join` wait
   * for it.
   */
  readonly #membershipKnown: PromiseWithResolvers<void> = Promise.withResolvers()

  constructor(options: NodeOptions) {
    const { config, loop, log, signer, progress, onFatal } = options
    const { stateDirectory } = config
    const listManagers = (identity: Identity) => this.#managersToAsk(identity)
    this.#options = options
    this.#vault = new KeyVault(stateDirectory)
    this.#clone = new CloneGuard({ config, vault: this.#vault, log })
    this.#identity = new OwnIdentity({
      stateDirectory,
      vault: this.#vault,
      signer,
      loop,
      log,
      onSaved: (claims) => this.#roles.setCertificate(claims),
      onRenewed: () => this.#identityRenewed(),
    })
    this.#member = new GroupMember({
      stateDirectory,
      vault: this.#vault,
      loop,
      log,
      listManagers,
      isRebuildWanted: config.isRebuild,
    })
    const own = { config, identity: this.#identity, member: this.#member, loop, log }
    this.#manager = new LocalManager({
      ...own,
      vault: this.#vault,
      signer,
      keeper: options.keeper,
      audit: options.audit,
      serveApi: options.serveApi,
      progress,
      onFatal,
      listManagers,
      onMembers: (members) => this.#learnMembers(members),
      exchangeImages: () => this.#exchangeImages(),
    })
    const search = new ManagerSearch({ node: this, managerAddrs: config.managerAddrs, log })
    this.#search = search
    this.#roles = new RoleChanges({ ...own, manager: this.#manager, search, listManagers })
    options.runtime.volumeSharing?.connect({
      reach: (source) => reachHome(source, transportOf(defined(this.identity, 'an agent has one'))),
      findHome: (name) => this.#findHome(name),
      release: (name, wish) => this.#releaseVolume(name, wish),
    })
  }

  get state(): NodeState {
    return this.#state
  }

  /**
   * Explains why this node is not working normally, for example because it was removed from its
   * cluster. Empty if all is well.
   */
  get error(): string {
    return this.isRemoved
      ? REMOVED
      : (this.#clone.refusal ?? this.#manager.findShutOutReason() ?? '')
  }

  /** Why this node cannot use the identity on its disk. */
  get #barrier(): string | undefined {
    return this.#state === 'locked' ? LOCKED : this.#clone.refusal
  }

  /**
   * Whether managers have reported that this node was removed. This becomes false if a manager
   * accepts the node again.
   */
  get isRemoved(): boolean {
    return this.#isRemoved && this.#agent?.status().session !== 'running'
  }

  get identity(): Identity | undefined {
    return this.#identity.present
  }

  get manager(): ManagerRole | undefined {
    return this.#manager.role
  }

  get agent(): AgentShell | undefined {
    return this.#agent
  }

  /**
   * Whether this node serves its images to other nodes. False on a worker if another program is
   * using the port for serving images.
   */
  get sendsImages(): boolean {
    return this.manager !== undefined || this.#images?.isOpen === true
  }

  /** Starts the node, and reconnects to its cluster if it belongs to one. */
  async start(): Promise<void> {
    const { log } = this.#options
    this.#checkTimer = setInterval(() => {
      this.#roles.reconcile(this.#state === 'active').catch((error: unknown) => {
        log.warn({ error: String(error) }, 'could not update the role or certificate, trying again')
      })
      this.#search.check()
      this.#clone.report(this.#options.loop.now().monotonicMs)
      if (this.#state === 'active') void this.#images?.open()
    }, CHECK_INTERVAL_MS)
    if (hasIdentity(this.#vault) && this.#vault.isLocked) {
      this.#state = 'locked'
      this.#membershipKnown.resolve()
      log.warn(
        { remedy: 'give the unlock key of the swarm: tsswarm swarm unlock' },
        'this manager is locked',
      )
      return
    }
    await this.#resume()
  }

  /** Resumes the manager and the agent after a daemon restart, if they were running before. */
  async #resume(): Promise<void> {
    const { log } = this.#options
    if (this.#clone.detect()) this.#state = 'error'
    const identity = this.#state === 'error' ? undefined : this.#identity.load()
    if (this.#member.isRebuildWanted) listRebuildSources(identity)
    if (identity !== undefined) this.#state = 'pending'
    this.#membershipKnown.resolve()
    if (identity === undefined) return
    this.#roles.relocate()
    if (this.#manager.isShutOut && !this.#member.isRebuildWanted) {
      log.error({ reason: this.error }, 'the manager is not running on this node')
    } else if (identity.claims.role === 'manager') {
      await this.#manager.start(identity).catch(this.#tolerateSlowStart)
      if (this.#isInitUnfinished()) {
        log.warn({}, 'cleaning up after an interrupted init')
        await this.#abandon()
        return
      }
    } else if (this.#roles.nextStep() === 'forget-member') {
      // This node is now a worker, but it crashed before its demotion was complete. Remove its
      // leftover Raft log.
      this.#manager.forgetMember()
    }
    await this.#startAgent()
    this.#state = 'active'
  }

  /** Decrypts a locked manager's keys with the unlock key, and then starts the manager. */
  async unlock(key: Uint8Array): Promise<void> {
    await this.#membershipKnown.promise
    if (this.#state !== 'locked') throw new SwarmError('already-exists', 'swarm is not locked')
    if (!this.#vault.unlock(key)) throw new SwarmError('unauthenticated', 'invalid key provided')
    try {
      await this.#resume()
    } catch (error) {
      // The manager was unlocked but failed to start. That failure is fatal at daemon startup, so
      // it is also fatal after an unlock.
      this.#options.onFatal(error)
      throw error
    }
  }

  /** Looks for the cluster's managers at new addresses, and returns those that it finds. */
  async reconnect(addrs: readonly string[]): Promise<readonly ManagerAddress[]> {
    const parsed = [...new Set(addrs.map(parseManagerAddress))]
    const tried = await Promise.all(parsed.map((addr) => this.#search.tryAddr(addr)))
    const found = tried.filter((manager) => manager !== undefined)
    for (const { addr } of found) void this.#roles.yieldToNewer(addr)
    return found
  }

  /** Creates a cluster with this node as its only manager. Returns the node's id. */
  async init(request: InitRequest): Promise<string> {
    await this.#membershipKnown.promise
    if (request.forceNewCluster && this.identity !== undefined)
      return this.#roles.exclusively(() => this.#forceNewCluster(request))
    this.#refuseIfMember()
    const record = this.#newRecord(request, [])
    this.#state = 'pending'
    try {
      return await this.#init(request, record)
    } catch (error) {
      await this.#abandon()
      throw error
    }
  }

  async #init(request: InitRequest, record: NodeRecord): Promise<string> {
    const { signer, loop } = this.#options
    const { cluster, node, certificates } = await createCluster(request, {
      signer,
      wallMs: loop.now().wallMs,
    })
    // Describe the node now, without waiting for its agent. The ingress network is created at once,
    // and its subnet and MTU depend on the node's routes, link and address family.
    const first = await this.#describeFirst(node, { ...certificates, record })
    await this.#startFirstManager({ ...certificates, record })
    await this.manager?.shell.write({
      caller: localCaller,
      body: { kind: 'clusterCreate', clusterCreate: { cluster, node: first } },
    })
    await this.#activateFirst()
    return node.id
  }

  /** Returns this host as the manager of a restored cluster, without an id or a certificate yet. */
  async planRestore(request: HostRequest): Promise<NodeObject> {
    await this.#membershipKnown.promise
    this.#refuseIfMember()
    const { availability } = request
    const node = newNode('', 'manager', { availability, certificatePem: '', expiresMs: 0 })
    const record = this.#newRecord(request, [])
    return this.#describeFirst(node, { certificatePem: '', rootPem: '', record })
  }

  /**
   * Becomes the only manager of the cluster that `read` gets from a backup. Returns the node's id.
   * The node is in that cluster once its identity is saved, and in none after a crash before that.
   */
  async restore(
    request: HostRequest,
    read: (host: NodeObject) => Promise<RestoredCluster>,
  ): Promise<string> {
    const host = await this.planRestore(request)
    this.#refuseIfMember()
    const record = this.#newRecord(request, [])
    this.#state = 'pending'
    const { store, certificates } = await read(host).catch((error: unknown) => {
      this.#state = 'inactive'
      throw error
    })
    try {
      const { epoch } = getCluster(store.view())
      await this.#startFirstManager({ ...certificates, record: { ...record, epoch } }, store)
      await this.#activateFirst()
      return certificates.claims.nodeId
    } catch (error) {
      await this.#abandon()
      throw error
    }
  }

  async #describeFirst(node: NodeObject, identity: Described): Promise<NodeObject> {
    const description = await this.#options.describe(identity)
    const addr = parseAddress(identity.record.advertiseAddr).host
    return { ...node, description, status: node.status && { ...node.status, addr } }
  }

  /** Saves the identity and a Raft log whose only member is this node, and starts the manager. */
  async #startFirstManager({ record, ...certificates }: Identity, store?: Store): Promise<void> {
    const { nodeId, clusterId } = certificates.claims
    const { advertiseAddr: addr } = record
    const raftId = newRaftId({ members: [], random: systemRandom })
    const identity = { ...certificates, record: { ...record, raftId, managers: [addr] } }
    this.#identity.remove()
    this.#member.bootstrap(clusterId, { raftId, nodeId, raftAddr: raftAddrOf(record), addr }, store)
    this.#identity.save(identity)
    await this.#manager.start(identity)
  }

  async #activateFirst(): Promise<void> {
    await this.#manager.followLock()
    await this.#startAgent()
    this.#state = 'active'
    await this.#untilSession()
  }

  async join(request: JoinRequest): Promise<void> {
    await this.#membershipKnown.promise
    this.#refuseIfMember()
    const remoteAddrs = request.remoteAddrs.map(parseManagerAddress)
    const record = this.#newRecord(request, remoteAddrs)
    this.#state = 'pending'
    let identity: Identity
    try {
      const { keyPem, reply } = await requestCertificate({
        remoteAddrs,
        token: request.joinToken,
        availability: request.availability,
        signer: this.#options.signer,
        wallMs: () => this.#options.loop.now().wallMs,
      })
      identity = {
        keyPem,
        certificatePem: reply.certificatePem,
        rootPem: reply.rootCertificatePem,
        claims: readClaims(reply.certificatePem),
        record: { ...record, managers: [...new Set([...reply.managerAddrs, ...remoteAddrs])] },
      }
      this.#identity.remove()
      this.#identity.save(identity)
    } catch (error) {
      await this.#abandon()
      throw error
    }
    await this.#enter(identity)
  }

  /**
   * Starts this node's components after the cluster has accepted the node: first the manager, on a
   * manager node, and then the agent. If one of them fails to start, the node tells the cluster
   * that it is leaving.
   */
  async #enter(identity: Identity): Promise<void> {
    let late: unknown
    try {
      if (identity.claims.role === 'manager')
        await this.#manager.start(identity).catch((error: unknown) => {
          this.#tolerateSlowStart(error)
          late = error
        })
      await this.#startAgent()
      this.#state = 'active'
      await this.#untilSession()
    } catch (error) {
      await this.#manager.demote()
      await notifyLeave(identity.record.managers, transportOf(identity)).catch(() => undefined)
      await this.#abandon()
      throw error
    }
    if (late !== undefined) throw late
  }

  /**
   * Handles an error from starting the manager. If the manager is merely slow to catch up with the
   * cluster state, this logs a warning and leaves it running. Other errors are rethrown.
   */
  #tolerateSlowStart = (error: unknown): void => {
    if (this.manager === undefined) throw error
    this.#options.log.warn({ error: String(error) }, 'this manager has not caught up yet')
  }

  /**
   * Whether a crash interrupted `swarm init`. If so, this node is the only manager, but its store
   * has no cluster object yet. The leftover state is safe to remove, because the command never
   * reported success.
   */
  #isInitUnfinished(): boolean {
    const shell = this.manager?.shell
    if (shell === undefined) return false
    const { isLeading, members } = shell.status()
    return isLeading && members.length === 1 && shell.view().clusters.size === 0
  }

  /**
   * Creates a new Raft group that contains only this manager. The data in the manager's existing
   * log is preserved. Returns the node's id.
   */
  async #forceNewCluster(request: InitRequest): Promise<string> {
    const identity = this.#getIdentity()
    this.#checkCanForce(identity)
    const { advertiseAddr, listenAddr } = identity.record
    const addr =
      request.advertiseAddr === ''
        ? advertiseAddr
        : resolveAdvertise(request.advertiseAddr, parseAddress(listenAddr, 0))
    if (request.advertiseAddr !== '')
      this.#identity.record({ overriddenSetting: this.#options.config.advertiseAddr })
    await this.#manager.force(identity, addr)
    return identity.claims.nodeId
  }

  /**
   * Refuses `force-new-cluster` while the cluster still has a leader. With a quorum, unwanted
   * managers can be removed in the normal way.
   */
  #checkCanForce({ claims, record }: Identity): void {
    if (this.#manager.isShutOut) throw new SwarmError('failed-precondition', this.error)
    if (claims.role !== 'manager' || record.raftId === 0)
      throw new SwarmError('unavailable', 'This node is not participating as a swarm manager')
    if (this.#state !== 'active')
      throw new SwarmError('unavailable', 'this node is starting, try again', {
        retriable: true,
      })
    const status = this.manager?.shell.status()
    if (status !== undefined && status.leaderId !== 0 && status.members.length > 1)
      throw new SwarmError(
        'failed-precondition',
        'the swarm has a leader, so its managers can be demoted and removed as usual: ' +
          'force-new-cluster is for a swarm that has lost its quorum for good',
      )
  }

  /**
   * Leaves the cluster: stops all tasks, notifies the managers, and deletes all cluster data from
   * disk. A role change ends first, so `check` sees the role with which the node would leave.
   */
  leave(check: () => void): Promise<void> {
    return this.#roles.exclusively(() => {
      check()
      return this.#barrier ? this.#leaveSilently() : this.#leave(this.#getIdentity())
    })
  }

  #getIdentity(): Identity {
    if (this.identity !== undefined) return this.identity
    throw new SwarmError('unavailable', 'This node is not part of a swarm')
  }

  /**
   * Leaves the cluster without telling the managers. A locked node cannot, and a clone would speak
   * for the original. The containers of all swarm tasks on this node are removed.
   */
  async #leaveSilently(): Promise<void> {
    const { runtime, log, onLeft } = this.#options
    const tasks = (await runtime.list()).filter(({ taskId }) => !isStandaloneId(taskId))
    for (const { taskId } of tasks)
      await runtime.remove(taskId).catch((error: unknown) => {
        log.warn({ task: taskId, error: String(error) }, 'could not remove a container')
      })
    await this.#abandon()
    await onLeft()
  }

  async #leave(identity: Identity): Promise<void> {
    await this.#agent?.leave()
    const own = identity.record.advertiseAddr
    const managers = this.#managersToAsk(identity).filter((addr) => addr !== own)
    await this.#manager.demote()
    const asked = managers.length > 0 ? managers : [own]
    await notifyLeave(asked, transportOf(identity)).catch((error: unknown) => {
      this.#options.log.warn(
        { error: String(error) },
        'the managers were not informed that this node is leaving',
      )
    })
    await this.#abandon()
    await this.#options.onLeft()
  }

  /** Stops the manager, the agent and all tasks, and deletes all cluster data from disk. */
  async #abandon(): Promise<void> {
    this.#agent = undefined
    this.#identity.forget()
    this.#clone.forget()
    this.#roles.reset()
    await this.#manager.stop()
    await this.#images?.close()
    this.#images = undefined
    this.#identity.remove()
    this.#state = 'inactive'
    this.#isRemoved = false
  }

  /**
   * Stops the node after a SIGTERM. A leader first transfers its leadership. The rest depends on
   * what is shutting down:
   * - Only the daemon: the node tells the cluster when it expects to be back, and its tasks keep
   *   running.
   * - The whole host: the node hands its clients and volumes over and stops the containers, and
   *   the cluster replaces the tasks immediately. `closeApi` is called only after the handover.
   */
  async stop(closeApi: () => Promise<void>): Promise<void> {
    clearInterval(this.#checkTimer)
    this.#search.close()
    const { isHostShuttingDown, listStandalone, runtime, log } = this.#options
    const isGoing = await isHostShuttingDown()
    if (!isGoing) await closeApi()
    await this.manager?.handOver()
    const warn = (error: unknown): void =>
      log.warn({ error }, 'could not take the router out of use')
    if (isGoing) await runtime.networks?.leaveRouting?.().catch(warn)
    await (isGoing ? this.#agent?.shutDown() : this.#agent?.stop(RESTART_RETURN_MS))
    if (isGoing) await closeApi()
    const { manager, identity } = this
    const returnMs = isGoing ? REBOOT_RETURN_MS : RESTART_RETURN_MS
    if (manager && identity) await pauseFencedNodes(manager.shell, identity.claims.nodeId, returnMs)
    await this.manager?.close()
    await this.#images?.close()
    const running = [...(this.#agent?.listRunning() ?? []), ...listStandalone()]
    if (!isGoing) return
    await Promise.all([stopContainers(runtime, running, log), runtime.networks?.endRouting?.()])
    await runtime.volumeData?.shutDown()
  }

  /**
   * Calls `watcher` for each change of the cluster's state while this node is a manager. Returns a
   * function that removes the watcher.
   */
  watch(watcher: Watcher): () => void {
    return this.#manager.watch(watcher)
  }

  listManagers(): readonly KnownManager[] {
    const { members = [], leaderId = 0 } = this.manager?.shell.status() ?? {}
    if (members.length > 0)
      return members.map(({ nodeId, addr, raftId, isConnected }) => ({
        nodeId,
        addr,
        isLeader: raftId === leaderId,
        isReachable: isConnected,
      }))
    const known = this.identity?.record.managers ?? []
    return known.map((addr) => ({ nodeId: '', addr, isLeader: false, isReachable: true }))
  }

  /**
   * Returns the new root certificate for a root rotation. Uses the user's certificate (`given`) if
   * there is one, and generates one otherwise.
   */
  newNextRoot(present: RootCa, given: KeyAndCertificate | undefined): Promise<NextRoot> {
    const { signer, loop } = this.#options
    return planNextRoot(signer, { present, given, nowMs: loop.now().wallMs })
  }

  #refuseIfMember(): void {
    if (this.#state === 'inactive') return
    if (this.#barrier) throw new SwarmError('unavailable', this.#barrier)
    if (this.isRemoved) throw new SwarmError('unavailable', REMOVED)
    throw new SwarmError(
      'unavailable',
      'This node is already part of a swarm. Use "tsswarm leave" to leave this swarm and join another one.',
    )
  }

  #newRecord(request: HostRequest, managers: readonly string[]): NodeRecord {
    const { config } = this.#options
    // Docker clients send a default listen address when the user specifies none. That default must
    // not override the address in the daemon's settings.
    const isDefault = request.listenAddr === '' || request.listenAddr === LISTEN_DEFAULT
    const listen = resolveListen(
      isDefault ? config.listen : request.listenAddr,
      parseAddress(config.listen, CONTROL_PORT).port,
    )
    const advertise = request.advertiseAddr === '' ? config.advertiseAddr : request.advertiseAddr
    return {
      raftId: 0,
      epoch: EPOCH_FIRST,
      shutOutBy: 0,
      listenAddr: formatAddress(listen),
      raftListenAddr: config.raftListen,
      advertiseAddr: resolveAdvertise(advertise, listen),
      advertiseLink: '',
      overriddenSetting: request.advertiseAddr === '' ? '' : config.advertiseAddr,
      dataPathAddr: resolveDataPath(request.dataPathAddr),
      managers,
    }
  }

  async #startAgent(): Promise<void> {
    const { identity } = this
    if (identity === undefined) return
    const { config, loop, log, runtime } = this.#options
    this.#clone.claim(identity)
    const agent = new AgentShell({
      nodeId: identity.claims.nodeId,
      runtime,
      loop,
      leases: this.#options.leases,
      keptLogs: this.#options.keptLogs,
      log: log.child({ component: 'agent' }),
      stateDirectory: config.stateDirectory,
      apiSocket: findApiSocket(config),
      health: new HealthMonitor({
        runtime,
        stateDirectory: config.stateDirectory,
        clock: systemClock,
        readRaft: () => this.manager?.readRaftHealth(),
      }),
      stateFile: newStateFile(
        join(config.stateDirectory, 'agent', 'state'),
        newStateSeal(this.#vault.loadKey('agent.key')),
        log,
      ),
      identity: () => transportOf(this.identity ?? identity),
      managers: [...new Set([...identity.record.managers, ...config.managerAddrs])].map((addr) => ({
        nodeId: '',
        addr,
      })),
      onNodeChange: (change) => {
        this.#identity.trust(change.trustRootPem)
        this.#roles.setDesired(change)
      },
      onRemoved: () => {
        if (!this.#isRemoved) log.error({ reason: REMOVED }, 'this node was removed')
        this.#isRemoved = true
      },
      onManagers: (managers) => {
        if (this.manager === undefined && managers.length > 0)
          this.#identity.record({ managers: managers.map((manager) => manager.addr) })
      },
    })
    this.#agent = agent
    await this.#exchangeImages()?.open()
    await agent.start(await this.#options.describe(identity))
  }

  /**
   * Returns the component that shares images with other nodes. Returns undefined if sharing is
   * disabled, the runtime does not support it, or the node belongs to no cluster.
   */
  #exchangeImages(): ImageExchange | undefined {
    const { identity } = this
    const { config, runtime, log } = this.#options
    const { sharing, volumeSharing } = runtime
    if (sharing === undefined || identity === undefined || !config.exchangesImages) return undefined
    const latest = (): Identity => this.identity ?? identity
    this.#images ??= new ImageExchange({
      sharing,
      identity: latest,
      log: log.child({ component: 'images' }),
      listManagers: () => this.#managersToAsk(latest()),
      findLeaderView: () =>
        this.manager?.shell.status().isLeading ? this.manager.shell.view() : undefined,
      addOthers: (server, { clusterId, readClaims }) => {
        if (volumeSharing !== undefined)
          addVolumeService(server, { clusterId, readClaims, sharing: volumeSharing, log })
      },
    })
    return this.#images
  }

  /** Returns the candidates that a service names. Throws if the managers cannot be asked. */
  async findNeeded(candidates: CleanUpCandidates): Promise<NeededObjects> {
    await this.#membershipKnown.promise
    const { identity } = this
    if (this.#barrier) throw new SwarmError('unavailable', this.#barrier)
    if (identity === undefined || this.isRemoved) return { images: [], volumes: [] }
    return askForNeeded(candidates, this.#managersToAsk(identity), transportOf(identity))
  }

  /** Returns where a name's image is if it was built in the swarm. Throws if that is not known. */
  async findBuiltName(name: HubName): Promise<BuiltName> {
    await this.#membershipKnown.promise
    const { identity, manager } = this
    if (this.#barrier) throw new SwarmError('unavailable', this.#barrier)
    if (identity === undefined || this.isRemoved) return { whereabouts: '' }
    if (manager !== undefined) return findBuiltName(manager.shell.view(), name)
    return askForBuiltName(name, this.#managersToAsk(identity), transportOf(identity))
  }

  /** Names the volume's home if that is another node. Throws if the managers cannot be asked. */
  async #findHome(name: string): Promise<string> {
    const { identity } = this
    if (this.#barrier) throw new SwarmError('unavailable', this.#barrier)
    if (identity === undefined || this.isRemoved) return ''
    return askForHome(name, this.#managersToAsk(identity), transportOf(identity))
  }

  /** Throws if the swarm may still need this node's volume of this name. */
  async #releaseVolume(name: string, wish: ReleaseWish): ReturnType<typeof releaseVolume> {
    await this.#membershipKnown.promise
    const { identity } = this
    if (this.#barrier) throw newUnasked(name, this.#barrier)
    if (identity === undefined || this.isRemoved) return undefined
    return releaseVolume(name, this.#managersToAsk(identity), transportOf(identity), wish)
  }

  /**
   * Waits until the agent is connected to a manager, so that `node ls` shows the node as ready
   * right after `init` or `join`. A timeout is not an error.
   */
  async #untilSession(): Promise<void> {
    for (let waited = 0; waited < SESSION_MS; waited += POLL_MS) {
      if (this.#agent?.status().session === 'running') return
      await delay(POLL_MS)
    }
  }

  /**
   * Makes new connections use the renewed node certificate and root certificates. Also sends the
   * managers an updated description of this node.
   */
  #identityRenewed(): void {
    this.manager?.renewed()
    this.#images?.renewed()
    const { agent, identity } = this
    if (agent === undefined || identity === undefined) return
    this.#options.describe(identity).then(
      (description) => agent.describe(description),
      (error: unknown) =>
        this.#options.log.warn({ error: String(error) }, 'could not update the node description'),
    )
  }

  #learnMembers(members: readonly MemberState[]): void {
    // Passes the current Raft members to the local agent, whose own list of managers may be
    // outdated.
    this.#agent?.setManagers(members)
    const managers = members.map((member) => member.addr)
    const known = this.identity?.record.managers ?? []
    if (managers.length > 0 && managers.join() !== known.join()) this.#identity.record({ managers })
  }

  #managersToAsk({ record }: Identity): readonly string[] {
    const addrOf = ({ addr }: { readonly addr: string }): string => addr
    const agent = this.#agent?.listManagers().map(addrOf) ?? []
    const members = this.manager?.shell.status().members.map(addrOf) ?? []
    const { managerAddrs } = this.#options.config
    const stored = [...record.managers, ...managerAddrs, ...this.#search.listAddrs()]
    return listManagersToAsk({ agent, members, stored }, record.advertiseAddr)
  }
}
