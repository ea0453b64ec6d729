/**
 * RoleFollower decides which step a node must take next, so that its certificate, its Raft
 * membership and its log match the role that the cluster wants for it. It has no side effects. Each
 * step follows only from the current facts, so after a crash the next start continues at the right
 * place. `role-changes.ts` and the simulator carry out the steps.
 *
 *   promoted:  renew ─▶ join-and-start
 *   removed:   stop ─▶ forget-member ─▶ join-and-start   (demoted and promoted before it noticed)
 *   demoted:   renew ─▶ stop ─▶ forget-member            (also if only a refusal reveals it)
 */
import type { Code } from '../../lib/errors.ts'
import { type Life, renewalMs } from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/signer.ts'
import type { NodeChange } from '../../proto/gen/dispatcher.ts'

/** The delay before the next attempt if renewing the certificate has failed. */
const RENEW_RETRY_MS = 5_000
/**
 * The minimum interval between two renewals of an ageing certificate. With a large clock skew
 * between this node and a manager, even a new certificate may look expired, which would cause a
 * renewal loop.
 */
const RENEW_AGAIN_MS = 600_000
/**
 * How long a manager must be without a leader before it asks other managers whether it is still a
 * member of the Raft group.
 */
const ALONE_MS = 10_000

/** The inputs from which RoleFollower chooses the node's next step towards its desired role. */
export type RoleFacts = {
  readonly claims: Pick<CertificateClaims, 'role'>
  /** The Raft id that is saved on disk, or 0 if there is none. */
  readonly raftId: number
  /** Whether the folder `raft/` contains a log. */
  readonly hasLog: boolean
  /** Whether a manager runs in this process. */
  readonly isManager: boolean
  /**
   * Whether a newer Raft group (after `force-new-cluster`) has replaced the group to which the log
   * belongs.
   */
  readonly isShutOut?: boolean
}

export type RoleStep =
  /** Request a new certificate, which contains the role that the cluster wants for this node. */
  | 'renew'
  /** Join the Raft group with a new Raft id and an empty log, and start the manager. */
  | 'join-and-start'
  | 'start'
  | 'stop'
  /**
   * The step that deletes the saved Raft id and then the Raft log. The id goes first, because it
   * must never be used without its log.
   */
  | 'forget-member'

type Wanted = Pick<NodeChange, 'role' | 'renewCertificate'> &
  Partial<Pick<NodeChange, 'renewWithinMs'>>

export class RoleFollower {
  /**
   * The node's desired role and any request to renew its certificate, as last received from the
   * managers. Undefined if nothing new has arrived since the last renewal.
   */
  #wanted: Wanted | undefined
  /**
   * The desired role (`#wanted`) as it was when the running certificate renewal began. Undefined
   * while no renewal is in progress.
   */
  #renewing: Wanted | undefined
  /**
   * Whether the Raft group has removed this manager. It is reset when the node has deleted its
   * saved Raft id.
   */
  #isRemoved = false
  /**
   * Whether, as of the last call of `next`, this manager's Raft group had been superseded through
   * `force-new-cluster`.
   */
  #isShutOut = false
  /**
   * Whether this manager may delete its Raft log after its group was superseded through
   * `force-new-cluster`. The operator allows this by demoting the node, and a later promotion does
   * not undo it.
   */
  #isLogGivenUp = false
  /**
   * The wall-clock time at which this manager lost its leader, or at which it last asked about its
   * membership in the Raft group. Undefined while it has a leader.
   */
  #aloneSinceMs: number | undefined
  /** The wall-clock time at which the certificate will be renewed because of its age. */
  #renewAtMs = Number.POSITIVE_INFINITY
  /**
   * The wall-clock time at which this node first saw a request to renew its certificate without a
   * change of role.
   */
  #toRenewSinceMs: number | undefined
  /**
   * A per-node jitter from 0 to 1, so that nodes do not all renew their certificates at the same
   * time.
   */
  #fraction = 0
  /** The wall-clock time at which a role change or certificate renewal last failed. */
  #failedMs = Number.NEGATIVE_INFINITY
  #renewedMs = Number.NEGATIVE_INFINITY

  /**
   * Records the validity period of the node's current certificate. `fraction` is a per-node jitter
   * from 0 to 1, so that nodes do not all renew their certificates at the same time.
   */
  certified(claims: Life, fraction: number): void {
    this.#renewAtMs = renewalMs(claims, fraction)
    this.#fraction = fraction
  }

