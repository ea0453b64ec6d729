/**
 * The `Leadership` class holds the components that run only on the leader:
 * - the writer, which turns write requests into log entries
 * - the control loops
 * - node liveness tracking
 *
 * A new leader creates an instance after applying the first entry of its term. The instance is
 * discarded when the manager loses leadership.
 */
import { SwarmError } from '../lib/errors.ts'
import type { RelayReply, RelayRequest, WriteRequest } from '../proto/gen/control.ts'
import { planRoles } from './ca/roles.ts'
import { reconcileRoot } from './ca/root-rotation.ts'
import type { MemberState } from './consensus/consensus-interface.ts'
import { ControlLoops } from './control-loops.ts'
import { NodeStatus } from './dispatcher/node-status.ts'
import type { ManagerConfig, ManagerNow } from './manager-interface.ts'
import { LEAVING_RETRY_MS } from './member-requests.ts'
import { reconcileRouters } from './model/routes/default-routers.ts'
import type { Handled, HandlerContext, ManagerReach } from './store/handler.ts'
import type { Outcome, Round } from './store/round.ts'
import type { Store } from './store/store.ts'
import type { View } from './store/view.ts'
import type { Spender } from './store/work-budget.ts'
import { reconcileVersions } from './versions.ts'
import { Writer, type WriterEffect } from './writer.ts'

export type LeadershipConfig = Pick<
  ManagerConfig,
  'random' | 'log' | 'handle' | 'loops' | 'runner' | 'budget'
> & {
  readonly store: Store
  readonly term: number
  /** The time at which this manager was elected leader, in monotonic milliseconds. */
  readonly electedMs: number
  readonly members: () => readonly MemberState[]
}

export class Leadership {
  readonly writer: Writer
  readonly #config: LeadershipConfig
  readonly #nodeStatus: NodeStatus
  readonly #loops: ControlLoops
  /**
   * The Raft ids of members that must leave the Raft group because their nodes are being demoted to
   * workers. The `roles` control loop updates this list.
   */
  #leavingIds: readonly number[] = []

  constructor(config: LeadershipConfig) {
    this.#config = config
    const { term, electedMs, log, store, random } = config
    this.#nodeStatus = new NodeStatus({ term, electedMs, log })
    this.#nodeStatus.tick(electedMs)
    this.#loops = new ControlLoops(
      [
        // If `tables` is set, only changes to those tables wake the control loop. This keeps frequent
        // task changes from waking loops that do not need them.
        {
          name: 'roles',
          reconcile: (round) => this.#reconcileRoles(round),
          tables: ['nodes'],
        },
        { name: 'versions', reconcile: reconcileVersions, tables: ['clusters', 'nodes'] },
        { name: 'root', reconcile: reconcileRoot, tables: ['clusters', 'nodes'] },
        { name: 'node-status', reconcile: (round) => this.#nodeStatus.reconcile(round) },
        { name: 'routers', reconcile: reconcileRouters, tables: ['nodes', 'routings'] },
        ...config.loops(),
      ],
      config.runner,
    )
    const handle: ManagerConfig['handle'] = (view, request, context) =>
      this.#handle(view, request, context)
    // Only a token's writes wait, because those of the nodes must keep their order.
    const mustWait = (request: WriteRequest): boolean =>
      request.body?.kind === 'restricted' && (config.budget?.getRestMs(spenderOf(request)) ?? 0) > 0
    this.writer = new Writer(
      { store, loops: this.#loops, random, log, handle, mustWait },
      term,
      electedMs,
    )
  }

  get leavingIds(): readonly number[] {
    return this.#leavingIds
  }

  /**
   * Checks for missed heartbeats. `isReached` is false if the other managers cannot connect to the
   * leader to forward their agents' heartbeats. While `isReached` is false, no node is marked as
   * down.
   */
  tick(monotonicMs: number, isReached: boolean): void {
    this.#nodeStatus.tick(monotonicMs, !isReached)
  }

  run(now: ManagerNow): readonly WriterEffect[] {
    this.writer.run({ ...now, managers: this.#config.members().map(toReach) })
    return this.writer.takeEffects()
  }

  /**
   * Call this when a Raft member is added, is removed, connects or disconnects. It reruns the
   * control loop that promotes and demotes nodes, which depends on that information.
   */
  noteMembers(): void {
    this.#loops.wake('roles')
  }

  /**
   * Records the heartbeats that another manager received from its agents, and returns the leader's
   * reply.
   */
  relay(view: View, request: RelayRequest): RelayReply {
    return this.#nodeStatus.relay(view, request)
  }

  /**
   * Returns the Raft id of the manager that holds the node's session, or undefined if it is not
   * known.
   */
  findHolder(nodeId: string): number | undefined {
    return this.#nodeStatus.findHolder(nodeId)
  }

  /**
   * Handles a write request. A request from an agent on a cloned host is refused here, before it
   * can change anything. (If two hosts share a node identity, the one that connected later counts
   * as the clone.)
   */
  #handle(view: View, request: WriteRequest, context: HandlerContext): Handled {
    const from = findInstance(request)
    const refusal = from === undefined ? undefined : this.#nodeStatus.findRefusal(view, from)
    if (refusal !== undefined) throw new SwarmError('failed-precondition', refusal)
    const { budget, handle } = this.#config
    const work = (): Handled => handle(view, request, context)
    const spender = spenderOf(request)
    const handled = budget?.needsLimit(spender) ? budget.run(spender, work) : work()
    const { body } = request
    if (body?.kind === 'nodeRegister') this.#nodeStatus.noteContact(body.nodeRegister.nodeId)
    if (body?.kind === 'statusReport') this.#nodeStatus.noteContact(body.statusReport.nodeId)
    return handled
  }

  #reconcileRoles({ view, now }: Round): Outcome {
    const plan = planRoles(view, this.#config.members())
    this.#leavingIds = plan.leaving
    const nextMs = plan.leaving.length === 0 ? undefined : now + LEAVING_RETRY_MS
    return { changes: plan.changes, nextMs }
  }
}

/**
 * Returns the ids of the node and the agent process that sent the request, or undefined if the
 * request does not include them.
 */
function findInstance(
  request: WriteRequest,
): { readonly nodeId: string; readonly instance: string } | undefined {
  const body = request.body
  if (body?.kind === 'nodeRegister') return body.nodeRegister
  if (body?.kind === 'statusReport') return body.statusReport
  return undefined
}

function toReach(member: MemberState): ManagerReach {
  const { nodeId, isVoter, isConnected } = member
  return { nodeId, isVoter, isReachable: isConnected }
}

function spenderOf({ caller, body }: WriteRequest): Spender {
  if (body?.kind !== 'restricted')
    return { caller: caller?.nodeId ?? '', action: body?.kind ?? '', isAdmin: true }
  const { identity, request } = body.restricted
  return { caller: identity?.tokenId ?? '', action: request?.body?.kind ?? '', isAdmin: false }
}
