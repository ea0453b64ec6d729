/**
 * RoleChanges turns a worker into a manager, or a manager into a worker, while the node runs. It
 * also renews the node's certificate, detects a new address of the node, and finds out whether a
 * manager without a leader was removed from the Raft group. It does one step at a time, and
 * `role-follower.ts` decides which step is next.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { CertificateClaims } from '../../manager/ca/signer.ts'
import type { NodeChange } from '../../proto/gen/dispatcher.ts'
import type { Config } from '../config.ts'
import type { Identity } from '../identity/identity.ts'
import type { OwnIdentity } from '../identity/own-identity.ts'
import { systemRandom } from '../io/random.ts'
import type { MainLoop } from '../main-loop.ts'
import { AddressExchange } from './address-exchange.ts'
import type { GroupMember } from './group-member.ts'
import type { LocalManager } from './local-manager.ts'
import { judgeMembership, type MembershipVerdict } from './membership.ts'
import { findRelocation } from './relocation.ts'
import { RoleFollower, type RoleStep } from './role-follower.ts'

export type RoleChangesOptions = {
  readonly config: Pick<Config, 'advertiseAddr' | 'managerAddrs'>
  readonly identity: OwnIdentity
  readonly manager: LocalManager
  readonly member: GroupMember
  readonly loop: Pick<MainLoop, 'now'>
  readonly log: Log
  /**
   * Returns the addresses of the managers that are asked for a certificate, in the order in which
   * they are tried.
   */
  readonly listManagers: (identity: Identity) => readonly string[]
}

export class RoleChanges {
  readonly #options: RoleChangesOptions
  readonly #addresses: AddressExchange
  #follower = new RoleFollower()
  #isChanging = false

  constructor(options: RoleChangesOptions) {
    this.#options = options
    const { member, config, log } = options
    this.#addresses = new AddressExchange({ member, managerAddrs: config.managerAddrs, log })
  }

  /** Whether this node's role is being changed. No other change of the role may begin then. */
  get isChanging(): boolean {
    return this.#isChanging
  }

  certified(claims: CertificateClaims): void {
    this.#follower.certified(claims, systemRandom.integer(2 ** 20) / 2 ** 20)
  }

  wanted(change: NodeChange): void {
    this.#follower.told(change)
  }

  /** Clears the node's desired role, because the node has left the cluster that set it. */
  reset(): void {
    this.#follower = new RoleFollower()
  }

  /** Calls `change`, and prevents all other changes of the node's role until it has finished. */
  async exclusively<T>(change: () => Promise<T>): Promise<T> {
    this.#isChanging = true
    try {
      return await change()
    } finally {
      this.#isChanging = false
    }
  }

  /**
   * Performs all maintenance steps that are due, such as a change of the node's role. Call it about
   * once a second. `isActive` says whether the node has finished starting. Throws if a step fails,
   * and the next call retries that step.
   */
  async look(isActive: boolean): Promise<void> {
    const { identity, manager, loop } = this.#options
    // Exchanges addresses with the other managers first, because a freshly started manager may need
    // their current addresses to find a leader.
    if (manager.role !== undefined && identity.present !== undefined)
      this.#addresses.look(manager.role, identity.present)
    if (!isActive) return
    this.relocate()
    // Applying the cluster's autolock setting fails while there is no leader. The error is ignored,
    // because the next call of `look` retries.
    manager.followLock().catch(() => undefined)
    this.#askIfMember()
    if (this.#isChanging || this.nextStep() === undefined) return
    await this.exclusively(async () => {
      try {
        for (let step = this.nextStep(); step !== undefined; step = this.nextStep())
          await this.#take(step)
      } catch (error) {
        this.#follower.failed(loop.now().wallMs)
        throw error
      }
    })
  }

  /**
   * Checks whether this node has a new address, because its network interfaces or its settings have
   * changed. If so, the new address is stored.
   */
  relocate(): void {
    const { config, identity, log } = this.#options
    const before = identity.present?.record
    const change = before && findRelocation(before, config.advertiseAddr)
    if (change === undefined) return
    identity.record(change)
    const { advertiseAddr: addr = before?.advertiseAddr } = change
    if (addr !== before?.advertiseAddr)
      log.info({ before: before?.advertiseAddr, addr }, 'this node has a new address')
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

  async #take(step: RoleStep): Promise<void> {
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
    const isDue = this.#follower.isQuestionDue({ isManager, isAlone }, loop.now().wallMs)
    if (!isDue || asking === undefined) return
    member.ask(asking).then(
      (answer) => {
        const isSame = identity.present?.record.raftId === asking.record.raftId
        if (isSame) this.#followMembership(judgeMembership(asking.record, answer), answer.epoch)
      },
      (error: unknown) => {
        if (error instanceof SwarmError) this.#follower.refused(error.code)
        log.debug({ error: String(error) }, 'no answer whether this is a member')
      },
    )
  }

  #followMembership(verdict: MembershipVerdict, epoch: number): void {
    switch (verdict) {
      case 'stays':
        break
      case 'removed':
        this.#options.log.warn({}, 'this manager was removed from the group and joins again')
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
