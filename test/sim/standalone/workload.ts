/** Draws random requests for a few `docker run` containers that compete for names and addresses. */

import type { Request } from '../../../engine/standalone/lifecycle/messages.ts'
import { newContainer } from '../../../engine/standalone/new-container.ts'
import { defined } from '../../../lib/assert.ts'
import type { Random } from '../../../lib/random.ts'
import { emptyNetwork, type Network } from '../../../proto/gen/objects.ts'
import {
  emptyContainerSpec,
  emptyHealthcheck,
  emptyIpamConfig,
  emptyResourceRequirements,
  emptyTaskSpec,
} from '../../../proto/gen/specs.ts'
import {
  emptyStandaloneEndpoint,
  emptyStandaloneOptions,
  type StandaloneContainer,
} from '../../../proto/gen/standalone.ts'
import { SIGKILL, SIGTERM } from '../../../rules/signal.ts'

export const LOCAL: Network = {
  ...emptyNetwork,
  id: 'local',
  ipam: [{ ...emptyIpamConfig, subnet: '172.18.0.0/24', gateway: '172.18.0.1' }],
}
const NAMES = ['one', 'two', 'three']
const ENDPOINTS = [
  { ...emptyStandaloneEndpoint, networkId: LOCAL.id },
  { ...emptyStandaloneEndpoint, networkId: LOCAL.id, address: '172.18.0.2' },
  { ...emptyStandaloneEndpoint, networkId: 'swarm', ofSwarm: true },
  { ...emptyStandaloneEndpoint, networkId: 'swarm', ofSwarm: true },
]
const SIGHUP = 1

export function pick<T>(random: Random, choices: readonly T[]): T {
  return defined(choices[random.integer(choices.length)], 'there is a choice')
}

export function drawRequest(random: Random, containers: readonly StandaloneContainer[]): Request {
  if (random.integer(1 + 6 * containers.length) === 0) return drawCreation(random)
  const { id, hostConfig, options = emptyStandaloneOptions } = pick(random, containers)
  const stop = { signal: undefined, graceMs: undefined }
  return pick<Request>(random, [
    ...Array.from({ length: 4 }, () => ({ kind: 'start', id }) as const),
    { kind: 'stop', id, stop },
    { kind: 'restart', id, stop },
    { kind: 'signal', id, signal: pick(random, [SIGKILL, SIGTERM, SIGHUP]) },
    { kind: pick(random, ['pause', 'resume'] as const), id },
    pick<Request>(random, [
      { kind: 'rename', id, name: pick(random, NAMES) },
      { kind: 'update', id, update: { hostConfig, options, resources: emptyResourceRequirements } },
      { kind: 'remove', id, isForced: true, hasVolumes: true },
      { kind: 'remove', id, isForced: false, hasVolumes: true },
    ]),
    pick<Request>(random, [
      { kind: 'connect', id, connection: pick(random, ENDPOINTS) },
      { kind: 'disconnect', id, networkId: pick(random, ENDPOINTS).networkId },
    ]),
    pick<Request>(random, [
      {
        kind: 'wait',
        id,
        condition: pick(random, ['not-running', 'next-exit', 'removed'] as const),
      },
      { kind: 'attach', id, runs: 0 },
    ]),
  ])
}

function drawCreation(random: Random): Request {
  const restart = pick(random, ['no', 'no', 'always', 'unless-stopped', 'on-failure'] as const)
  const autoRemove = restart === 'no' && random.integer(2) === 0
  const healthcheck = {
    ...emptyHealthcheck,
    test: pick(random, [[], ['CMD', 'x']]),
    intervalMs: 900,
  }
  const container = { ...emptyContainerSpec, healthcheck, stopSignal: 'SIGTERM' }
  const endpoints = random.integer(3) === 0 ? [] : [pick(random, ENDPOINTS)]
  const wanted = {
    name: pick(random, NAMES),
    imageId: '',
    config: '{}',
    hostConfig: '{}',
    ports: [],
    endpoints,
    spec: { ...emptyTaskSpec, container },
    options: { ...emptyStandaloneOptions, restart, autoRemove },
  }
  return { kind: 'create', container: newContainer(wanted, random, 0), endpoints }
}
