/**
 * Manages a simulated node's certificate, role and Raft membership, and serves the related manager
 * requests. It mirrors `node/node.ts`, `node/membership/join.ts` and the CA calls in
 * `node/manager/manager-services.ts`, and uses their production code for all decisions. A `Life`
 * object lives as long as the node's process. `SimNode` holds the on-disk data (certificate, Raft
 * id and log).
 */
import { SwarmError } from '../../lib/errors.ts'
import type { SeededRandom } from '../../lib/random.ts'
import { authorize } from '../../manager/ca/authorize.ts'
import { getCluster, planRenewal } from '../../manager/ca/ca.ts'
import {
  certificateLife,
  isValidAt,
  newClockRefusal,
  Offers,
} from '../../manager/ca/certificate-life.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import { checkMembership } from '../../node/membership/membership.ts'
import { RoleFollower, type RoleStep } from '../../node/membership/role-follower.ts'
import type { Caller as Asker, WriteReply } from '../../proto/gen/control.ts'
import type { NodeChange } from '../../proto/gen/dispatcher.ts'
import { type Caller, callNode } from './call.ts'
import { certify, digestOfSigner, knows, type SimCertificate } from './certificate.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

const ISSUE_MS = 15_000
const MEMBERS_MS = 20_000

export class Life {
  #world: World
  #node: SimNode
  #random: SeededRandom
  #roles = new RoleFollower()
  #isBusy = false
  #isOver = false

  constructor(world: World, node: SimNode, random: SeededRandom) {
    this.#world = world
    this.#node = node
    this.#random = random
    if (node.claims !== undefined) this.#roles.setCertificate(node.claims, random.fraction())
  }

  /** Whether a role, membership or certificate change is in progress. */
  get isChanging(): boolean {
    return this.#isBusy
  }

  /**
   * Called when the node's process exits. From then on, this object ignores the managers' responses
   * to its earlier requests.
   */
  end(): void {
    this.#isOver = true
  }

  told(change: NodeChange): void {
    this.#trust(change.trustRootPem)
    this.#roles.setDesired(change)
  }

