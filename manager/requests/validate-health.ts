/**
 * Validates a health check's command. tsswarm rejects a malformed command, whereas Docker stores it
 * and ignores it when the container runs.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Healthcheck } from '../../proto/gen/specs.ts'

const FIELD = 'ContainerSpec.Healthcheck.Test'

export function checkHealthcheck({ test }: Healthcheck): void {
  const [kind, ...words] = test
  if (test.some((text) => text.includes('\0'))) throw refusal('a test must not contain a zero byte')
  switch (kind) {
    case undefined:
      return
    case 'NONE':
      if (words.length > 0) throw refusal('NONE takes no arguments')
      return
    case 'CMD':
    case 'CMD-SHELL':
      if (words[0] === undefined || words[0] === '')
        throw refusal(`${kind} must be followed by a command`)
      return
    default:
      throw refusal(`"${kind}" is not a kind of test, use one of NONE, CMD, CMD-SHELL`)
  }
}

function refusal(message: string): SwarmError {
  return new SwarmError('invalid-argument', `${FIELD}: ${message}`)
}
