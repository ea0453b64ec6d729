/**
 * RoleChanges promotes or demotes this node while the daemon runs. It also renews the node's
 * certificate and detects address changes. If this node is a manager without a leader, RoleChanges
 * asks the other managers whether the node is still a Raft member.
 *
 * A role change consists of steps, such as renewing the certificate or starting the manager. They
 * run one at a time, and `role-follower.ts` chooses the next one.
 */
import { SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import type { NodeChange } from '../../proto/gen/dispatcher.ts'
import type { Identity } from '../identity/identity.ts'
import type { OwnIdentity } from '../identity/own-identity.ts'
import type { MainLoop } from '../io/main-loop.ts'
import type { Config } from '../settings/config.ts'
import { AddressAnnouncer } from './address-announcer.ts'
import type { GroupMember } from './group-member.ts'
import type { LocalManager } from './local-manager.ts'
import type { ManagerSearch } from './manager-search.ts'
import { checkMembership, type MembershipVerdict } from './membership.ts'
import { findRelocation } from './relocation.ts'
import { RoleFollower, type RoleStep } from './role-follower.ts'

export type RoleChangesOptions = {
  readonly config: Pick<Config, 'advertiseAddr'>
  readonly identity: OwnIdentity
  readonly manager: LocalManager
  readonly member: GroupMember
  readonly search: ManagerSearch
  readonly loop: Pick<MainLoop, 'now'>
  readonly log: Log
  /** Returns the addresses of the managers to ask for a certificate, in the order to try them. */
  readonly listManagers: (identity: Identity) => readonly string[]
}

export class RoleChanges {
  readonly #options: RoleChangesOptions
  readonly #announcer: AddressAnnouncer
  readonly #lock = new KeyedLock()
  #follower = new RoleFollower()
  /** The number of changes that run or wait. */
  #changeCount = 0

  constructor(options: RoleChangesOptions) {
    this.#options = options
    this.#announcer = new AddressAnnouncer(options)
  }

  setCertificate(claims: CertificateClaims): void {
    this.#follower.setCertificate(claims, systemRandom.integer(2 ** 20) / 2 ** 20)
  }

  setDesired(change: NodeChange): void {
    this.#follower.setDesired(change)
  }

  /** Clears the node's desired role after the node has left its cluster. */
  reset(): void {
    this.#follower = new RoleFollower()
  }

  /**
   * Runs `change` after the earlier role changes. The wait ends, because each step has a deadline.
   * Certificate renewals, `force-new-cluster` and leaving the cluster count as role changes too.
   */
  async exclusively<T>(change: () => Promise<T>): Promise<T> {
    this.#changeCount += 1
    try {
      return await this.#lock.run('role', change)
    } finally {
      this.#changeCount -= 1
    }
  }

  /**
   * Performs any maintenance that is due, such as a role change. Call it about once a second.
   * `isActive` is true once the node has finished starting. If a step fails, this method throws,
   * and the next call retries the step.
   */
  async reconcile(isActive: boolean): Promise<void> {
    const { identity, manager, loop } = this.#options
    // Announce a new address even if this node has not finished starting. The manager cannot catch
    // up until the leader reaches it.
    if (manager.role !== undefined && identity.present !== undefined)
      this.#announcer.check(manager.role, identity.present)
    if (!isActive) return
    this.relocate()
    // Applies the cluster's autolock setting. This fails while there is no leader. The error is
    // ignored, because this method runs periodically and will try again.
    manager.followLock().catch(() => undefined)
    this.#askIfMember()
    if (this.#changeCount > 0 || this.nextStep() === undefined) return
    await this.exclusively(async () => {
      try {
        for (let step = this.nextStep(); step !== undefined; step = this.nextStep())
          await this.#runStep(step)
      } catch (error) {
        this.#follower.failed(loop.now().wallMs)
        throw error
      }
    })
  }

  /**
   * Checks whether the node's address has changed because of new network interfaces or settings. If
   * so, saves the new address.
   */
  relocate(): void {
    const { config, identity, log } = this.#options
    const before = identity.present?.record
    const change = before && findRelocation(before, config.advertiseAddr)
    if (change === undefined) return
    identity.recordIfRoom(change)
    const { advertiseAddr: addr = before?.advertiseAddr } = change
    if (addr !== before?.advertiseAddr)
      log.info({ before: before?.advertiseAddr, addr }, 'this node has a new address')
  }

  /**
   * Stops this manager if the one at `addr` belongs to a newer epoch. A manager that has a leader,
   * such as the only one of a swarm that was restored elsewhere, would never ask by itself.
   */
  async yieldToNewer(addr: string): Promise<void> {
    const { identity, manager, member, log } = this.#options
    const asking = identity.present
    if (asking === undefined || !manager.role?.shell.status().leaderId) return
    try {
      const answer = await member.ask(asking, addr)
      const { record } = identity.present ?? {}
      if (record && checkMembership(record, answer) === 'shut-out') manager.shutOut(answer.epoch)
    } catch (error) {
      log.warn({ addr, error: String(error) }, 'could not ask a manager for its epoch')
    }
  }

  nextStep(): RoleStep | undefined {
    const { identity, manager, member, loop } = this.#options
    if (identity.present === undefined) return undefined
    const { claims, record } = identity.present
    return this.#follower.next(
      {
        claims,
        raftId: record.raftId,
        hasLog: member.hasLog(),
        isManager: manager.role !== undefined,
        isShutOut: manager.isShutOut,
      },
      loop.now().wallMs,
    )
  }

  async #runStep(step: RoleStep): Promise<void> {
    const { identity, manager, loop, log, listManagers } = this.#options
    const { present } = identity
    const { role } = manager
    if (present === undefined) return
    switch (step) {
      case 'renew':
        await identity.renew(present, {
          managers: listManagers(present),
          renewOwn: role && ((csrPem) => role.renewOwn(csrPem)),
        })
        this.#follower.renewed(loop.now().wallMs)
        break
      case 'join-and-start':
      case 'start':
        await manager.start(present)
        log.info({}, 'became a manager')
        break
      case 'stop':
        await manager.stop()
        log.info({}, 'this node is no longer a manager')
        break
      case 'forget-member':
        manager.forgetMember()
        break
      default:
        step satisfies never
    }
  }

  /**
   * Asks other managers whether this manager is still a member of the Raft group. This happens in
   * the background, because the answer may take a long time.
   */
  #askIfMember(): void {
    const { identity, manager, member, loop, log } = this.#options
    const asking = identity.present
    const status = manager.role?.shell.status()
    const isMember = status?.members.some(({ raftId }) => raftId === asking?.record.raftId)
    const isAlone = status?.leaderId === 0 || isMember === false
    const isManager = status !== undefined
    const isDue = this.#follower.isMemberCheckDue({ isManager, isAlone }, loop.now().wallMs)
    if (!isDue || asking === undefined) return
    member.ask(asking).then(
      (answer) => {
        const isSame = identity.present?.record.raftId === asking.record.raftId
        if (isSame) this.#followMembership(checkMembership(asking.record, answer), answer.epoch)
      },
      (error: unknown) => {
        if (error instanceof SwarmError) this.#follower.refused(error.code)
        log.debug(
          { error: String(error) },
          'could not check whether this manager is still a member',
        )
      },
    )
  }

  #followMembership(verdict: MembershipVerdict, epoch: number): void {
    switch (verdict) {
      case 'stays':
        break
      case 'removed':
        this.#options.log.warn({}, 'this manager was removed from the group and is rejoining')
        this.#follower.removed()
        break
      case 'shut-out':
        this.#options.manager.shutOut(epoch)
        break
      default:
        verdict satisfies never
    }
  }
}
