/**
 * RoleFollower chooses a node's next step toward its desired role. It is done when the node's
 * certificate, Raft membership and log all match that role. It has no side effects:
 * `role-changes.ts` and the simulator carry out the steps. Each step depends only on the current
 * state, so the node resumes at the right step after a crash.
 *
 *   promoted:  renew ─▶ join-and-start
 *   removed:   stop ─▶ forget-member ─▶ join-and-start
 *   demoted:   renew ─▶ stop ─▶ forget-member
 *
 * "Removed" means that the node was demoted and promoted again before it noticed. The steps for
 * "demoted" also apply if the node learns of its demotion only from a refused request.
 */
import type { Code } from '../../lib/errors.ts'
import { renewalMs, type Validity } from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import type { NodeChange } from '../../proto/gen/dispatcher.ts'

const RENEW_RETRY_MS = 5_000
/**
 * The minimum interval between routine certificate renewals. If this node's clock is far off from
 * the signing manager's, even a new certificate may look expired. Without this limit, the node
 * would then renew in a loop.
 */
const RENEW_AGAIN_MS = 600_000
/**
 * How long a manager must be without a leader before it asks other managers whether it is still a
 * member of the Raft group.
 */
const LEADERLESS_MS = 10_000

/** The inputs that RoleFollower uses to choose the next step toward the node's desired role. */
export type RoleFacts = {
  readonly claims: Pick<CertificateClaims, 'role'>
  /** The Raft id that is saved on disk, or 0 if there is none. */
  readonly raftId: number
  /** Whether the folder `raft/` contains a log. */
  readonly hasLog: boolean
  /** Whether a manager runs in this process. */
  readonly isManager: boolean
  /**
   * Whether this node's Raft group is obsolete, because another manager has run
   * `force-new-cluster`.
   */
  readonly isShutOut?: boolean
}

export type RoleStep =
  /** Request a new certificate, which will carry the node's desired role. */
  | 'renew'
  /** Join the Raft group with a new Raft id and an empty log, and start the manager. */
  | 'join-and-start'
  | 'start'
  | 'stop'
  /**
   * Delete the saved Raft id and then the Raft log. The id goes first, because it must never be
   * used without its log.
   */
  | 'forget-member'

type Wanted = Pick<NodeChange, 'role' | 'renewCertificate'> &
  Partial<Pick<NodeChange, 'renewWithinMs' | 'isRoleChanged'>>

export class RoleFollower {
  /**
   * The managers' latest instructions: the role that this node should have, and whether it must
   * renew its certificate. Undefined if no instructions have arrived since the last renewal.
   */
  #wanted: Wanted | undefined
  /**
   * The value of `#wanted` (which includes the desired role) when the current certificate renewal
   * began. Undefined between renewals.
   */
  #renewing: Wanted | undefined
  /**
   * Whether this manager was removed from the Raft group. The flag is cleared once the node deletes
   * its saved Raft id.
   */
  #isRemoved = false
  /**
   * Whether `force-new-cluster` has replaced this manager's Raft group. Each call to `next` updates
   * it.
   */
  #isShutOut = false
  /**
   * Whether this node is allowed to delete its Raft log, which another manager's
   * `force-new-cluster` made obsolete. Demoting this node sets the flag. A later promotion does not
   * clear it.
   */
  #canDeleteLog = false
  /**
   * A manager without a leader periodically checks that it is still a Raft member. This is the
   * wall-clock time of the last check or, at first, of the leader's loss. Undefined while there is
   * a leader.
   */
  #leaderlessSinceMs: number | undefined
  /** The wall-clock time at which the certificate is due for routine renewal. */
  #renewAtMs = Number.POSITIVE_INFINITY
  /**
   * The wall-clock time at which this node noticed the managers' pending request to renew its
   * certificate. The renewal delay counts from this time.
   */
  #renewRequestedMs: number | undefined
  /**
   * A per-node jitter from 0 to 1, so that nodes do not all renew their certificates at the same
   * time.
   */
  #jitter = 0
  /** The wall-clock time at which a role change or certificate renewal last failed. */
  #failedMs = Number.NEGATIVE_INFINITY
  #renewedMs = Number.NEGATIVE_INFINITY

  /**
   * Records the validity period of the node's current certificate. `fraction` is a per-node jitter
   * from 0 to 1, so that nodes do not all renew their certificates at the same time.
   */
  setCertificate(claims: Validity, fraction: number): void {
    this.#renewAtMs = renewalMs(claims, fraction)
    this.#jitter = fraction
  }

