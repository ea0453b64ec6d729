/**
 * Detects two hosts with the same node identity, for example after a disk was cloned. Each agent
 * process has its own instance ID. After a restart, a new instance appears and the old one goes
 * silent. If both instances keep sending heartbeats, there are two hosts. The newer instance is
 * then refused for as long as the older one is alive.
 *
 * A delayed heartbeat from a dead process must not look like a clone. So the older instance must
 * send two heartbeats before the newer one is refused. Both must arrive more than one heartbeat
 * period after the newer instance appeared.
 */

/**
 * When a second agent process appears for a node, the node may simply have restarted. This is
 * assumed once the first process has stayed silent for this many heartbeat periods. The second
 * process then takes over.
 */
const SETTLED_PERIODS = 10
/**
 * When a second agent process appears for a node, it is refused as a clone once the first process
 * has sent this many more heartbeats.
 */
const ALTERNATIONS = 2
/**
 * When two hosts share a node identity, one agent process is accepted and the other is refused. The
 * refusal ends once the accepted process has been silent for this many heartbeat periods.
 */
const ALIVE_PERIODS = 5
/**
 * How long the refusal of a cloned agent process is remembered after its last heartbeat, in
 * milliseconds.
 */
const REFUSAL_MS = 60_000

export type CloneDetection = {
  /** When the node's last accepted heartbeat arrived, in monotonic milliseconds. */
  heardMs: number
  /**
   * The Raft id of the manager that relayed the node's last heartbeat, or 0 before the first
   * heartbeat.
   */
  holder: number
  /** The ID of the node's accepted agent process. Empty before the first heartbeat. */
  instance: string
  /** Whether the node was `ready` when this manager last checked its heartbeats. */
  wasReady: boolean
  /**
   * A newer agent process with the same node identity. It may belong to the restarted node or to a
   * clone.
   */
  rival: { readonly instance: string; readonly sinceMs: number; alternations: number } | undefined
  /**
   * The agent process that is refused as a clone (a second host with the same identity). `untilMs`
   * is when the refusal expires, in monotonic time.
   */
  refused: { readonly instance: string; untilMs: number } | undefined
}

/** The agent process that sent the current heartbeat or request. */
type Speaker = { readonly instance: string; readonly periodMs: number; readonly nowMs: number }

export type Heartbeat = Speaker & {
  readonly holder: number
  /**
   * Whether the agent's session ended after this heartbeat was sent. If so, the heartbeat only
   * proves that the node was alive. It is not used to detect clones or to determine which manager
   * holds the session.
   */
  readonly sessionEnded: boolean
}

/**
 * Returns the initial state for a node that has not sent a heartbeat yet. `heardMs` is used as the
 * time of its last heartbeat until the first one arrives.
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
  if (heard.instance === '' || instance === heard.instance) hearInUse(heard, heartbeat)
  else hearNewer(heard, heartbeat)
  heard.heardMs = Math.max(heard.heardMs, nowMs)
  heard.holder = holder
  return undefined
}

/**
 * Returns the reason for refusing this agent process, or undefined if it is accepted. If two hosts
 * share a node identity, only one of their agent processes is accepted.
 *
 * If the accepted process has gone silent, the refused one takes over with its next message. That
 * message need not be a heartbeat, because a process cannot send heartbeats until it has
 * registered.
 */
export function refusalOf(heard: CloneDetection, speaker: Speaker): string | undefined {
  dropRefusal(heard, speaker)
  const { instance } = speaker
  if (heard.refused?.instance !== instance) return undefined
  return `cloned identity: another host has the same node id (instance ${heard.instance}, this is ${instance}): remove one of them and join it anew`
}

function dropRefusal(heard: CloneDetection, { instance, nowMs, periodMs }: Speaker): void {
  const { refused } = heard
  if (refused === undefined) return
  const isSilent = nowMs - heard.heardMs > ALIVE_PERIODS * periodMs
  if (isSilent && instance === refused.instance) heard.instance = instance
  if (isSilent || refused.untilMs <= nowMs) heard.refused = undefined
}

function hearInUse(heard: CloneDetection, { instance, nowMs, periodMs }: Heartbeat): void {
  heard.instance = instance
  const { rival } = heard
  if (rival === undefined || nowMs - rival.sinceMs <= periodMs) return
  rival.alternations += 1
  if (rival.alternations < ALTERNATIONS) return
  heard.refused = { instance: rival.instance, untilMs: nowMs + REFUSAL_MS }
  heard.rival = undefined
}

function hearNewer(heard: CloneDetection, { instance, nowMs, periodMs }: Heartbeat): void {
  const { rival } = heard
  if (rival === undefined || rival.instance !== instance) {
    // If there already is a rival, this is a third agent process with the same node identity. The
    // node probably restarted twice, so the second process was not a clone. Accept the second
    // process in place of the first.
    if (rival !== undefined) heard.instance = rival.instance
    heard.rival = { instance, sinceMs: nowMs, alternations: 0 }
  } else if (rival.alternations === 0 && nowMs - rival.sinceMs > SETTLED_PERIODS * periodMs) {
    heard.instance = instance
    heard.rival = undefined
  }
}
