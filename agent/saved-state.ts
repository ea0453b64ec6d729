/**
 * SavedState encodes the agent's state for storage on disk. The state is written on every change,
 * but most tasks stay the same between writes. Their bytes are therefore copied from the previous
 * result, and only the changes are encoded. The tasks come last, which protobuf allows. Two buffers
 * take turns, because a new buffer for every write would cause frequent garbage collections.
 */
import { defined } from '../lib/assert.ts'
import {
  type AgentState,
  emptyKnownTask,
  writeAgentState,
  writeKnownTask,
} from '../proto/gen/agent.ts'
import { EMPTY_BYTES, Writer } from '../proto/wire.ts'
import { isSavedAlike, type TaskRecord, toKnown } from './task.ts'

/** The protobuf tag of `AgentState.tasks`: field 2, length-delimited. */
const TASKS_TAG = 18

/**
 * Describes the bytes of one task record. They consist of a header, the task as the managers sent
 * it, and a tail with the fields that the agent maintains, such as the status.
 */
type Piece = {
  readonly length: number
  readonly taskLength: number
  readonly tailLength: number
}

export class SavedState {
  /** The first writer takes the next result, and the second one holds the previous result. */
  #writers: readonly [Writer, Writer] = [new Writer(), new Writer()]
  /** The part of the previous result that holds the tasks. */
  #bytes = EMPTY_BYTES
  /** The records that `#bytes` holds, in order. */
  #records: readonly TaskRecord[] = []
  /** The layout of each record in `#records`. */
  #pieces: readonly Piece[] = []

  /**
   * Returns the encoded state of the agent. `records` contains the agent's tasks, and `rest`
   * contains all other fields. The result is valid until the next call. The caller must not modify
   * it or `records`. Encoding is fastest if the tasks keep their order and new tasks come last.
   */
  encode(rest: Omit<AgentState, 'tasks'>, records: readonly TaskRecord[]): Uint8Array {
    const [writer, previous] = this.#writers
    writer.reset()
    writeAgentState({ ...rest, tasks: [] }, writer)
    const tasksStart = writer.length
    this.#pieces = this.#writeRecords(records, writer)
    const bytes = writer.written()
    this.#bytes = bytes.subarray(tasksStart)
    this.#records = records
    this.#writers = [previous, writer]
    return bytes
  }

  #writeRecords(records: readonly TaskRecord[], writer: Writer): readonly Piece[] {
    let next = 0
    // The old bytes from `start` to `end` are unchanged, and are copied in one step.
    let start = 0
    let end = 0
    const copyUnchanged = (): void => {
      if (start < end) writer.raw(this.#bytes.subarray(start, end))
    }
    const pieces = records.map((record) => {
      for (let old = this.#records[next]; old !== undefined; old = this.#records[next]) {
        const piece = defined(this.#pieces[next++], 'every saved record has a piece')
        if (isSavedAlike(old, record)) {
          end += piece.length
          return piece
        }
        // This is the old version of the record, or a task that was removed.
        copyUnchanged()
        end += piece.length
        start = end
        if (old.task === record.task)
          return writeRecord(record, this.#getTaskBytes(piece, end), writer)
        if (old.task.id === record.task.id) break
      }
      copyUnchanged()
      start = end
      return writeRecord(record, undefined, writer)
    })
    copyUnchanged()
    return pieces
  }

  /** Returns the encoded task in a piece of the previous result. The piece ends at offset `end`. */
  #getTaskBytes({ taskLength, tailLength }: Piece, end: number): Uint8Array {
    return this.#bytes.subarray(end - tailLength - taskLength, end - tailLength)
  }
}

/** Writes one record. `taskBytes` is its encoded task, or undefined if it must be encoded now. */
function writeRecord(record: TaskRecord, taskBytes: Uint8Array | undefined, writer: Writer): Piece {
  const start = writer.length
  writer.tag(TASKS_TAG).open()
  const taskStart = writer.length
  if (taskBytes === undefined) writeKnownTask({ ...emptyKnownTask, task: record.task }, writer)
  else writer.raw(taskBytes)
  const tailStart = writer.length
  writeKnownTask({ ...toKnown(record), task: undefined }, writer)
  const tailLength = writer.length - tailStart
  writer.close()
  return { length: writer.length - start, taskLength: tailStart - taskStart, tailLength }
}
