/**
 * GroupMember manages this node's membership in the managers' Raft group, and its Raft log on disk.
 * It creates the log of a new cluster, joins an existing group, and replaces an unusable log. Its
 * methods return updates to the node's persistent record, which `local-manager.ts` saves.
 * `manager/member-join.ts` decides which nodes the group accepts.
 */
import { existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { persistAll } from '../../manager/consensus/persist.ts'
import { newBootstrapSnapshot } from '../../manager/consensus/raft-config.ts'
import { newGroupSnapshot } from '../../manager/force-new-cluster.ts'
import type { Store } from '../../manager/store/store.ts'
import { openWal } from '../../manager/wal/wal.ts'
import type { Member } from '../../proto/gen/types.ts'
import { RAFT_PORT } from '../../rules/swarm-ports.ts'
import { loadDataKeys } from '../identity/data-keys.ts'
import { type Identity, type NodeRecord, transportOf } from '../identity/identity.ts'
import type { KeyVault } from '../identity/key-vault.ts'
import { formatAddress, parseAddress } from '../io/address.ts'
import { NodeDisk } from '../io/disk.ts'
import { LOG_FOLDER } from '../io/log-folder.ts'
import type { MainLoop } from '../io/main-loop.ts'
import { findForcedGroup, forceNewGroup, type OldMember } from './forced-group.ts'
import { joinMembers } from './join.ts'
import { listRebuildSources, newRebuildRefusal, setLogAside } from './rebuild.ts'

export type GroupMemberOptions = {
  readonly stateDirectory: string
  readonly vault: KeyVault
  readonly loop: Pick<MainLoop, 'now'>
  readonly log: Log
  /**
   * Whether the daemon was started with `--rebuild`, which replaces the Raft log with a copy from
   * the other managers.
   */
  readonly isRebuildWanted: boolean
  /**
   * Returns the addresses of the managers to contact when joining the Raft group, in the order to
   * try them.
   */
  readonly listManagers: (identity: Identity) => readonly string[]
}

export class GroupMember {
  readonly #options: GroupMemberOptions
  #isRebuildWanted: boolean

  constructor(options: GroupMemberOptions) {
    this.#options = options
    this.#isRebuildWanted = options.isRebuildWanted
  }

  /**
   * Whether a `--rebuild` is pending. A rebuild replaces the Raft log with a copy from the other
   * managers.
   */
  get isRebuildWanted(): boolean {
    return this.#isRebuildWanted
  }

  hasLog(): boolean {
    const folder = join(this.#options.stateDirectory, LOG_FOLDER)
    return existsSync(folder) && readdirSync(folder).some((name) => name.endsWith('.segment'))
  }

  removeLog(): void {
    rmSync(join(this.#options.stateDirectory, LOG_FOLDER), { recursive: true, force: true })
  }

  /**
   * Creates the Raft log of a new cluster. This node is its only voter. The cluster has no
   * objects yet, unless `store` holds those of a backup.
   */
  bootstrap(clusterId: string, member: Member, store?: Store): void {
    const { stateDirectory, vault } = this.#options
    const snapshot = store ? newGroupSnapshot(store, member, 1) : newBootstrapSnapshot(member)
    // Removes any Raft log left behind by an interrupted `swarm init`.
    this.removeLog()
    using disk = new NodeDisk(stateDirectory)
    const { wal } = openWal(disk, LOG_FOLDER, {
      identity: { clusterId, raftId: member.raftId },
      keys: loadDataKeys(vault),
      random: systemRandom,
    })
    persistAll(wal, [
      {
        sequence: 1,
        hardState: { term: 1, vote: 0, commit: snapshot.index },
        entries: [],
        snapshot,
        compaction: undefined,
        mustSync: true,
      },
    ])
  }

  /**
   * Gets a new Raft id for this node if its old one can no longer be used, for example because its
   * log is lost. Returns the fields to update in the node's stored record, or undefined if the old
   * id is still valid.
   */
  async replace(identity: Identity): Promise<Partial<NodeRecord> | undefined> {
    const { raftId, epoch, advertiseAddr } = identity.record
    if (this.#isRebuildWanted) return this.#rebuild(identity)
    // A node that has lost its Raft log must rejoin under a new Raft id, because it has forgotten
    // its votes.
    if (raftId === 0 || !this.hasLog()) return this.#joinGroup(identity)
    const forced = findForcedGroup(this.#oldMember(identity))
    if (forced === undefined) return undefined
    return { raftId: forced, epoch: epoch + 1, managers: [advertiseAddr] }
  }

  /** Creates a new Raft group that contains only this manager, at its advertised address. */
  force(identity: Identity): Partial<NodeRecord> {
    const { loop, log } = this.#options
    const { claims, record } = identity
    const { advertiseAddr } = record
    const group = forceNewGroup(this.#oldMember(identity), {
      member: { nodeId: claims.nodeId, raftAddr: raftAddrOf(record), addr: advertiseAddr },
      wallMs: loop.now().wallMs,
      log,
    })
    return { ...group, managers: [advertiseAddr] }
  }

  /**
   * Asks the managers for this node's Raft id as recorded by the leader. The request also tells
   * them this node's current address. Returns the id and the Raft group's epoch (generation
   * number). The id is undefined if this node is not a Raft member. `first` is an address to try
   * before the known ones.
   */
  async ask(
    identity: Identity,
    first?: string,
  ): Promise<{ raftId: number | undefined; epoch: number }> {
    const { raftId, advertiseAddr } = identity.record
    const known = this.#options.listManagers(identity)
    const reply = await joinMembers({
      managers: first === undefined ? known : [...new Set([first, ...known])],
      identity: transportOf(identity),
      raftAddr: raftAddrOf(identity.record),
      addr: advertiseAddr,
      raftId,
    })
    return { raftId: reply.member?.raftId, epoch: reply.epoch }
  }

  /**
   * Asks the Raft group to accept this node as a new member with an empty log. Returns the new Raft
   * id.
   */
  async #joinGroup(identity: Identity): Promise<Partial<NodeRecord>> {
    // Removes any Raft log left from an earlier membership, because a new member starts with an
    // empty log.
    this.removeLog()
    return this.#askToJoin(identity, this.#options.listManagers(identity))
  }

  /**
   * Rejoins the Raft group as a new member, because the local Raft log is unusable. The new member
   * replaces this node's old membership. The old log is moved aside only after the group has
   * accepted the new member.
   */
  async #rebuild(identity: Identity): Promise<Partial<NodeRecord>> {
    const { stateDirectory, log, loop } = this.#options
    const sources = listRebuildSources(identity)
    const member = await this.#askToJoin(identity, sources).catch((error: unknown) => {
      throw newRebuildRefusal(sources, error)
    })
    setLogAside(stateDirectory, { wallMs: loop.now().wallMs, log })
    this.#isRebuildWanted = false
    return member
  }

  async #askToJoin(identity: Identity, managers: readonly string[]): Promise<Partial<NodeRecord>> {
    const reply = await joinMembers({
      managers,
      identity: transportOf(identity),
      raftAddr: raftAddrOf(identity.record),
      addr: identity.record.advertiseAddr,
      raftId: 0,
    })
    if (reply.member === undefined)
      throw new SwarmError(
        'internal',
        'the leader admitted this manager but did not return its Raft member ID',
      )
    return { raftId: reply.member.raftId, epoch: reply.epoch, shutOutBy: 0 }
  }

  #oldMember({ claims, record }: Identity): OldMember {
    const { stateDirectory, vault } = this.#options
    return {
      stateDirectory,
      clusterId: claims.clusterId,
      raftId: record.raftId,
      keys: loadDataKeys(vault),
    }
  }
}

/** Returns this node's advertised address with the Raft port. */
export function raftAddrOf(record: NodeRecord): string {
  return formatAddress({
    host: parseAddress(record.advertiseAddr, 0).host,
    port: parseAddress(record.raftListenAddr, RAFT_PORT).port,
  })
}
