/**
 * Defines the labels that name a swarm in its messages (docs/notifications.md). Docker requires the
 * `Name` of every swarm to be "default", but its clients keep labels.
 */
export const SWARM_NAME_LABEL = 'tsswarm.name'
/** A restore sets this label to the name of the new manager, because the swarm may be a drill. */
export const RESTORED_LABEL = 'tsswarm.restored'

export function isSwarmName(text: string): boolean {
  return /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/.test(text)
}
