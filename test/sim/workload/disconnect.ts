/**
 * Generates disconnect policies, which decide what happens to a service's tasks when their node is
 * partitioned (docs/disconnect.md). Most services have no policy. A policy may:
 * - delay the replacement of a task
 * - keep the original task when its node returns
 * - fence the task, so that a disconnected agent stops it
 *
 * Fenced services never use the `start-first` update order.
 */
import type { SeededRandom } from '../../../lib/random.ts'
import {
  type Disconnect,
  emptyDisconnect,
  emptyTaskSpec,
  type ServiceSpec,
  type UpdateConfig,
} from '../../../proto/gen/specs.ts'
import { drawServiceSpec } from './specs.ts'

const FENCE_MS = 12_000

const POLICIES: readonly (Disconnect | undefined)[] = [
  undefined,
  undefined,
  undefined,
  { ...emptyDisconnect, lostAfterMs: 20_000 },
  { ...emptyDisconnect, lostAfterMs: 10_000, keep: 'original' },
  { ...emptyDisconnect, keep: 'original' },
  { ...emptyDisconnect, stopAfterMs: FENCE_MS },
  { ...emptyDisconnect, stopAfterMs: FENCE_MS, lostAfterMs: 60_000 },
]

export function withDisconnect(spec: ServiceSpec, random: SeededRandom): ServiceSpec {
  const drawn = POLICIES[random.integer(POLICIES.length)]
  const isJob = spec.mode?.kind === 'replicatedJob' || spec.mode?.kind === 'globalJob'
  // The `keep` option chooses which task survives when a node returns from an outage: the original
  // or its replacement. Jobs support only `replacement`.
  const disconnect: Disconnect | undefined =
    isJob && drawn ? { ...drawn, keep: 'replacement' } : drawn
  return spec.task === undefined ? spec : fitted({ ...spec, task: { ...spec.task, disconnect } })
}

/**
 * Returns the spec of a fenced service, whose tasks stop when their agent loses contact with the
 * managers. The tasks may run on any node.
 */
export function drawFencedSpec(name: string, label: string, random: SeededRandom): ServiceSpec {
  const { task, ...drawn } = drawServiceSpec(name, label, random)
  const container = task?.container && { ...task.container, healthcheck: undefined }
  const disconnect = { ...emptyDisconnect, stopAfterMs: FENCE_MS }
  return fitted({
    ...drawn,
    mode: { kind: 'replicated', replicated: { replicas: 2 } },
    endpoint: undefined,
    task: { ...emptyTaskSpec, container, disconnect },
  })
}

/**
 * Switches a fenced service to the `stop-first` order, because the managers refuse `start-first`
 * for it. A service is fenced if its tasks must stop when their agent loses contact with the
 * managers.
 */
export function fitted(spec: ServiceSpec): ServiceSpec {
  if ((spec.task?.disconnect?.stopAfterMs ?? 0) === 0) return spec
  const stopFirst = (config: UpdateConfig | undefined): UpdateConfig | undefined =>
    config && { ...config, order: 'stop-first' }
  return { ...spec, update: stopFirst(spec.update), rollback: stopFirst(spec.rollback) }
}
