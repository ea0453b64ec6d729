/**
 * Builds a Ready: an object with all the work that the application must do for a node. There are
 * two ways to process it:
 *
 * - Synchronously: the application writes, sends and applies everything in the Ready, and then
 *   calls `advance`.
 * - With `asyncStorageWrites`: the Ready contains requests for two local threads. One thread writes
 *   the log to disk, and the other applies committed entries. Each request lists the responses,
 *   such as acknowledgements, to send once the request is done. Many requests can be in progress at
 *   once.
 */
import {
  type Entry,
  emptyMessage,
  type HardState,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Message,
  type Snapshot,
} from './message.ts'
import { entriesSize } from './size.ts'
import type { Raft, ReadState, Role } from './state.ts'

/** The known leader and this node's role. Neither is persisted. */
export type SoftState = { readonly leader: number; readonly role: Role }

export type Ready = {
  /** The known leader and this node's role, if either changed. */
  readonly softState: SoftState | undefined
  /**
   * The term, vote and commit index, if any of them changed. If `mustSync` is true, they must be on
   * disk before the messages are sent.
   */
  readonly hardState: HardState | undefined
  /**
   * Linearizable reads that the leader has confirmed. Each may be served once the log has been
   * applied up to its index.
   */
  readonly readStates: readonly ReadState[]
  /**
   * Entries that must be on disk before the messages are sent. They replace all stored entries with
   * the same or a higher index.
   */
  readonly entries: readonly Entry[]
  /**
   * A snapshot from the leader. The application must write it to disk and apply it before handling
   * the other fields of this Ready.
   */
  readonly snapshot: Snapshot | undefined
  /**
   * Committed entries to apply. A quorum has them on disk. If this node has not written one of them
   * yet, that entry is also in `entries`.
   */
  readonly committedEntries: readonly Entry[]
  /**
   * Messages to send. Without `asyncStorageWrites`, the application must first write `hardState`,
   * `entries` and `snapshot` to disk. With `asyncStorageWrites`, it can send the messages
   * immediately, and the list also contains the requests to write and apply entries.
   */
  readonly messages: readonly Message[]
  /**
   * Whether the disk write must be synced. True if there are new entries or the term or vote
   * changed.
   */
  readonly mustSync: boolean
}

/**
 * Tracks what the Raft core has already handed to the application, so that each batch of work (a
 * Ready) contains only new values.
 */
export type Handover = {
  readonly asyncStorageWrites: boolean
  softState: SoftState
  hardState: HardState
  /**
   * The last batch of work (Ready) handed to the application. It is kept until the application
   * calls `advance`. Not used with `asyncStorageWrites`.
   */
  taken: Ready | undefined
  /**
   * Messages from the node to itself, to be handled when `advance` is called. Not used with
   * `asyncStorageWrites`.
   */
  stepsOnAdvance: readonly Message[]
}

export function newHandover(raft: Raft, asyncStorageWrites: boolean): Handover {
  return {
    asyncStorageWrites,
    softState: softStateOf(raft),
    hardState: hardStateOf(raft),
    taken: undefined,
    stepsOnAdvance: [],
  }
}

export function hasReady(raft: Raft, handover: Handover): boolean {
  return (
    raft.messages.length > 0 ||
    raft.messagesAfterAppend.length > 0 ||
    raft.readStates.length > 0 ||
    raft.log.unstable.hasNextEntries() ||
    raft.log.hasNextCommittedEntries(!handover.asyncStorageWrites) ||
    raft.log.unstable.nextSnapshot() !== undefined ||
    !isSameSoftState(softStateOf(raft), handover.softState) ||
    !isSameHardState(hardStateOf(raft), handover.hardState)
  )
}

/**
 * Returns everything that the caller must do now, such as writing entries to disk and sending
 * messages. Each item is returned only once.
 */
export function takeReady(raft: Raft, handover: Handover): Ready {
  const ready = makeReady(raft, handover)
  if (ready.softState !== undefined) handover.softState = ready.softState
  if (ready.hardState !== undefined) handover.hardState = ready.hardState
  if (!handover.asyncStorageWrites) {
    handover.taken = ready
    handover.stepsOnAdvance = listStepsOnAdvance(raft, ready)
  }
  raft.readStates = []
  raft.messages = []
  raft.messagesAfterAppend = []
  raft.log.unstable.acceptInProgress()
  const last = ready.committedEntries.at(-1)
  if (last !== undefined) {
    const bytes = entriesSize(ready.committedEntries)
    raft.log.acceptApplying(last.index, bytes, !handover.asyncStorageWrites)
  }
  return ready
}

