/**
 * LocalManager starts and stops the manager on this node, possibly several times during the
 * daemon's lifetime. Before starting the manager, it makes sure that the node is a Raft member.
 * State watchers stay registered while the manager is stopped. `role-changes.ts` decides when this
 * node is a manager. `manager/manager-role.ts` implements the running manager.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { withTimeout } from '../../lib/io/timeout.ts'
import type { Log } from '../../lib/log.ts'
import type { MemberState } from '../../manager/consensus/consensus-interface.ts'
import { localCaller } from '../../manager/manager.ts'
import type { View } from '../../manager/store/view.ts'
import type { Delivery } from '../../manager/store/watch.ts'
import { loadDataKeys } from '../identity/data-keys.ts'
import { type Identity, transportOf, USAGE_FOLDER } from '../identity/identity.ts'
import type { KeyVault } from '../identity/key-vault.ts'
import type { OwnIdentity } from '../identity/own-identity.ts'
import type { ImageExchange } from '../images/image-exchange.ts'
import { parseAddress } from '../io/address.ts'
import type { MainLoop } from '../io/main-loop.ts'
import { requirePorts } from '../io/ports.ts'
import type { Signer } from '../io/signing.ts'
import { ManagerRole, type ManagerRoleOptions } from '../manager/manager-role.ts'
import type { Config } from '../settings/config.ts'
import type { GroupMember } from './group-member.ts'
import { LockFollower } from './lock-follower.ts'

/**
 * The maximum number of state changes that can be queued for watchers during one iteration of the
 * main loop. If the queue overflows, watchers must reload the whole cluster state. Normal load
 * stays far below this limit.
 */
const WATCHED_EVENTS_MAX = 20_000
/** Tells watchers that the whole cluster state was replaced and must be reloaded. */
const RESET: readonly Delivery[] = [{ kind: 'reset', index: 0 }]
/** How long a starting manager waits to catch up with the cluster's state. */
const CAUGHT_UP_MS = 20_000
const DEMOTED_MS = 10_000

export type Watcher = (deliveries: readonly Delivery[], view: View) => void

export type LocalManagerOptions = {
  readonly config: Config
  readonly vault: KeyVault
  readonly identity: OwnIdentity
  readonly member: GroupMember
  readonly loop: MainLoop
  readonly log: Log
  readonly signer: Signer
  readonly keeper: ManagerRoleOptions['keeper']
  readonly audit: ManagerRoleOptions['audit']
  readonly serveApi: ManagerRoleOptions['serveApi']
  readonly progress: SharedArrayBuffer
  /** Returns the addresses of the managers that this node knows. */
  readonly listManagers: (identity: Identity) => readonly string[]
  readonly onFatal: (error: unknown) => void
  readonly onMembers: (members: readonly MemberState[]) => void
  /**
   * Returns the component that shares images with other nodes, or undefined if image sharing is
   * disabled.
   */
  readonly exchangeImages: () => ImageExchange | undefined
}

export class LocalManager {
  readonly #options: LocalManagerOptions
  readonly #lock: LockFollower
  readonly #watchers = new Set<Watcher>()
  #role: ManagerRole | undefined

  constructor(options: LocalManagerOptions) {
    this.#options = options
    const { vault, log } = options
    this.#lock = new LockFollower({ vault, log, manager: () => this.#role })
  }

  /** The running manager. Undefined while this node is a worker or belongs to no cluster. */
  get role(): ManagerRole | undefined {
    return this.#role
  }

