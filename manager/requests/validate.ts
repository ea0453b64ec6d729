/**
 * Validates every field of a service spec. Error messages use Docker's field names, and match
 * Docker Swarm's where it has an equivalent. Unsupported options are rejected, never ignored. This
 * file looks only at the spec itself. Conflicts with other objects, such as a duplicate name, are
 * detected elsewhere.
 */

import { RESTART_DELAY_MS } from '../../lib/docker/defaults.ts'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { checkNotifyLabel } from '../../lib/docker/notify-label.ts'
import { refusal } from '../../lib/errors.ts'
import { trimEndOf } from '../../lib/trim-end.ts'
import { emptyTask } from '../../proto/gen/objects.ts'
import {
  type Annotations,
  type ContainerSpec,
  type EndpointSpec,
  emptyTaskSpec,
  encodeServiceSpec,
  type Mount,
  type ResourceRequirements,
  type RestartPolicy,
  type ServiceSpec,
  type TaskSpec,
  type UpdateConfig,
} from '../../proto/gen/specs.ts'
import type { Resources } from '../../proto/gen/types.ts'
import { findCapability } from '../../rules/capability.ts'
import { findCpuList } from '../../rules/cpu-list.ts'
import { parseLogDriver } from '../../rules/log-driver.ts'
import { findSignal } from '../../rules/signal.ts'
import { expandContainer } from '../../rules/task-template.ts'
import { checkVolumeCount } from '../../rules/volume-mounts.ts'
import { VOLUME_NAME } from '../../rules/volume-options.ts'
import { checkServiceName } from '../model/naming.ts'
import { checkSchedule } from '../model/schedules/validate.ts'
import { checkCleaner } from '../model/stack-settings/cleaning-job.ts'
import { checkDependencies } from './dependencies.ts'
import { checkHostOptions } from './validate-container.ts'
import { checkDisconnect } from './validate-disconnect.ts'
import { checkHealthcheck } from './validate-health.ts'
import { checkHostAccess } from './validate-host-access.ts'
import { checkMountDetails } from './validate-mounts.ts'
import { checkPlacement } from './validate-placement.ts'
import { checkPort } from './validate-port.ts'
import { checkReferences } from './validate-references.ts'
import { checkDeclarations, checkSlotVolumes } from './validate-volumes.ts'

/**
 * The maximum size of a service's spec in bytes. A service contains its current and its previous
 * spec, and the two together must fit into one log entry of 1 MiB.
 */
export const SERVICE_SPEC_BYTES_MAX = 400_000
/**
 * A size limit in bytes. It applies to the whole spec of a node or of the swarm, and to the name
 * and labels of a secret or config.
 */
export const ANNOTATIONS_BYTES_MAX = 16_384
/**
 * The maximum number of tasks per service. Managers keep all tasks in memory. Without a limit, a
 * typo such as an extra zero could make them run out of memory.
 */
const REPLICAS_MAX = 100_000
const CPU_NANO_MIN = 1_000_000
const MEMORY_BYTES_MIN = 4 * 2 ** 20
const SWAPPINESS_MAX = 100
/**
 * A dummy value for both the task ID and the node ID, used to check that a spec's templates can be
 * expanded. The value is as long as the longest real ID, so the check also catches results that
 * would be too long.
 */
const DUMMY_ID = 'x'.repeat(25)
const DUMMY_TASK = { id: DUMMY_ID, nodeId: DUMMY_ID, serviceId: DUMMY_ID, slot: 1 }
const DUMMY_HOST = { hostname: 'node', platform: { architecture: 'x86_64', os: 'linux' } }

/** Runs checks that do not depend on each other. It may stop at the first refusal, or list all. */
type RunChecks = (...checks: readonly (() => void)[]) => unknown

const runInTurn: RunChecks = (...checks) => {
  for (const check of checks) check()
}

