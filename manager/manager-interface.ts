/**
 * The inputs and outputs of the state machine Manager. Requests and answers are matched by id. A
 * caller chooses the id of its request and gets exactly one output with that id. For a request to
 * another manager, the state machine chooses the id, and the answer arrives as an input.
 * `manager.ts` makes the decisions. `node/manager/manager-shell.ts` or the simulator carries them
 * out.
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
import type { View } from './store/view.ts'

export type ManagerInput =
  | { readonly kind: 'event'; readonly event: MainEvent }
  /**
   * A request to change the cluster's state. `isForwarded` is true if another manager has forwarded
   * it. If this manager is not the leader, it rejects a forwarded write, and the sender tries
   * again.
   */
  | {
      readonly kind: 'write'
      readonly id: number
      readonly request: WriteRequest
      readonly isForwarded: boolean
    }
  | { readonly kind: 'read'; readonly id: number }
  /**
   * Heartbeats that another manager has forwarded, because it regards this manager as the leader.
   */
  | { readonly kind: 'relay'; readonly id: number; readonly request: RelayRequest }
  | {
      readonly kind: 'forward-done'
      readonly id: number
      readonly outcome: WriteReply | SwarmError
    }
  | { readonly kind: 'relay-done'; readonly id: number; readonly reply: RelayReply | undefined }
  /**
   * An event of an agent's session: it was opened or closed, a message arrived, or its send buffer
   * is full or has space again.
   */
  | { readonly kind: 'session'; readonly input: SessionInput }
  /** A command for the agent of a node. The node may have its session with another manager. */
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
   * Another manager has found that the managers' copies of the replicated state differ at this log
   * index. It asks for the digest (hash) of this manager's copy.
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
   * The member `raftId` has connected to this manager's control port. So it can reach this manager.
   */
  | { readonly kind: 'probed'; readonly raftId: number }
  /** The daemon is about to stop, so this manager must hand over the leadership. */
  | { readonly kind: 'stop' }
  /**
   * The last input that this manager gets. All waiting writes are then answered, and each answer
   * says whether the write may have been carried out.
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
   * The answer to a read. `outcome` is the log index that the store has reached, or the reason why
   * the read was refused.
   */
  | { readonly kind: 'read-answer'; readonly id: number; readonly outcome: number | SwarmError }
  | {
      readonly kind: 'relay-answer'
      readonly id: number
      readonly outcome: RelayReply | SwarmError
    }
  | { readonly kind: 'command-answer'; readonly id: number; readonly isDelivered: boolean }
  /**
   * The outputs `forward`, `relay` and `pass` are requests to other managers. `forward` sends a
   * write to the leader, `relay` sends heartbeats of agents to the leader, and `pass` sends a
   * command for an agent. The answers always arrive as the inputs `forward-done`, `relay-done` and
   * `pass-done`.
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
   * Asks another manager for the digest of its state at a log index. The result always arrives as
   * the input `digest-done`, even if the other manager does not answer.
   */
  | { readonly kind: 'ask-digest'; readonly to: Member; readonly index: number }
  | { readonly kind: 'digest-answer'; readonly id: number; readonly digest: Uint8Array }
  /**
   * Connects to another manager to show that this manager can reach it. The other manager receives
   * the input `probed`, and there is no answer.
   */
  | { readonly kind: 'probe'; readonly to: Member }
  /** Ends the node's process. */
  | { readonly kind: 'fatal'; readonly reason: string }
  | Extract<DispatcherOutput, { readonly kind: 'send' | 'close' }>
  /**
   * The replicated state has changed. `isReset` is true if a snapshot has replaced the whole state.
   */
  | { readonly kind: 'applied'; readonly changes: readonly Change[]; readonly isReset: boolean }

export type ManagerConfig = {
  readonly raftId: number
  readonly random: Random
  readonly log: Log
  readonly handle: (view: View, request: WriteRequest, context: HandlerContext) => Handled
  /**
   * Returns the reconcilers in the order in which they run. The reconcilers for the states and
   * roles of nodes are not included, because they always run first.
   */
  readonly loops: () => readonly Loop[]
  readonly now: ManagerNow
}

export type ManagerNow = {
  readonly monotonicMs: number
  readonly wallMs: number
  /**
   * Returns whether this round of the main loop has used up its time. The remaining work must then
   * wait for the next round.
   */
  readonly isOver: () => boolean
}

/**
 * This manager's information about the Raft group. The commands `node ls` and `info` show it, and
 * so do the metrics.
 */
export type ManagerStatus = {
  readonly term: number
  /** The Raft id of the leader, or 0 if the group has no leader. */
  readonly leaderId: number
  readonly isLeading: boolean
  readonly members: readonly MemberState[]
  /** The number of agent sessions on this manager. */
  readonly sessions: number
}