  /**
   * Whether `force-new-cluster` has replaced this manager's Raft group with a new one. If so, the
   * manager must not use its Raft log again.
   */
  get isShutOut(): boolean {
    return (this.#options.identity.present?.record.shutOutBy ?? 0) > 0
  }

  /**
   * Calls `watcher` for each change of the cluster's state while this node is a manager. Returns a
   * function that removes the watcher.
   */
  watch(watcher: Watcher): () => void {
    this.#watchers.add(watcher)
    return () => this.#watchers.delete(watcher)
  }

  /**
   * Starts the manager, joining the Raft group first if necessary. Throws if the manager does not
   * catch up with the cluster state in time, but leaves it running so that it can catch up in the
   * background.
   */
  async start(identity: Identity): Promise<void> {
    const images = this.#options.exchangeImages()
    await images?.yieldPort()
    try {
      await this.#start(identity, images)
    } catch (error) {
      if (this.#role === undefined) images?.reclaimPort()
      throw error
    }
  }

  async #start(identity: Identity, images: ImageExchange | undefined): Promise<void> {
    const { config, vault, identity: own, member, loop, log, signer, ...rest } = this.#options
    // Checks the manager's ports before the node joins the Raft group, so that the group does not
    // gain a member that cannot start.
    const { listenAddr, raftListenAddr } = identity.record
    await requirePorts([listenAddr, raftListenAddr].map((addr) => parseAddress(addr)))
    const joined = await member.replace(identity)
    if (joined !== undefined) own.record(joined)
    const latest = (): Identity => own.present ?? identity
    const { record, claims } = latest()
    const role = new ManagerRole({
      raftId: record.raftId,
      nodeId: claims.nodeId,
      clusterId: claims.clusterId,
      epoch: record.epoch,
      stateDirectory: config.stateDirectory,
      listen: record.listenAddr,
      raftListen: record.raftListenAddr,
      advertise: () => latest().record.advertiseAddr,
      listManagers: () =>
        rest.listManagers(latest()).filter((addr) => addr !== latest().record.advertiseAddr),
      keys: loadDataKeys(vault),
      identity: () => transportOf(latest()),
      loop,
      log,
      signer,
      keeper: rest.keeper,
      audit: rest.audit,
      serveApi: rest.serveApi,
      progress: rest.progress,
      onFatal: rest.onFatal,
      isDebug: config.logLevel === 'debug' || config.logLevel === 'trace',
      onMembers: rest.onMembers,
      onShutOut: (epoch) => this.shutOut(epoch),
      images: images?.server,
    })
    this.#role = role
    // Tell watchers to reload everything, because the manager rebuilds its state from the Raft log
    // when it starts.
    this.#notifyWatchers(role, RESET)
    const feed = role.shell.subscribe({ eventsMax: WATCHED_EVENTS_MAX })
    role.shell.watch((changes, view) => {
      this.#notifyWatchers(role, feed.drain())
      if (changes === undefined || changes.some(({ table }) => table === 'clusters'))
        this.#lock.follow(view)
    })
    try {
      await role.start()
    } catch (error) {
      this.#role = undefined
      await role.close()
      throw error
    }
    await withDeadline(
      role.untilCaughtUp(),
      CAUGHT_UP_MS,
      'Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the "tsswarm info" command to see the current swarm status of your node.',
    )
  }

  async stop(): Promise<void> {
    const role = this.#role
    this.#role = undefined
    if (role !== undefined) this.#notifyWatchers(role, RESET)
    await role?.close()
    this.#options.exchangeImages()?.reclaimPort()
  }

  /**
   * Creates a new Raft group with this manager as its only member, at `advertiseAddr`. The data in
   * the manager's log is preserved.
   */
  async force(identity: Identity, advertiseAddr: string): Promise<void> {
    const { identity: own, member } = this.#options
    await this.stop()
    own.record({ advertiseAddr })
    own.record(member.force({ ...identity, record: { ...identity.record, advertiseAddr } }))
    await this.start(own.present ?? identity)
  }

  /**
   * Applies the cluster's autolock setting by encrypting or decrypting this manager's keys on disk.
   * Throws if there is no leader.
   */
  async followLock(): Promise<void> {
    if (this.#role !== undefined) await this.#lock.begin(this.#role)
  }

  /**
   * Records that this manager must stop, because `force-new-cluster` has created a new Raft group
   * without it. `epoch` is the new group's generation number.
   */
  shutOut(epoch: number): void {
    if (this.isShutOut) return
    const { identity, log } = this.#options
    identity.record({ shutOutBy: epoch })
    log.error({ reason: this.findShutOutReason() }, 'the manager is not running on this node')
  }

  /**
   * If this manager was left out of a new cluster created by `force-new-cluster`, returns a message
   * that explains this to the user. Otherwise returns undefined.
   */
  findShutOutReason(): string | undefined {
    const { epoch = 0, shutOutBy = 0 } = this.#options.identity.present?.record ?? {}
    if (shutOutBy === 0) return undefined
    return (
      `this manager belongs to epoch ${epoch} of the swarm, which force-new-cluster or a restore ended, and the swarm is in epoch ${shutOutBy}: ` +
      'start the daemon once with --rebuild to join it as a manager again, or leave with --force'
    )
  }

  /** Deletes the Raft log and the usage history after this node has left the Raft group. */
  forgetMember(): void {
    const { config, vault, identity, member } = this.#options
    rmSync(join(config.stateDirectory, USAGE_FOLDER), { recursive: true, force: true })
    // Decrypt the node's keys on disk. The node is now a worker, and autolock encrypts only the
    // keys of managers.
    vault.setLock(undefined)
    // The Raft id is cleared before the Raft log is removed, so that a crash between the two steps
    // cannot leave an id without its log.
    identity.record({ raftId: 0, shutOutBy: 0 })
    member.removeLog()
  }

  /**
   * Makes this node a worker before it leaves the cluster, so that the Raft group no longer counts
   * it as a voter.
   */
  async demote(): Promise<void> {
    const { identity, log } = this.#options
    const role = this.#role
    const nodeId = identity.present?.claims.nodeId ?? ''
    if (role === undefined || role.shell.status().members.length < 2) return
    const demote = async (): Promise<void> => {
      const view = await role.shell.read()
      const node = view.nodes.get(nodeId)
      if (node?.spec === undefined) return
      const spec = { ...node.spec, role: 'worker' as const }
      await role.shell.write({
        caller: localCaller,
        body: {
          kind: 'nodeUpdate',
          nodeUpdate: { id: nodeId, version: node.meta?.version ?? 0, spec },
        },
      })
      await role.untilRemoved()
    }
    await withDeadline(demote(), DEMOTED_MS, 'this manager was not demoted in time').catch(
      (error: unknown) => {
        log.warn({ error: String(error) }, 'this manager is leaving without being demoted')
      },
    )
  }

  #notifyWatchers({ shell }: ManagerRole, deliveries: readonly Delivery[]): void {
    for (const watcher of this.#watchers) watcher(deliveries, shell.view())
  }
}

function withDeadline<T>(work: Promise<T>, ms: number, message: string): Promise<T> {
  return withTimeout(work, ms, () => new SwarmError('unavailable', message))
}
