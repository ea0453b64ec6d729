/**
 * The naming rules for services, secrets, configs and networks, and the format of task names. The
 * rules and error messages match Docker Swarm's, because some clients parse the messages. The
 * request handlers check whether a name is already in use.
 */

import { SERVICE_NAME } from '../../lib/docker/names.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'

const SERVICE_NAME_LENGTH_MAX = 63
const SECRET_NAME_LENGTH_MAX = 64

// The regular expressions for names are written to avoid catastrophic backtracking, which would
// make the check very slow for some names.
const LOCAL_NAME_LENGTH_MAX = 255
const NETWORK_NAME = /^[a-zA-Z0-9][a-zA-Z0-9_.-]*$/
const PREDEFINED_NETWORKS = ['bridge', 'host', 'none']
const SECRET_NAME = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-_.]*[a-zA-Z0-9])?$/

export function checkServiceName(name: string): void {
  if (name === '') throw refusal(name, 'name must be provided')
  if (name.length > SERVICE_NAME_LENGTH_MAX)
    throw refusal(name, `name must be ${SERVICE_NAME_LENGTH_MAX} characters or fewer`)
  if (!SERVICE_NAME.test(name)) throw refusal(name, 'name must be valid as a DNS name component')
}

export function checkSecretName(name: string): void {
  if (name === '') throw refusal(name, 'name must be provided')
  if (name.length > SECRET_NAME_LENGTH_MAX || !SECRET_NAME.test(name))
    throw refusal(
      name,
      `invalid name, only ${SECRET_NAME_LENGTH_MAX} [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]`,
    )
}

/**
 * Throws SwarmError 'invalid-argument' if the network name is invalid, and 'permission-denied' if
 * it is one of the three predefined networks that every node has.
 */
export function checkNetworkName(name: string): void {
  if (name === '') throw refusal(name, 'name must be provided')
  if (name.length > SECRET_NAME_LENGTH_MAX)
    throw refusal(name, `name must be ${SECRET_NAME_LENGTH_MAX} characters or fewer`)
  if (!NETWORK_NAME.test(name)) throw refusal(name, 'name must be valid as a DNS name component')
  checkLocalNetworkName(name)
}

/** Docker takes almost any name for a network of one node. */
export function checkLocalNetworkName(name: string): void {
  if (name.trim() === '') throw refusal(name, 'name must be provided')
  if (name.length > LOCAL_NAME_LENGTH_MAX)
    throw refusal(name, `name must be ${LOCAL_NAME_LENGTH_MAX} characters or fewer`)
  if (name !== name.trim() || /[/\p{C}]|^\.+$|^container:/u.test(name))
    throw refusal(
      name,
      'name must not be a path or a network mode, or have control characters or outer spaces',
    )
  if (PREDEFINED_NETWORKS.includes(name))
    throw new SwarmError(
      'permission-denied',
      `operation is not permitted on predefined ${name} network`,
    )
}

/**
 * Returns the name of a task: `service.slot.id`, or `service.node.id` in a global service. A
 * standalone container has a name of its own.
 */
export function formatTaskName(task: Task): string {
  const name = task.serviceAnnotations?.name ?? ''
  return isStandaloneId(task.id) ? name : joinTaskName(name, task)
}

export function joinTaskName(
  service: string,
  { id, slot, nodeId }: Pick<Task, 'id' | 'slot' | 'nodeId'>,
): string {
  return `${service}.${slot === 0 ? nodeId : String(slot)}.${id}`
}

/**
 * Returns the error for an invalid name. The message is Docker Swarm's wording (`rule`), followed
 * by the name.
 */
function refusal(name: string, rule: string): SwarmError {
  const given = name === '' ? '' : `: "${name.slice(0, 100)}"`
  return new SwarmError('invalid-argument', `${rule}${given}`, { facts: { name } })
}
