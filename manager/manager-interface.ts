/**
 * The inputs and outputs of the Manager state machine. `manager.ts` makes the decisions, and
 * `node/manager/manager-shell.ts` or the simulator carries them out.
 *
 * Requests and answers are matched by id:
 * - For an incoming request, the caller chooses the id and gets exactly one output with that id.
 * - For a request to another manager, the state machine chooses the id. The answer arrives as an
 *   input.
 */
import type { SwarmError } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import type { Random } from '../lib/random.ts'
import type { RelayReply, RelayRequest, WriteReply, WriteRequest } from '../proto/gen/control.ts'
import type { AgentCommand } from '../proto/gen/dispatcher.ts'
import type { Member } from '../proto/gen/types.ts'
import type { ConsensusInput, MainEvent, MemberState } from './consensus/consensus-interface.ts'
import type { Loop } from './control-loops.ts'
import type { DispatcherInput, DispatcherOutput } from './dispatcher/dispatcher.ts'
import type { Change } from './store/change.ts'
import type { Handled, HandlerContext } from './store/handler.ts'
import type { Runner } from './store/runner.ts'
import type { View } from './store/view.ts'
import type { WorkBudget } from './store/work-budget.ts'

export type ManagerInput =
  | { readonly kind: 'event'; readonly event: MainEvent }
  /**
   * A request to change the cluster state. `isForwarded` is true if another manager sent it. A
   * follower rejects forwarded requests, and the sender then retries.
   */
  | {
      readonly kind: 'write'
      readonly id: number
      readonly request: WriteRequest
      readonly isForwarded: boolean
    }
  | { readonly kind: 'read'; readonly id: number }
  /** Agent heartbeats, which another manager forwards to the presumed leader. */
  | { readonly kind: 'relay'; readonly id: number; readonly request: RelayRequest }
  | {
      readonly kind: 'forward-done'
      readonly id: number
      readonly outcome: WriteReply | SwarmError
    }
  | { readonly kind: 'relay-done'; readonly id: number; readonly reply: RelayReply | undefined }
  /**
   * An event on an agent's session: it opened or closed, a message arrived, or its send buffer
   * filled up or drained.
   */
  | { readonly kind: 'session'; readonly input: SessionInput }
  /** A command for a node's agent. The node may be connected to a different manager. */
  | {
      readonly kind: 'command'
      readonly id: number
      readonly nodeId: string
      readonly command: AgentCommand
      /** How many times the command has already been forwarded from one manager to another. */
      readonly hops: number
    }
  | { readonly kind: 'pass-done'; readonly id: number; readonly isDelivered: boolean }
  /**
   * A request for the digest (hash) of this manager's state at a log index. The sender has seen two
   * managers' states differ, and is looking for the majority.
   */
  | { readonly kind: 'digest-asked'; readonly id: number; readonly index: number }
  /**
   * Another manager's answer to a request for the digest (hash) of its state. `digest` is undefined
   * if that manager did not answer or does not know its digest.
   */
  | {
      readonly kind: 'digest-done'
      readonly raftId: number
      readonly index: number
      readonly digest: Uint8Array | undefined
    }
  /**
   * Tells this manager that the member `raftId` has just connected to its control port. The
   * connection proves that the member can reach the port.
   */
  | { readonly kind: 'probed'; readonly raftId: number }
  /**
   * Tells this manager that the daemon is about to stop. If this manager is the leader, it
   * transfers leadership.
   */
  | { readonly kind: 'stop' }
  /**
   * Shuts the manager down. The caller must pass nothing to the manager afterwards. Each pending
   * write is answered, and the answer says whether the write may have taken effect.
   */
  | { readonly kind: 'close' }

export type SessionInput = Extract<
  DispatcherInput,
  { readonly kind: 'opened' | 'received' | 'closed' | 'blocked' | 'drained' }
>

export type ManagerOutput =
  | { readonly kind: 'consensus'; readonly input: ConsensusInput }
  | { readonly kind: 'answer'; readonly id: number; readonly outcome: WriteReply | SwarmError }
  /**
   * The answer to a read request. `outcome` is the local store's log index on success, or an error
   * on failure.
   */
  | { readonly kind: 'read-answer'; readonly id: number; readonly outcome: number | SwarmError }
  | {
      readonly kind: 'relay-answer'
      readonly id: number
      readonly outcome: RelayReply | SwarmError
    }
  | { readonly kind: 'command-answer'; readonly id: number; readonly isDelivered: boolean }
  /**
   * The next three variants ask the caller to send a request to another manager:
   * - `forward` sends a write to the leader.
   * - `relay` sends agent heartbeats to the leader.
   * - `pass` sends an agent command to another manager, for delivery to the agent.
   *
   * The caller must always report back, with `forward-done`, `relay-done` or `pass-done`.
   */
  | {
      readonly kind: 'forward'
      readonly id: number
      readonly to: Member
      readonly request: WriteRequest
    }
  | {
      readonly kind: 'relay'
      readonly id: number
      readonly to: Member
      readonly request: RelayRequest
    }
  | {
      readonly kind: 'pass'
      readonly id: number
      readonly to: Member
      readonly nodeId: string
      readonly command: AgentCommand
      readonly hops: number
    }
  /**
   * Asks another manager for the digest of its state at a log index. The caller must report back
   * with `digest-done`, even if no answer arrives.
   */
  | { readonly kind: 'ask-digest'; readonly to: Member; readonly index: number }
  | { readonly kind: 'digest-answer'; readonly id: number; readonly digest: Uint8Array }
  /**
   * Sends a probe to the control port of the manager `to`. The probe shows that manager that its
   * port is reachable. The reply is not needed.
   */
  | { readonly kind: 'probe'; readonly to: Member }
  /** Asks all known managers for their members. The answers go to the consensus thread. */
  | { readonly kind: 'ask-members' }
  /** Terminates the node's process. */
  | { readonly kind: 'fatal'; readonly reason: string }
  | Extract<DispatcherOutput, { readonly kind: 'send' | 'close' }>
  /** The replicated state changed. `isReset` is true if a snapshot replaced all of it. */
  | { readonly kind: 'applied'; readonly changes: readonly Change[]; readonly isReset: boolean }

export type ManagerConfig = {
  readonly raftId: number
  readonly random: Random
  readonly log: Log
  readonly handle: (view: View, request: WriteRequest, context: HandlerContext) => Handled
  /**
   * Returns the reconcilers in the order they run. The ones for node states and node roles are not
   * included, because they always run first.
   */
  readonly loops: () => readonly Loop[]
  /** Without a runner, the error of a control loop reaches the caller. */
  readonly runner?: Runner | undefined
  /** Without a budget, a handler may take any time. */
  readonly budget?: WorkBudget | undefined
  readonly now: ManagerNow
}

export type ManagerNow = {
  readonly monotonicMs: number
  readonly wallMs: number
  /**
   * Returns whether this iteration of the main loop has used up its time budget. If so, the
   * remaining work waits for the next iteration.
   */
  readonly isOver: () => boolean
}

/** This manager's view of the Raft group, as shown by `node ls`, `info` and the metrics. */
export type ManagerStatus = {
  readonly term: number
  /** The Raft id of the leader, or 0 if the group has no leader. */
  readonly leaderId: number
  readonly isLeading: boolean
  readonly members: readonly MemberState[]
  readonly sessions: number
}