  /**
   * Records the node's desired role and whether it must renew its certificate. The agent receives
   * both from a manager.
   */
  setDesired(wanted: Wanted): void {
    this.#wanted = wanted
    if (this.#isShutOut && wanted.role === 'worker') this.#canDeleteLog = true
  }

  /**
   * Returns the next step toward the node's desired role, or undefined if there is nothing to do.
   * The caller must finish each step before asking for the next.
   */
  next(facts: RoleFacts, wallMs: number): RoleStep | undefined {
    const { claims, raftId, hasLog, isManager, isShutOut = false } = facts
    if (claims.role === 'worker' && isManager) return 'stop'
    if (claims.role === 'worker' && raftId !== 0) return 'forget-member'
    this.#isShutOut = isShutOut
    if (isShutOut && isManager) return 'stop'
    if (!isShutOut) this.#canDeleteLog = false
    else if (this.#wanted?.isRoleChanged === true) this.#canDeleteLog = true
    if (this.#canDeleteLog) return 'forget-member'
    if (raftId === 0) this.#isRemoved = false
    if (this.#isRemoved && !isShutOut) return isManager ? 'stop' : 'forget-member'
    if (this.#isRoutineRenewalDue(wallMs) || this.#isRequestedRenewalDue(claims.role, wallMs)) {
      this.#renewing = this.#wanted
      return 'renew'
    }
    // `isShutOut` means that `force-new-cluster` created a new Raft group without this manager, so
    // the manager must not start. The node still keeps its old Raft log until an operator
    // intervenes, because that log may hold the only copy of some data (docs/disasters.md).
    if (claims.role === 'worker' || isManager || isShutOut) return undefined
    return raftId === 0 || !hasLog ? 'join-and-start' : 'start'
  }

  /**
   * Whether it is time for this manager to ask the others if it is still a Raft member. Polling is
   * necessary because a removed member gets no notification. The checks are rate-limited.
   */
  isMemberCheckDue(
    facts: { readonly isManager: boolean; readonly isAlone: boolean },
    wallMs: number,
  ): boolean {
    if (!facts.isManager || !facts.isAlone) {
      this.#leaderlessSinceMs = undefined
      return false
    }
    this.#leaderlessSinceMs ??= wallMs
    if (isWithin(LEADERLESS_MS, this.#leaderlessSinceMs, wallMs)) return false
    this.#leaderlessSinceMs = wallMs
    return true
  }

  removed(): void {
    this.#isRemoved = true
  }

  /**
   * Handles a failed check of this node's Raft membership. Only managers are allowed to request
   * that check, so `permission-denied` means that this node was demoted. The node then requests a
   * worker certificate.
   */
  refused(code: Code): void {
    if (code === 'permission-denied') this.#wanted ??= { role: 'worker', renewCertificate: true }
  }

  /**
   * Records that the certificate was renewed. If the node's desired role changed during the
   * renewal, another renewal will follow.
   */
  renewed(wallMs: number): void {
    this.#renewedMs = wallMs
    if (this.#wanted === this.#renewing) this.#wanted = undefined
    this.#renewing = undefined
    this.#renewRequestedMs = undefined
  }

  /**
   * Records that a role change or certificate renewal failed. Routine renewals then back off for a
   * few seconds.
   */
  failed(wallMs: number): void {
    this.#failedMs = wallMs
  }

  #isRoutineRenewalDue(wallMs: number): boolean {
    return (
      wallMs >= this.#renewAtMs &&
      !isWithin(RENEW_RETRY_MS, this.#failedMs, wallMs) &&
      !isWithin(RENEW_AGAIN_MS, this.#renewedMs, wallMs)
    )
  }

  /**
   * Whether it is time for a certificate renewal that the managers requested. After a role change,
   * the node renews immediately. After a root CA rotation, each node waits for a random delay, so
   * that the renewals do not overload the managers.
   */
  #isRequestedRenewalDue(role: CertificateClaims['role'], wallMs: number): boolean {
    const wanted = this.#wanted
    if (wanted === undefined) return false
    if (wanted.role !== role) return true
    if (!wanted.renewCertificate) return false
    this.#renewRequestedMs ??= wallMs
    const waitMs = this.#jitter * (wanted.renewWithinMs ?? 0)
    return !isWithin(waitMs, this.#renewRequestedMs, wallMs)
  }
}

/**
 * Whether less than `durationMs` has elapsed since `sinceMs`. Returns false if the clock was set
 * back, because the elapsed time is then unknown.
 */
function isWithin(durationMs: number, sinceMs: number, wallMs: number): boolean {
  return wallMs >= sinceMs && wallMs - sinceMs < durationMs
}
