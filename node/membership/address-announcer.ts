/**
 * AddressAnnouncer tells the leader when this manager's address has changed, so that the cluster's
 * state gets the new one. `relocation.ts` detects the change. `manager-search.ts` finds the other
 * managers if their addresses have changed too.
 */
import type { Log } from '../../lib/log.ts'
import type { Identity } from '../identity/identity.ts'
import type { ManagerRole } from '../manager/manager-role.ts'
import { type GroupMember, raftAddrOf } from './group-member.ts'
import type { ManagerSearch } from './manager-search.ts'

export type AddressAnnouncerOptions = {
  readonly member: Pick<GroupMember, 'ask'>
  readonly search: Pick<ManagerSearch, 'findAddr'>
  readonly log: Log
}

export class AddressAnnouncer {
  readonly #options: AddressAnnouncerOptions
  /**
   * The leader's address for each announcement under way, or undefined if the search has not found
   * it. An announcement to outdated addresses fails slowly, and must not delay a better one.
   */
  readonly #pending: Set<string | undefined> = new Set()

  constructor(options: AddressAnnouncerOptions) {
    this.#options = options
  }

  /**
   * Announces this manager's address in the background if it has changed. This reuses the gRPC call
   * for joining the Raft group. Call this method about once a second.
   */
  check(role: ManagerRole, identity: Identity): void {
    const { member, search, log } = this.#options
    const { raftId, advertiseAddr: addr } = identity.record
    const { members, leaderId } = role.shell.status()
    const own = members.find((each) => each.raftId === raftId)
    if (own === undefined || (own.addr === addr && own.raftAddr === raftAddrOf(identity.record)))
      return
    const leader = members.find((each) => each.raftId === leaderId)
    const leaderAddr = leader === own ? addr : search.findAddr(leader?.nodeId ?? '')
    if (this.#pending.has(leaderAddr)) return
    this.#pending.add(leaderAddr)
    member
      .ask(identity, leaderAddr)
      .catch((error: unknown) => {
        log.warn({ addr, error: String(error) }, 'could not announce the new address yet')
      })
      .finally(() => this.#pending.delete(leaderAddr))
  }
}
