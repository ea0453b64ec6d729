/**
 * AddressExchange keeps managers in contact when their addresses change. A manager with a new
 * address announces it to the others. If all managers change their addresses at once, the operator
 * can list the new ones with `--manager-addr`. A manager that finds no leader also tries that list.
 * `relocation.ts` detects when this node's own address changes.
 */
import type { Log } from '../../lib/log.ts'
import { parseAddress } from '../address.ts'
import { type Identity, transportOf } from '../identity/identity.ts'
import { identify } from '../io/identify.ts'
import type { ManagerRole } from '../manager/manager-role.ts'
import { type GroupMember, raftAddrOf } from './group-member.ts'

export type AddressExchangeOptions = {
  readonly member: Pick<GroupMember, 'ask'>
  /** The manager addresses listed in the daemon's settings. */
  readonly managerAddrs: readonly string[]
  readonly log: Log
}

export class AddressExchange {
  readonly #options: AddressExchangeOptions
  #isAnnouncing = false
  #isFinding = false

  constructor(options: AddressExchangeOptions) {
    this.#options = options
  }

  /**
   * Announces this manager's address if it has changed, and looks for other managers if there is no
   * leader. Both run in the background. Call this method about once a second.
   */
  check(role: ManagerRole, identity: Identity): void {
    this.#announce(role, identity)
    this.#findManagers(role, identity)
  }

  /**
   * Tells the other managers this manager's address if it has changed. This reuses the gRPC call
   * for joining the Raft group.
   */
  #announce(role: ManagerRole, identity: Identity): void {
    const { raftId, advertiseAddr } = identity.record
    const member = role.shell.status().members.find((each) => each.raftId === raftId)
    if (member === undefined || this.#isAnnouncing) return
    if (member.addr === advertiseAddr && member.raftAddr === raftAddrOf(identity.record)) return
    this.#isAnnouncing = true
    this.#options.member
      .ask(identity)
      .catch((error: unknown) => {
        const { log } = this.#options
        log.warn(
          { addr: advertiseAddr, error: String(error) },
          'could not announce the new address yet',
        )
      })
      .finally(() => {
        this.#isAnnouncing = false
      })
  }

  /** Tries to find managers at the addresses in the daemon's settings. */
  #findManagers(role: ManagerRole, identity: Identity): void {
    if (role.shell.status().leaderId !== 0 || this.#isFinding) return
    this.#isFinding = true
    const find = async (addr: string): Promise<void> => {
      const claims = await identify(addr, transportOf(identity))
      if (claims?.clusterId === identity.claims.clusterId)
        role.overrideAddress(claims.nodeId, parseAddress(addr).host)
    }
    void Promise.allSettled(this.#options.managerAddrs.map(find)).finally(() => {
      this.#isFinding = false
    })
  }
}