/** Throws if a service with this spec could not run. The error names the invalid field. */
export function checkServiceSpec(spec: ServiceSpec, run: RunChecks = runInTurn): void {
  const { annotations, task, update, rollback, endpoint } = spec
  run(
    () => checkServiceName(annotations?.name ?? ''),
    // The size bounds the work of the other checks.
    () => checkSize('service spec', encodeServiceSpec(spec), SERVICE_SPEC_BYTES_MAX),
    () => checkAnnotations(annotations),
    () => checkNotifyLabel(annotations?.labels),
    () => {
      if (spec.mode === undefined) throw refusal('Mode: one of Replicated and Global must be given')
    },
    () => checkCpus('Resources.Limits', task?.resources?.limits?.nanoCpus),
    () => checkCpus('Resources.Reservations', task?.resources?.reservations?.nanoCpus),
    () => checkTask(withExpandedTemplates(spec), run),
    () => checkPlacement(spec),
    () => checkDependencies(spec),
    () => checkReplicas(spec),
    () => checkJob(spec),
    () => checkCleaner(spec),
    () => checkSchedule(spec),
    () => checkDisconnect(spec),
    () => checkSlotVolumes(spec),
    () => checkDeclarations(spec),
    () => update && checkUpdate(update, 'UpdateConfig'),
    () => rollback && checkRollback(rollback),
    () => endpoint && checkEndpoint(endpoint),
  )
}

/**
 * Validates an object's labels. Throws SwarmError `invalid-argument` if a label name is empty, or
 * if a name or value contains a NUL byte.
 */
export function checkAnnotations(annotations: Annotations | undefined): void {
  for (const [key, value] of annotations?.labels ?? [])
    if (key === '' || hasZero(key) || hasZero(value))
      throw refusal(`Labels: "${key}" must have a name, and neither name nor value a zero byte`)
}

export function checkSize(what: string, encoded: Uint8Array, max: number): void {
  if (encoded.length <= max) return
  throw refusal(`${what} of ${encoded.length} bytes is larger than ${max} bytes`)
}

/** Expands the templates in the spec for a dummy task, so that the results can be validated too. */
function withExpandedTemplates({ annotations, task = emptyTaskSpec }: ServiceSpec): TaskSpec {
  if (task.container === undefined) return task
  const tried = { ...emptyTask, ...DUMMY_TASK, serviceAnnotations: annotations }
  return { ...task, container: expandContainer(task.container, tried, DUMMY_HOST) }
}

export function checkTask(task: TaskSpec, run: RunChecks = runInTurn): void {
  const { container, resources, restart } = task
  if (container === undefined) throw refusal('ContainerSpec: missing in service spec')
  run(
    () => checkImage(container),
    () => checkDir(container),
    () => checkStopSignal(container),
    () => checkLabelsAndEnv(container),
    () => checkCapabilities(container),
    () => checkCommand(container),
    () => container.healthcheck && checkHealthcheck(container.healthcheck),
    () => checkMounts(container.mounts),
    () => checkReferences(container),
    () => checkHostOptions(container, task),
    () => checkHostAccess(container),
    () => resources && checkResources(resources),
    () => restart && checkRestart(restart),
    () => parseLogDriver(task.logDriver),
  )
}

function checkImage({ image }: ContainerSpec): void {
  if (image === '') throw refusal('ContainerSpec: image reference must be provided')
  parseReference(image)
}

function checkDir({ dir }: ContainerSpec): void {
  if (dir !== '' && !dir.startsWith('/'))
    throw refusal(`ContainerSpec.Dir: the working directory "${dir}" must be an absolute path`)
}

function checkStopSignal({ stopSignal }: ContainerSpec): void {
  if (stopSignal !== '' && findSignal(stopSignal) === undefined)
    throw refusal(`ContainerSpec.StopSignal: invalid signal: ${stopSignal}`)
}

function checkLabelsAndEnv({ labels, env }: ContainerSpec): void {
  for (const [key, value] of labels)
    if (hasZero(key) || hasZero(value))
      throw refusal(`ContainerSpec.Labels: "${key}" must not contain a zero byte`)
  for (const entry of env) checkEnv(entry)
}