function makeReady(raft: Raft, handover: Handover): Ready {
  const softState = softStateOf(raft)
  const hardState = hardStateOf(raft)
  const isSynced = handover.hardState
  const ready: Ready = {
    softState: isSameSoftState(softState, handover.softState) ? undefined : softState,
    hardState: isSameHardState(hardState, handover.hardState) ? undefined : hardState,
    readStates: raft.readStates,
    entries: raft.log.unstable.nextEntries(),
    snapshot: raft.log.unstable.nextSnapshot(),
    committedEntries: raft.log.nextCommittedEntries(!handover.asyncStorageWrites),
    messages: [],
    mustSync: false,
  }
  const mustSync =
    ready.entries.length > 0 || hardState.term !== isSynced.term || hardState.vote !== isSynced.vote
  const own = handover.asyncStorageWrites
    ? listStorageMessages(raft, ready)
    : raft.messagesAfterAppend.filter((message) => message.to !== raft.id)
  return { ...ready, messages: [...raft.messages, ...own], mustSync }
}

function listStorageMessages(raft: Raft, ready: Ready): readonly Message[] {
  const messages: Message[] = []
  const isWrite =
    ready.entries.length > 0 || ready.hardState !== undefined || ready.snapshot !== undefined
  if (isWrite || raft.messagesAfterAppend.length > 0) messages.push(newStorageAppend(raft, ready))
  if (ready.committedEntries.length > 0) {
    messages.push({
      ...emptyMessage,
      type: 'storage-apply',
      to: LOCAL_APPLY_THREAD,
      from: raft.id,
      entries: ready.committedEntries,
      responses: [newStorageApplyResponse(raft, ready.committedEntries)],
    })
  }
  return messages
}

function newStorageAppend(raft: Raft, ready: Ready): Message {
  const responses = [...raft.messagesAfterAppend]
  // Put the write confirmation last in `responses`, because it makes Raft drop the written entries
  // from memory. The rest of the list is faster to process with them in memory.
  if (needsAppendResponse(raft, ready)) responses.push(newStorageAppendResponse(raft, ready))
  return {
    ...emptyMessage,
    ...ready.hardState,
    type: 'storage-append',
    to: LOCAL_APPEND_THREAD,
    from: raft.id,
    entries: ready.entries,
    snapshot: ready.snapshot,
    responses,
  }
}

/**
 * Returns whether Raft must be notified when this disk write completes. Raft keeps entries and
 * snapshots in memory until they are on disk, and needs the notification to release them.
 */
function needsAppendResponse(raft: Raft, ready: Ready): boolean {
  return raft.log.unstable.count > 0 || ready.snapshot !== undefined
}

/**
 * Creates the response that confirms a disk write. The response lets Raft drop the written snapshot
 * and entries from memory.
 *
 * Raft ignores a response from an earlier term. Suppose that three writes from three terms are
 * pending for one index: A, B, and A again. The first response must not release A from memory,
 * because B will overwrite A on disk.
 *
 * Each response also covers all earlier writes. A later response therefore makes up for an ignored
 * one.
 */
function newStorageAppendResponse(raft: Raft, ready: Ready): Message {
  const last = raft.log.unstable.count > 0 ? raft.log.last() : { term: 0, index: 0 }
  return {
    ...emptyMessage,
    type: 'storage-append-response',
    to: raft.id,
    from: LOCAL_APPEND_THREAD,
    term: raft.term,
    index: last.index,
    logTerm: last.term,
    snapshot: ready.snapshot,
  }
}

/**
 * Creates the message with which the local apply thread tells this node that the entries have been
 * applied. The message has no term, because committed entries remain valid in every term.
 */
function newStorageApplyResponse(raft: Raft, entries: readonly Entry[]): Message {
  return {
    ...emptyMessage,
    type: 'storage-apply-response',
    to: raft.id,
    from: LOCAL_APPLY_THREAD,
    entries,
  }
}

function listStepsOnAdvance(raft: Raft, ready: Ready): readonly Message[] {
  const steps = raft.messagesAfterAppend.filter((message) => message.to === raft.id)
  if (needsAppendResponse(raft, ready)) steps.push(newStorageAppendResponse(raft, ready))
  if (ready.committedEntries.length > 0) {
    steps.push(newStorageApplyResponse(raft, ready.committedEntries))
  }
  return steps
}

function softStateOf(raft: Raft): SoftState {
  return { leader: raft.leader, role: raft.role }
}

function hardStateOf(raft: Raft): HardState {
  return { term: raft.term, vote: raft.vote, commit: raft.log.committed }
}

function isSameSoftState(a: SoftState, b: SoftState): boolean {
  return a.leader === b.leader && a.role === b.role
}

function isSameHardState(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.commit === b.commit
}
