/**
 * AgentCalls connects this manager's dispatcher, which runs the agent sessions, to the other
 * managers. It has two jobs:
 * - It relays the agents' heartbeats to the leader, which may be this manager itself.
 * - It routes each command for an agent to the manager that holds the agent's session. Only the
 *   leader knows which manager that is, so commands travel through the leader.
 */
import { SwarmError } from '../lib/errors.ts'
import type { RelayReply, WriteReply } from '../proto/gen/control.ts'
import type { Member } from '../proto/gen/types.ts'
import { Dispatcher, type DispatcherInput, type DispatcherOutput } from './dispatcher/dispatcher.ts'
import type { Leadership } from './leadership.ts'
import type { ManagerConfig, ManagerInput, ManagerOutput } from './manager-interface.ts'
import type { View } from './store/view.ts'

/**
 * The maximum number of times that a command is forwarded: once to the leader, and once more to the
 * manager that holds the node's session.
 */
const HOPS_MAX = 2

type Command = Extract<ManagerInput, { readonly kind: 'command' }>

/** This manager's knowledge of the other managers and the current leader. */
export type RoutingState = {
  readonly raftId: number
  readonly members: readonly Member[]
  /**
   * The manager that this follower knows as the leader. Undefined on the leader, or if none is
   * known.
   */
  readonly leader: Member | undefined
  /** This manager's leader-only components. Undefined on a follower. */
  readonly leadership: Leadership | undefined
  readonly view: View
}

/**
 * The actions that the manager must perform for its agent sessions, such as writing to the store or
 * sending a message to an agent.
 */
export type AgentEffect =
  | Extract<DispatcherOutput, { readonly kind: 'write' | 'read-index' }>
  | Extract<
      ManagerOutput,
      { readonly kind: 'send' | 'close' | 'relay' | 'pass' | 'command-answer' }
    >

type CommandAnswer = Extract<ManagerOutput, { readonly kind: 'command-answer' }>

export class AgentCalls {
  readonly #dispatcher: Dispatcher
  /**
   * The commands that have not yet been delivered to their agents, by ID. When a command is
   * forwarded to another manager, the forwarded request uses the same ID.
   */
  #commands = new Map<number, Command>()
  #lastCommand = 0

  constructor({ raftId, log, now, runner }: ManagerConfig, view: View) {
    this.#dispatcher = new Dispatcher({ raftId, view, nowMs: now.monotonicMs, log, runner })
  }

  get sessions(): number {
    return this.#dispatcher.status().sessions
  }

  tick(monotonicMs: number): void {
    this.#dispatcher.tick(monotonicMs)
  }

  /**
   * Passes an input to the dispatcher. The input is either an event from an agent's session or the
   * response to a request that the dispatcher made.
   */
  step(input: DispatcherInput): void {
    this.#dispatcher.step(input)
  }

  /**
   * Carries out the actions that the dispatcher has requested since the last call. Returns false if
   * there are none.
   */
  run(reach: RoutingState, carryOut: (effect: AgentEffect) => void): boolean {
    const outputs = this.#dispatcher.ready()
    if (outputs === undefined) return false
    for (const output of outputs) {
      const effect = this.#translate(output, reach)
      if (effect !== undefined) carryOut(effect)
    }
    this.#dispatcher.advance(outputs)
    return true
  }

  /**
   * Handles the leader's reply to a batch of agent heartbeats that this manager forwarded. A reply
   * from a different Raft term is treated as no reply.
   */
  relayDone(id: number, reply: RelayReply | undefined, term: number): void {
    const isCurrent = reply !== undefined && reply.term === term
    this.#dispatcher.step({ kind: 'relay-done', id, reply: isCurrent ? reply : undefined })
  }

  /**
   * Delivers a command to a node's agent if this manager holds the node's session. Otherwise,
   * forwards the command to another manager.
   */
  command(command: Command): void {
    const id = ++this.#lastCommand
    this.#commands.set(id, command)
    this.#dispatcher.step({ ...command, id })
  }

  writeDone(id: number, outcome: WriteReply | SwarmError): void {
    const isRefused = outcome instanceof SwarmError
    this.#dispatcher.step({
      kind: 'write-done',
      id,
      outcome: isRefused
        ? { kind: 'refused', error: outcome }
        : { kind: 'committed', reply: outcome },
    })
  }

  /**
   * Passes the result of a Raft ReadIndex request to the dispatcher, which runs the agent sessions.
   * `outcome` is either an error or the read index. This manager has already applied the log up to
   * that index.
   */
  readDone(id: number, outcome: number | SwarmError): void {
    const index = outcome instanceof SwarmError ? undefined : outcome
    this.#dispatcher.step({ kind: 'read-index-done', id, index })
  }

  /**
   * Handles the result of an attempt to deliver a command to an agent. Returns the reply for the
   * command's sender, which says whether the delivery succeeded. Returns undefined if the command
   * ID is unknown.
   */
  commandDone(id: number, isDelivered: boolean): CommandAnswer | undefined {
    const command = this.#commands.get(id)
    this.#commands.delete(id)
    return command && { kind: 'command-answer', id: command.id, isDelivered }
  }

  #translate(output: DispatcherOutput, reach: RoutingState): AgentEffect | undefined {
    switch (output.kind) {
      case 'send':
      case 'close':
      case 'write':
      case 'read-index':
        return output
      case 'relay':
        return this.#relay(output, reach)
      case 'command-done':
        return this.#commandTried(output, reach)
      default:
        return output satisfies never
    }
  }

  #relay(
    { id, request }: Extract<DispatcherOutput, { readonly kind: 'relay' }>,
    { leadership, leader, view }: RoutingState,
  ): AgentEffect | undefined {
    if (leadership === undefined && leader !== undefined)
      return { kind: 'relay', id, to: leader, request }
    const reply = leadership?.relay(view, request)
    this.#dispatcher.step({ kind: 'relay-done', id, reply })
    return undefined
  }

  #commandTried(
    { id, isDelivered }: Extract<DispatcherOutput, { readonly kind: 'command-done' }>,
    reach: RoutingState,
  ): AgentEffect | undefined {
    const command = this.#commands.get(id)
    if (command === undefined) return undefined
    const to = isDelivered ? undefined : findNextHop(command, reach)
    if (to === undefined) return this.commandDone(id, isDelivered)
    const { nodeId, hops } = command
    return { kind: 'pass', id, to, nodeId, command: command.command, hops: hops + 1 }
  }
}

/**
 * Returns the manager to forward a command to. A follower forwards it to the leader. The leader
 * forwards it to the manager that holds the target node's session. Returns undefined if there is no
 * such manager, or if the command has reached its hop limit.
 */
function findNextHop(command: Command, reach: RoutingState): Member | undefined {
  if (command.hops >= HOPS_MAX) return undefined
  if (reach.leadership === undefined) return reach.leader
  const holder = reach.leadership.findHolder(command.nodeId)
  if (holder === reach.raftId) return undefined
  return reach.members.find((member) => member.raftId === holder)
}
