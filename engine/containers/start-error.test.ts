/** Tests which start errors get a hint about the memory limit. */
import { expect, test } from 'vitest'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { emptyTask } from '../../proto/gen/objects.ts'
import { emptyResourceRequirements, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { emptyResources } from '../../proto/gen/types.ts'
import { explainStartError } from './start-error.ts'

test.each([
  ['cannot start a stopped process: unknown', 16_000_000, true],
  ['OCI runtime start failed: cannot start a container that has stopped', 16_000_000, true],
  ['cannot start a stopped process: unknown', 0, false],
  ['exec: "x": executable file not found in $PATH', 16_000_000, false],
])('the error %j with a limit of %i bytes blames the limit: %s', (text, memoryBytes, isBlamed) => {
  const resources = { ...emptyResourceRequirements, limits: { ...emptyResources, memoryBytes } }
  const task = { ...emptyTask, spec: { ...emptyTaskSpec, resources } }

  const message = messageOf(explainStartError(new SwarmError('unknown', text), task))

  expect(message).toContain(text)
  expect(message.includes('raise its memory limit')).toBe(isBlamed)
})