  /**
   * Records the role that the cluster wants for this node, and whether the node must renew its
   * certificate. The agent gets this information from a manager.
   */
  told(wanted: Wanted): void {
    this.#wanted = wanted
    if (this.#isShutOut && wanted.role === 'worker') this.#isLogGivenUp = true
  }

  /**
   * Returns the next step towards the wanted role, or undefined if nothing has to be done. The
   * caller must finish one step before it asks for the next.
   */
  next(facts: RoleFacts, wallMs: number): RoleStep | undefined {
    const { claims, raftId, hasLog, isManager, isShutOut = false } = facts
    if (claims.role === 'worker' && isManager) return 'stop'
    if (claims.role === 'worker' && raftId !== 0) return 'forget-member'
    this.#isShutOut = isShutOut
    if (isShutOut && isManager) return 'stop'
    if (!isShutOut) this.#isLogGivenUp = false
    if (this.#isLogGivenUp) return 'forget-member'
    if (raftId === 0) this.#isRemoved = false
    if (this.#isRemoved && !isShutOut) return isManager ? 'stop' : 'forget-member'
    if (this.#isOld(wallMs) || this.#isAnotherWanted(claims.role, wallMs)) {
      this.#renewing = this.#wanted
      return 'renew'
    }
    // A manager whose Raft group was superseded through `force-new-cluster` takes no further step.
    // Its log may be the only copy of some data, so it stays until an operator decides
    // (docs/disasters.md).
    if (claims.role === 'worker' || isManager || isShutOut) return undefined
    return raftId === 0 || !hasLog ? 'join-and-start' : 'start'
  }

  /**
   * Whether it is time to ask other managers if this one is still a member of the Raft group. It
   * has to ask, because a removed member is not notified. The questions are rate-limited.
   */
  isQuestionDue(
    facts: { readonly isManager: boolean; readonly isAlone: boolean },
    wallMs: number,
  ): boolean {
    if (!facts.isManager || !facts.isAlone) {
      this.#aloneSinceMs = undefined
      return false
    }
    this.#aloneSinceMs ??= wallMs
    if (isWithin(ALONE_MS, this.#aloneSinceMs, wallMs)) return false
    this.#aloneSinceMs = wallMs
    return true
  }

  /** Records the answer that the Raft group has removed this manager. */
  removed(): void {
    this.#isRemoved = true
  }

  /**
   * Records that another manager refused this node's question about its Raft membership. Only
   * managers may ask, so `permission-denied` means that this node was demoted. It then requests a
   * new certificate, which carries its current role.
   */
  refused(code: Code): void {
    if (code === 'permission-denied') this.#wanted ??= { role: 'worker', renewCertificate: true }
  }

  /**
   * Records that the certificate was renewed. If the cluster has asked for another role during the
   * renewal, the certificate will be renewed once more.
   */
  renewed(wallMs: number): void {
    this.#renewedMs = wallMs
    if (this.#wanted === this.#renewing) this.#wanted = undefined
    this.#renewing = undefined
    this.#toRenewSinceMs = undefined
  }

  /**
   * Records that a step towards the node's desired role has failed. A routine renewal of an ageing
   * certificate then backs off for a few seconds.
   */
  failed(wallMs: number): void {
    this.#failedMs = wallMs
  }

  #isOld(wallMs: number): boolean {
    return (
      wallMs >= this.#renewAtMs &&
      !isWithin(RENEW_RETRY_MS, this.#failedMs, wallMs) &&
      !isWithin(RENEW_AGAIN_MS, this.#renewedMs, wallMs)
    )
  }

  /**
   * Whether the node must now replace its certificate at the cluster's request. A role change is
   * due at once. Renewals for a root rotation are spread over time, so that they do not overload
   * the managers.
   */
  #isAnotherWanted(role: CertificateClaims['role'], wallMs: number): boolean {
    const wanted = this.#wanted
    if (wanted === undefined) return false
    if (wanted.role !== role) return true
    if (!wanted.renewCertificate) return false
    this.#toRenewSinceMs ??= wallMs
    const waitMs = this.#fraction * (wanted.renewWithinMs ?? 0)
    return !isWithin(waitMs, this.#toRenewSinceMs, wallMs)
  }
}

/**
 * Whether less time than `durationMs` has passed since `sinceMs`. Returns false if the clock was
 * set back, because the passed time is then unknown.
 */
function isWithin(durationMs: number, sinceMs: number, wallMs: number): boolean {
  return wallMs >= sinceMs && wallMs - sinceMs < durationMs
}
