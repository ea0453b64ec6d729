/**
 * Adds the fields that nodes of an earlier release leave out of their replies. This is the only
 * file of the dashboard that may decide by the words of a message.
 */

/**
 * Returns the exit code and the health of a listed container.
 * @param {{ Status: string, ExitCode?: number, Health?: { Status: string } }} container
 */
export function readCondition({ Status, ExitCode, Health }) {
  return {
    exitCode: ExitCode ?? Number(/^Exited \((-?\d+)\)/.exec(Status)?.[1]),
    isUnhealthy: Health ? Health.Status === 'unhealthy' : Status.includes('(unhealthy)'),
  }
}
