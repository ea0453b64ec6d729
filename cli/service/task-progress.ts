/** Formats a task's progress or error, and chooses a colour for its state. */
import { type Json, textAt } from '../../lib/json/json.ts'
import type { Colour } from '../text/colour.ts'
import { ellipsis, shortId } from '../text/table.ts'

/** If a service has more tasks than this, they are not shown individually. */
export const BARS_MAX = 20
export const ERROR_LENGTH_MAX = 75
const BAR_WIDTH = 50
const STATE_WIDTH = 9

/** A task's states up to `running`, in order. All later states mean that the task has ended. */
export const LIVE_STATES: readonly string[] = [
  'new',
  'allocated',
  'pending',
  'assigned',
  'accepted',
  'preparing',
  'ready',
  'starting',
  'running',
]

/**
 * Returns the task's state with a progress bar. If the task has an error and is not running,
 * returns the error instead. The bar is full when the task reaches the last of the given `states`.
 */
export function describeTask(task: Json, states: readonly string[]): string {
  const error = textAt(task, 'Status', 'Err')
  const now = stateOf(task)
  if (error !== '' && now !== 'running') return ellipsis(error, ERROR_LENGTH_MAX)
  const step = states.indexOf(now)
  return step < 0 ? now : `${now.padEnd(STATE_WIDTH)} ${formatBar((step + 1) / states.length)}`
}

/**
 * Returns the colour for a message that begins with a task state, such as `Running 3 minutes ago`.
 */
export function colourOfState(text: string): Colour | undefined {
  const state = text.split(' ', 1)[0]?.toLowerCase() ?? ''
  if (state === 'running' || state === 'complete') return 'green'
  if (state === 'failed' || state === 'rejected' || state === 'orphaned') return 'red'
  return LIVE_STATES.includes(state) ? 'yellow' : undefined
}

/** Returns a progress bar such as `[=====> ]` for a ratio from 0 to 1. */
export function formatBar(share: number): string {
  const filled = Math.round(share * BAR_WIDTH)
  const bar =
    filled >= BAR_WIDTH
      ? `${'='.repeat(BAR_WIDTH)}>`
      : `${'='.repeat(filled)}>`.padEnd(BAR_WIDTH + 1)
  return `[${bar}]`
}

/** Returns the node's name, or a prefix of its ID if the node has left the swarm. */
export function labelOfNode(nodes: readonly Json[], id: string): string {
  const node = nodes.find((each) => textAt(each, 'ID') === id)
  return textAt(node, 'Spec', 'Name') || textAt(node, 'Description', 'Hostname') || shortId(id)
}

export function stateOf(task: Json): string {
  return textAt(task, 'Status', 'State')
}

export function desiredOf(task: Json): string {
  return textAt(task, 'DesiredState')
}
