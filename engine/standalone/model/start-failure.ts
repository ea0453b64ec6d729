/**
 * Produces Docker's error messages for a container that could not be started. The wording matters,
 * because Docker's client derives the exit code of `docker run` from it: 127 if the program is
 * missing, and 126 if it cannot be executed.
 */

import { findStartExitCode } from '../../../lib/docker/start-exit-code.ts'
import { messageOf, SwarmError } from '../../../lib/errors.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import { statusOf } from './container-state.ts'

/**
 * Matches the error message for a published port that is already in use. The message may end with
 * the name of the program that holds the port.
 */
const TAKEN = /^port (\d+)\/(\w+) is in use on this node(.*)/
/**
 * Docker's default exit code for a container that failed to start. Docker uses 127 instead if the
 * container's command is missing, and 126 if the command is not executable.
 */
const EXIT_CODE = 128

export type StartFailure = {
  readonly exitCode: number
  readonly error: string
  readonly refusal: unknown
}

/**
 * Returns Docker's exit code and message for a container that failed to start. `containers` lists
 * all `docker run` containers on this node. If one of them holds a port that the new container
 * needs, the message names that container.
 */
export function newStartFailure(
  cause: unknown,
  container: StandaloneContainer,
  containers: readonly StandaloneContainer[],
): StartFailure {
  const reason = messageOf(cause)
  const [, port, protocol, user = ''] = TAKEN.exec(reason) ?? []
  if (port !== undefined) {
    const other = containers.find(
      (each) =>
        each.id !== container.id &&
        statusOf(each).ports.some(
          (own) => own.publishedPort === Number(port) && own.protocol === protocol,
        ),
    )
    const owner = other === undefined ? user : `: container ${other.name} uses it`
    const error = `driver failed programming external connectivity on endpoint ${container.name}: Bind for 0.0.0.0:${port} failed: port is already allocated${owner}`
    return { exitCode: EXIT_CODE, error, refusal: new SwarmError('internal', error, { cause }) }
  }
  if (!reason.includes('OCI runtime create failed'))
    return { exitCode: EXIT_CODE, error: reason, refusal: cause }
  const error = `failed to create task for container: ${reason}`
  const exitCode = findStartExitCode(reason) ?? EXIT_CODE
  const code = exitCode === EXIT_CODE ? 'internal' : 'invalid-argument'
  return { exitCode, error, refusal: new SwarmError(code, error, { cause }) }
}