  /**
   * Accepts a new set of root certificates only if they verify the node's own certificate, as a
   * real daemon does.
   */
  #trust(roots: string): void {
    const { claims } = this.#node
    if (claims === undefined || roots === '' || roots === claims.roots) return
    const next = { ...claims, roots }
    if (!knows(next, next)) return
    this.#node.claims = next
    this.#node.describe()
  }

  /**
   * Starts the next step of any pending change to the node's role, Raft membership or certificate.
   * Does nothing while an earlier step is in progress. Call it about once a second.
   */
  look(): void {
    const { claims } = this.#node
    if (claims !== undefined) this.#askIfMember(claims)
    if (this.#isOver || this.#isBusy || claims === undefined) return
    const { raftId, hasLog, consensus } = this.#node
    const isManager = consensus !== undefined
    const isShutOut = this.#node.shutOutBy > 0
    const facts = { claims, raftId, hasLog, isManager, isShutOut }
    const step = this.#roles.next(facts, this.#node.wallMs())
    if (step === undefined) return
    this.#isBusy = true
    this.#take(step, claims, (isDone) => {
      if (this.#isOver) return
      this.#isBusy = false
      if (isDone) this.look()
      else this.#roles.failed(this.#node.wallMs())
    })
  }

  #take(step: RoleStep, claims: SimCertificate, done: (isDone: boolean) => void): void {
    const node = this.#node
    switch (step) {
      case 'renew':
        this.#renew(claims, done)
        break
      case 'join-and-start':
        this.#join(claims, done)
        break
      case 'start':
        node.startManager()
        done(node.consensus !== undefined)
        break
      case 'stop':
        node.stopManager()
        done(true)
        break
      case 'forget-member':
        node.raftId = 0
        node.shutOutBy = 0
        // If the process crashes while deleting its Raft log, it retries the deletion after a
        // restart.
        node.guard(() => {
          node.removeLog()
          done(true)
        })
        break
      default:
        step satisfies never
    }
  }

  #askIfMember(claims: CertificateClaims): void {
    const { raftId, manager } = this.#node
    const status = manager?.status()
    const isMember = status?.members.some((member) => member.raftId === raftId)
    const facts = {
      isManager: manager !== undefined,
      isAlone: status?.leaderId === 0 || isMember === false,
    }
    if (!this.#roles.isMemberCheckDue(facts, this.#node.wallMs())) return
    let epoch = 0
    this.#askManagers<WriteReply>(
      MEMBERS_MS,
      (at, reply) => {
        epoch = at.epoch
        joinAt(this.#world, at, { node: this.#node, claims, raftId, reply })
      },
      (outcome) => {
        if (outcome instanceof SwarmError) this.#roles.refused(outcome.code)
        else if (this.#node.raftId === raftId)
          this.#followMembership({ raftId: outcome.member?.raftId, epoch })
      },
    )
  }

  #followMembership(answer: { readonly raftId: number | undefined; readonly epoch: number }): void {
    const verdict = checkMembership(this.#node, answer)
    switch (verdict) {
      case 'stays':
        break
      case 'removed':
        this.#world.trace(`${this.#node.id} was removed from the group`)
        this.#roles.removed()
        break
      case 'shut-out':
        this.#node.shutOut(answer.epoch)
        break
      default:
        verdict satisfies never
    }
  }

  #renew(claims: SimCertificate, done: (isDone: boolean) => void): void {
    const offers = new Offers<SimCertificate>(claims)
    this.#askManagers<SimCertificate>(
      ISSUE_MS,
      (at, reply) => renewAt(this.#world, at, { claims, reply }),
      (outcome) => {
        const taken = outcome instanceof SwarmError ? offers.best : outcome
        if (taken !== undefined) this.#certified(this.#withNewerRoots(taken, claims))
        done(taken !== undefined)
      },
      (offer) => {
        const wallMs = this.#node.wallMs()
        return offers.add(offer, offer, wallMs) ? undefined : newClockRefusal(offer, wallMs)
      },
    )
  }

  /** Keeps the roots that a manager announced during the renewal, as a real daemon does. */
  #withNewerRoots(taken: SimCertificate, before: SimCertificate): SimCertificate {
    const kept = { ...taken, roots: this.#node.claims?.roots ?? before.roots }
    return kept.roots !== before.roots && knows(kept, kept) ? kept : taken
  }

  #certified(claims: SimCertificate): void {
    this.#node.claims = claims
    this.#roles.setCertificate(claims, this.#random.fraction())
    this.#roles.renewed(this.#node.wallMs())
    this.#world.trace(`${this.#node.id} has the certificate of a ${claims.role}`)
    this.#node.describe()
  }

  #join(claims: CertificateClaims, done: (isDone: boolean) => void): void {
    // Any existing Raft log is left over from an earlier membership, so delete it before joining.
    this.#node.guard(() => this.#node.removeLog())
    if (this.#isOver) return
    let epoch = 0
    this.#askManagers<WriteReply>(
      MEMBERS_MS,
      (at, reply) => {
        epoch = at.epoch
        joinAt(this.#world, at, { node: this.#node, claims, raftId: 0, reply })
      },
      (outcome) => {
        const isMember = !(outcome instanceof SwarmError) && outcome.member !== undefined
        if (isMember) {
          const raftId = outcome.member?.raftId ?? 0
          if (raftId !== this.#node.raftId) this.#world.checkers.joined(this.#node, raftId)
          this.#node.raftId = raftId
          this.#node.epoch = epoch
          this.#node.shutOutBy = 0
          this.#world.trace(`${this.#node.id} is member ${this.#node.raftId}`)
          this.#node.startManager()
        }
        done(isMember)
      },
    )
  }

  /**
   * Tries the known managers in turn until one gives an acceptable response. If none does, the
   * result is one of the managers' errors, or a timeout if no manager was reached.
   */
  #askManagers<T>(
    deadlineMs: number,
    ask: (at: SimNode, reply: Caller<T>) => void,
    done: Caller<T>,
    refuse: (answer: T) => SwarmError | undefined = () => undefined,
  ): void {
    const left = this.#node
      .listManagersToAsk()
      .flatMap((addr) => this.#world.findByAddr(addr) ?? [])
    let last = new SwarmError('unavailable', 'no manager could be reached', { retriable: true })
    const next = (): void => {
      const to = left.shift()
      if (to === undefined) {
        this.#world.trace(`${this.#node.id} was refused: ${last.message}`)
        done(last)
        return
      }
      callNode<T>(
        this.#world,
        { from: this.#node, to, deadlineMs },
        (reply) => {
          if (this.#node.knows(to) && to.knows(this.#node)) ask(to, reply)
          else reply(new SwarmError('unavailable', 'certificate refused', { retriable: true }))
        },
        (outcome) => {
          if (this.#isOver) return
          const refusal = outcome instanceof SwarmError ? outcome : refuse(outcome)
          if (refusal === undefined) this.#node.guard(() => done(outcome))
          else {
            if (last.code === 'unavailable' || refusal.code !== 'unavailable') last = refusal
            next()
          }
        },
      )
    }
    next()
  }
}

/**
 * Identifies the calling node by its certificate. Throws an error if the node may not make this
 * call.
 */
export function admit(
  world: World,
  at: SimNode,
  options: { readonly claims: CertificateClaims; readonly roles: readonly string[] },
): Asker {
  if (at.manager === undefined)
    throw new SwarmError('unavailable', 'no manager here', { retriable: true })
  // Every simulated call opens its own TLS connection, so the certificate is checked on every call.
  if (!isValidAt(options.claims, at.wallMs()))
    throw new SwarmError('unauthenticated', 'the certificate has expired')
  return authorize(at.manager.view(), options.claims, {
    roles: options.roles,
    clusterId: world.cluster?.id ?? '',
  })
}

function renewAt(
  world: World,
  at: SimNode,
  call: { readonly claims: CertificateClaims; readonly reply: Caller<SimCertificate> },
): void {
  refusing(call.reply, () => {
    const { nodeId, clusterId } = call.claims
    const caller = admit(world, at, { claims: call.claims, roles: ['worker', 'manager'] })
    const view = at.manager?.view()
    if (view === undefined) return
    const role = planRenewal(view, nodeId)
    const cluster = getCluster(view)
    const { rootCa } = cluster
    const life = certificateLife(cluster, at.wallMs())
    at.write(
      {
        caller,
        body: {
          kind: 'certificateIssue',
          certificateIssue: {
            token: '',
            nodeId,
            role,
            certificatePem: 'renewed',
            expiresMs: life.notAfterMs,
            availability: 'active',
            rootDigest: digestOfSigner(rootCa),
          },
        },
      },
      false,
      (outcome) =>
        call.reply(
          outcome instanceof SwarmError
            ? outcome
            : certify({ nodeId, clusterId, role, ...life }, rootCa),
        ),
    )
  })
}

function joinAt(
  world: World,
  at: SimNode,
  call: {
    readonly node: SimNode
    readonly claims: CertificateClaims
    readonly raftId: number
    readonly reply: Caller<WriteReply>
  },
): void {
  refusing(call.reply, () => {
    const caller = admit(world, at, { claims: call.claims, roles: ['manager'] })
    const { addr, raftAddr } = call.node
    at.write(
      {
        caller,
        body: {
          kind: 'memberJoin',
          memberJoin: { nodeId: caller.nodeId, raftAddr, addr, raftId: call.raftId },
        },
      },
      false,
      call.reply,
    )
  })
}

/** Runs `work`, and sends any SwarmError that it throws as the reply. */
function refusing<T>(reply: Caller<T>, work: () => void): void {
  try {
    work()
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    reply(error)
  }
}