function checkCapabilities({ capabilityAdd, capabilityDrop }: ContainerSpec): void {
  for (const capability of [...capabilityAdd, ...capabilityDrop])
    if (findCapability(capability) === undefined)
      throw refusal(
        `ContainerSpec.CapabilityAdd, CapabilityDrop: unknown capability "${capability}"`,
      )
}

function checkCommand({ command, args, user, dir }: ContainerSpec): void {
  if ([...command, ...args, user, dir].some(hasZero))
    throw refusal('ContainerSpec: Command, Args, User and Dir must not contain a zero byte')
}

function checkEnv(entry: string): void {
  if (entry === '' || entry.startsWith('='))
    throw refusal(`ContainerSpec.Env: invalid environment variable: "${entry}"`)
  if (hasZero(entry)) throw refusal('ContainerSpec.Env: an entry must not contain a zero byte')
}

function checkMounts(mounts: readonly Mount[]): void {
  checkVolumeCount(mounts.filter(({ type }) => type === 'volume').length)
  const targets = new Set<string>()
  for (const mount of mounts) {
    checkMount(mount)
    const target = trimEndOf(mount.target, '/')
    if (targets.has(target)) throw refusal(`ContainerSpec: duplicate mount point: ${mount.target}`)
    targets.add(target)
  }
}

function checkMount(mount: Mount): void {
  const { source, target } = mount
  if (!target.startsWith('/') || hasZero(target))
    throw refusal(`invalid mount target, must be an absolute path: ${target}`)
  if (/^\/+$/.test(target))
    throw refusal(`invalid mount target "${target}": destination can't be '/'`)
  checkMountOptions(mount)
  checkMountDetails(mount)
  switch (mount.type) {
    case 'bind':
      if (!source.startsWith('/') || hasZero(source))
        throw refusal(`invalid bind mount source, must be an absolute path: ${source}`)
      return
    case 'volume':
      if (source !== '' && !VOLUME_NAME.test(source))
        throw refusal(`invalid volume mount source, "${source}" is not a valid name for a volume`)
      return
    case 'tmpfs':
      if (source !== '') throw refusal('invalid tmpfs source, source must be empty')
      return
    default:
      mount.type satisfies never
  }
}

function checkMountOptions(mount: Mount): void {
  const given = {
    bind:
      mount.propagation !== 'rprivate' ||
      [mount.bindNonRecursive, mount.bindCreateSource].includes(true) ||
      [mount.readOnlyNonRecursive, mount.readOnlyForceRecursive].includes(true),
    volume:
      mount.volumeNoCopy ||
      mount.volumeSubpath !== '' ||
      mount.volumeLabels.size + mount.volumeOptions.size > 0,
    tmpfs:
      mount.tmpfsSizeBytes + mount.tmpfsMode + mount.tmpfsUid + mount.tmpfsGid > 0 ||
      mount.tmpfsExec,
  }
  const names = { bind: 'BindOptions', volume: 'VolumeOptions', tmpfs: 'TmpfsOptions' } as const
  for (const type of ['bind', 'volume', 'tmpfs'] as const)
    if (given[type] && mount.type !== type)
      throw refusal(
        `ContainerSpec.Mounts.${names[type]}: only for mounts of type ${type}, not for ${mount.target}`,
      )
}

function checkResources(resources: ResourceRequirements): void {
  const { limits, reservations, pidsLimit, swapBytes, memorySwappiness = 0, cpusetCpus } = resources
  if (limits !== undefined) checkAmount('Resources.Limits', limits)
  if (reservations !== undefined) checkAmount('Resources.Reservations', reservations)
  if (pidsLimit < 0) throw refusal(`Resources.Limits.Pids: ${pidsLimit} is negative`)
  if (swapBytes !== undefined && (limits?.memoryBytes ?? 0) === 0)
    throw refusal('Resources.SwapBytes: can only be used together with Limits.MemoryBytes')
  if (swapBytes !== undefined && swapBytes < -1)
    throw refusal(`Resources.SwapBytes: ${swapBytes} is not a valid amount, use -1 for no limit`)
  if (cpusetCpus !== '' && findCpuList(cpusetCpus) === undefined)
    throw refusal(
      `Resources.CpusetCpus: "${cpusetCpus}" is not a list of processors, such as 0-3 or 0,2`,
    )
  if (memorySwappiness > SWAPPINESS_MAX)
    throw refusal(
      `Resources.MemorySwappiness: invalid value ${memorySwappiness}, valid memory swappiness range is 0-100`,
    )
}

