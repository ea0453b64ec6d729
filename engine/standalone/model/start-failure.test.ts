/** Tests the error messages for a `docker run` container that cannot be started. */
import { expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import {
  emptyStandaloneContainer,
  emptyStandaloneStatus,
  type StandaloneContainer,
} from '../../../proto/gen/standalone.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { newStartFailure } from './start-failure.ts'

function newContainer(name: string, protocol: PortConfig['protocol']): StandaloneContainer {
  const ports = [{ ...emptyPortConfig, protocol, publishedPort: 53 }]
  const status = { ...emptyStandaloneStatus, ports }
  return { ...emptyStandaloneContainer, id: name, name, status }
}

test('a taken port is blamed on the container that has it with the same protocol', () => {
  const containers = [newContainer('web', 'tcp'), newContainer('names', 'udp')]
  const errorOf = (protocol: string): string => {
    const cause = new SwarmError('already-exists', `port 53/${protocol} is in use on this node`)
    return newStartFailure(cause, emptyStandaloneContainer, containers).error
  }

  expect(errorOf('udp')).toMatch(/port is already allocated: container names uses it$/)
  expect(errorOf('sctp')).toMatch(/port is already allocated$/)
})
