/**
 * SavedState encodes the agent's state for storage on disk. The state is written on every change,
 * but most tasks stay the same between writes. Tasks are therefore encoded in blocks, and unchanged
 * blocks are reused. The blocks can simply be concatenated, because protobuf decodes concatenated
 * messages as one merged message.
 */
import { joinBytes } from '../lib/bytes.ts'
import { type AgentState, emptyAgentState, encodeAgentState } from '../proto/gen/agent.ts'
import { type TaskRecord, toKnown } from './task.ts'

/**
 * The agent's tasks are serialized in blocks of this many tasks. A block is serialized again only
 * if one of its tasks has changed.
 */
const BLOCK_TASKS = 16

type Block = { readonly records: readonly TaskRecord[]; readonly bytes: Uint8Array }

export class SavedState {
  readonly #pieces = new WeakMap<TaskRecord, Uint8Array>()
  /**
   * A cache of the agent's encoded tasks, in groups. The next `encode` call reuses each group whose
   * tasks have not changed.
   */
  #blocks: readonly Block[] = []

  /**
   * Returns the encoded state of the agent. `records` contains the agent's tasks, and `rest`
   * contains all other fields.
   */
  encode(rest: Omit<AgentState, 'tasks'>, records: Iterable<TaskRecord>): Uint8Array {
    const all = [...records]
    const blocks: Block[] = []
    for (let at = 0; at < all.length; at += BLOCK_TASKS)
      blocks.push(this.#join(all.slice(at, at + BLOCK_TASKS), this.#blocks[blocks.length]))
    this.#blocks = blocks
    return joinBytes([
      encodeAgentState({ ...rest, tasks: [] }),
      ...blocks.map(({ bytes }) => bytes),
    ])
  }

  #join(records: readonly TaskRecord[], known: Block | undefined): Block {
    const isKnown =
      known?.records.length === records.length &&
      records.every((record, at) => record === known.records[at])
    if (known !== undefined && isKnown) return known
    return { records, bytes: joinBytes(records.map((record) => this.#encodeTask(record))) }
  }

  #encodeTask(record: TaskRecord): Uint8Array {
    const known = this.#pieces.get(record)
    if (known !== undefined) return known
    const piece = encodeAgentState({ ...emptyAgentState, tasks: [toKnown(record)] })
    this.#pieces.set(record, piece)
    return piece
  }
}