function checkRestart({ delayMs = RESTART_DELAY_MS, maxDelayMs }: RestartPolicy): void {
  if (maxDelayMs === 0 || (delayMs > 0 && delayMs <= maxDelayMs)) return
  throw refusal(
    `RestartPolicy.MaxDelay: a delay of ${delayMs} ms cannot grow to ${maxDelayMs} ms: give a Delay above 0 and at most MaxDelay`,
  )
}

/** As in Docker, this minimum is for services only. A standalone container may ask for less. */
function checkCpus(field: string, nanoCpus = 0): void {
  if (nanoCpus !== 0 && nanoCpus < CPU_NANO_MIN)
    throw refusal(`${field}: invalid cpu value ${nanoCpus / 1e9}: Must be at least 0.001`)
}

function checkAmount(field: string, { memoryBytes }: Resources): void {
  if (memoryBytes !== 0 && memoryBytes < MEMORY_BYTES_MIN)
    throw refusal(`${field}: invalid memory value ${memoryBytes}: Must be at least 4MiB`)
}

function checkReplicas({ mode }: ServiceSpec): void {
  const [field, count] =
    mode?.kind === 'replicated'
      ? ['Mode.Replicated.Replicas', mode.replicated.replicas]
      : mode?.kind === 'replicatedJob'
        ? ['Mode.ReplicatedJob.MaxConcurrent', mode.replicatedJob.maxConcurrent]
        : ['', 0]
  if (count > REPLICAS_MAX)
    throw refusal(
      `${field}: ${count} is more than the ${REPLICAS_MAX} tasks that a service may have`,
    )
}

function checkJob({ mode, update, rollback }: ServiceSpec): void {
  if (mode?.kind !== 'replicatedJob' && mode?.kind !== 'globalJob') return
  if (update !== undefined || rollback !== undefined)
    throw refusal(
      'UpdateConfig, RollbackConfig: update and rollback configuration is not supported for jobs',
    )
  if (mode.kind === 'replicatedJob' && mode.replicatedJob.maxConcurrent === 0)
    throw refusal('Mode.ReplicatedJob.MaxConcurrent: must be at least 1, or no task would ever run')
}

function checkUpdate({ maxFailureRatio }: UpdateConfig, field: string): void {
  if (maxFailureRatio >= 0 && maxFailureRatio <= 1) return
  const what = field === 'UpdateConfig' ? 'update' : 'rollback'
  throw refusal(
    `TaskSpec: ${what}-maxfailureratio cannot be less than 0 or bigger than 1 (${field}.MaxFailureRatio)`,
  )
}

function checkRollback(config: UpdateConfig): void {
  checkUpdate(config, 'RollbackConfig')
  if (config.failureAction === 'rollback')
    throw refusal(
      'RollbackConfig.FailureAction: a rollback cannot be rolled back, use one of pause and continue',
    )
}

function checkEndpoint({ mode, ports }: EndpointSpec): void {
  if (mode === 'dnsrr' && ports.some((port) => port.publishMode === 'ingress'))
    throw refusal("EndpointSpec: port published with ingress mode can't be used with dnsrr mode")
  const published = new Set<string>()
  for (const port of ports) {
    checkPort(port)
    if (port.publishedPort === 0) continue
    const key = `${port.protocol}/${port.publishedPort}`
    if (published.has(key))
      throw refusal(
        `EndpointSpec: duplicate published ports provided: ${port.publishedPort}/${port.protocol}`,
      )
    published.add(key)
  }
}

function hasZero(text: string): boolean {
  return text.includes('\0')
}
