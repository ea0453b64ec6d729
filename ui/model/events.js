/** Turns swarm events into human-readable descriptions. */

/** @import { Tone } from './status.js' */
/**
 * @typedef {object} SwarmEvent
 * @property {string} EventID
 * @property {string} Type
 * @property {string} Action
 * @property {number} timeNano
 * @property {{ ID: string, Attributes: Record<string, string> }} Actor
 */

/** @type {Record<string, Tone>} */
const TONES = {
  failed: 'failed',
  rejected: 'failed',
  orphaned: 'failed',
  down: 'failed',
  unhealthy: 'failed',
  running: 'running',
  ready: 'running',
  healthy: 'running',
  completed: 'running',
  create: 'running',
  paused: 'waiting',
  rollback_paused: 'waiting',
  pending: 'waiting',
  disconnected: 'waiting',
  succeeded: 'running',
  failing: 'failed',
  'timed-out': 'failed',
  skipped: 'waiting',
  remove: 'stopped',
  shutdown: 'stopped',
  complete: 'stopped',
}

/** @type {Record<string, string>} */
const NAMES = { desiredstate: 'desired state', updatestate: 'rollout' }

/**
 * Describes an event for the event table. A task event is shown only if it creates the task or
 * changes its state or health. Returns undefined for all other task events, because they would
 * flood the table.
 * @param {SwarmEvent} event
 * @returns {{ tone: Tone, word: string, details: string } | undefined}
 */
export function describeEvent({ Type, Action, Actor: { Attributes: facts } }) {
  const state = facts['state.new'] ?? facts['updatestate.new'] ?? facts['health.new']
  if (Type === 'task' && Action !== 'create' && state === undefined) return undefined
  const word = state ?? Action
  const changes = Object.entries(facts).flatMap(([key, value]) => {
    if (!key.endsWith('.new')) return []
    const name = key.slice(0, -'.new'.length)
    const old = facts[`${name}.old`]
    return `${NAMES[name] ?? name}: ${old === undefined ? '' : `${old} → `}${value}`
  })
  const target = facts['to'] && `to ${facts['to']}`
  const loss = facts['loss'] && `lost ${facts['loss']}`
  const details = [facts['error'], facts['message'] ?? target, loss, ...changes]
    .filter(Boolean)
    .join(', ')
  // The action of a volume's operation ends with its state, as in `move: failed`.
  return {
    tone: TONES[word.replace(/.*: /, '')] ?? 'starting',
    word: word.replace('_', ' '),
    details,
  }
}
