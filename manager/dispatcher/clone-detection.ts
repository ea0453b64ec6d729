/**
 * Detects two hosts with the same node identity, for example after a disk was cloned. Each agent
 * process has its own instance ID. After a restart, a new instance appears and the old one goes
 * silent. If both instances keep sending heartbeats, there are two hosts. The newer instance is
 * then refused for as long as the older one is alive. This catches the clones that do not
 * recognize themselves (`node/membership/clone-guard.ts`).
 *
 * A heartbeat from a dead process can arrive late, so one heartbeat does not prove that the older
 * instance is alive. Two are required. Heartbeats count only if they arrive more than one heartbeat
 * period after the newer instance appeared.
 */

/**
 * When a second agent process appears for a node, either the agent restarted or the host was
 * cloned. If the first process then stays silent for this many heartbeat periods, the leader
 * assumes a restart and accepts the second.
 */
const SETTLED_PERIODS = 10
/**
 * When a second agent process appears for a node, the first process must send this many heartbeats
 * to prove that it is still alive. If it does, the second process is refused as a clone.
 */
const ALTERNATIONS = 2
/**
 * If two hosts share a node identity, only one of their agents is accepted. After the accepted
 * agent has been silent for this many heartbeat periods, the other agent is allowed to replace it.
 */
const ALIVE_PERIODS = 5
/** How long a cloned agent stays refused after it sent its last heartbeat, in milliseconds. */
const REFUSAL_MS = 60_000

export type CloneDetection = {
  /** The time at which the node's last accepted heartbeat arrived, in monotonic milliseconds. */
  heardMs: number
  /**
   * The Raft id of the manager that relayed the node's last heartbeat, or 0 before the first
   * heartbeat.
   */
  holder: number
  /**
   * The ID of the agent process that the leader treats as this node's real agent. Other processes
   * can claim the same node, for example on a cloned host. Empty before the first heartbeat.
   */
  instance: string
  /** Whether the node was `ready` at the last check for missed heartbeats. */
  wasReady: boolean
  /**
   * A second agent process that claims to be this node. It is not yet known if the agent restarted
   * or if the host was cloned.
   */
  rival: { readonly instance: string; readonly sinceMs: number; alternations: number } | undefined
  /**
   * The agent process that the leader refuses because another host already uses this node ID. The
   * refusal ends at the monotonic time `untilMs`.
   */
  refused: { readonly instance: string; untilMs: number } | undefined
}

/**
 * Describes the sender of a heartbeat or request. `instance` is the ID of the sending agent
 * process.
 */
type Sender = { readonly instance: string; readonly periodMs: number; readonly nowMs: number }

export type Heartbeat = Sender & {
  readonly holder: number
  /**
   * True if the agent's session ended after this heartbeat was sent. Such a heartbeat only shows
   * that the node was alive. The leader does not use it to detect cloned hosts or to learn the
   * node's current manager.
   */
  readonly sessionEnded: boolean
}

/**
 * Returns an empty heartbeat record for a node. Until the first heartbeat arrives, the node's
 * timeout counts from the time `heardMs`.
 */
export function newCloneDetection(heardMs: number): CloneDetection {
  return {
    heardMs,
    holder: 0,
    instance: '',
    wasReady: false,
    rival: undefined,
    refused: undefined,
  }
}

/** Records a heartbeat. Returns the reason for refusing it, or undefined if it is accepted. */
export function noteHeartbeat(heard: CloneDetection, heartbeat: Heartbeat): string | undefined {
  const { instance, holder, nowMs, sessionEnded } = heartbeat
  const refusal = refusalOf(heard, heartbeat)
  if (refusal !== undefined) {
    if (heard.refused !== undefined) heard.refused.untilMs = nowMs + REFUSAL_MS
    return refusal
  }
  if (sessionEnded) {
    heard.heardMs = Math.max(heard.heardMs, nowMs)
    return undefined
  }
  if (heard.instance === '' || instance === heard.instance) receiveFromCurrent(heard, heartbeat)
  else receiveFromNewer(heard, heartbeat)
  heard.heardMs = Math.max(heard.heardMs, nowMs)
  heard.holder = holder
  return undefined
}

/**
 * Returns why this agent process is refused as a clone, or undefined if it is accepted. If two
 * hosts share a node identity, only one of their agents is accepted.
 *
 * Once the accepted agent has gone silent, the other agent's next attempt to contact the leader
 * succeeds.
 */
export function refusalOf(heard: CloneDetection, speaker: Sender): string | undefined {
  dropRefusal(heard, speaker)
  const { instance } = speaker
  if (heard.refused?.instance !== instance) return undefined
  return `cloned identity: another host has the same node id (instance ${heard.instance}, this is ${instance}): remove one of them and join it again`
}

function dropRefusal(heard: CloneDetection, { instance, nowMs, periodMs }: Sender): void {
  const { refused } = heard
  if (refused === undefined) return
  const isSilent = nowMs - heard.heardMs > ALIVE_PERIODS * periodMs
  if (isSilent && instance === refused.instance) heard.instance = instance
  if (isSilent || refused.untilMs <= nowMs) heard.refused = undefined
}

function receiveFromCurrent(heard: CloneDetection, { instance, nowMs, periodMs }: Heartbeat): void {
  heard.instance = instance
  const { rival } = heard
  if (rival === undefined || nowMs - rival.sinceMs <= periodMs) return
  rival.alternations += 1
  if (rival.alternations < ALTERNATIONS) return
  heard.refused = { instance: rival.instance, untilMs: nowMs + REFUSAL_MS }
  heard.rival = undefined
}

function receiveFromNewer(heard: CloneDetection, { instance, nowMs, periodMs }: Heartbeat): void {
  const { rival } = heard
  if (rival === undefined || rival.instance !== instance) {
    // Yet another agent process has appeared before `rival` was classified as a restart or a clone.
    // Assume that `rival` was a restart, and accept it as the node's agent.
    if (rival !== undefined) heard.instance = rival.instance
    heard.rival = { instance, sinceMs: nowMs, alternations: 0 }
  } else if (rival.alternations === 0 && nowMs - rival.sinceMs > SETTLED_PERIODS * periodMs) {
    heard.instance = instance
    heard.rival = undefined
  }
}
