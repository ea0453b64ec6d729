/**
 * Generates container options that the simulated runtime ignores, such as mounts, limits and
 * privileges. Half of the new services get them. They test that agents receive options unchanged
 * (`checkers/asked.ts`) and can expand placeholders such as `{{.Task.Slot}}`.
 */
import type { SeededRandom } from '../../../lib/random.ts'
import {
  type ContainerSpec,
  emptyDevice,
  emptyDnsConfig,
  emptyLogDriver,
  emptyMount,
  emptyResourceRequirements,
  emptyUlimit,
  type LogDriver,
  type Mount,
  type ResourceRequirements,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import { emptyResources } from '../../../proto/gen/types.ts'
import { drawBy } from './draw.ts'

const MEBIBYTE = 2 ** 20

const VOLUMES: readonly Mount[] = [
  { ...emptyMount, type: 'volume', target: '/anonymous', volumeLabels: new Map([['keep', 'no']]) },
  {
    ...emptyMount,
    type: 'volume',
    source: '{{.Service.Name}}-{{.Task.Slot}}',
    target: '/data',
    volumeSubpath: 'current',
    volumeLabels: new Map([['of', '{{.Service.Name}}']]),
  },
  {
    ...emptyMount,
    type: 'volume',
    source: 'share',
    target: '/share',
    volumeNoCopy: true,
    volumeOptions: new Map([
      ['type', 'nfs'],
      ['device', ':/export/{{.Node.Hostname}}'],
      ['o', 'addr=192.0.2.1'],
    ]),
  },
]

const OTHERS: readonly Mount[] = [
  {
    ...emptyMount,
    type: 'tmpfs',
    target: '/tmp',
    tmpfsSizeBytes: MEBIBYTE,
    tmpfsExec: true,
    tmpfsUid: 7,
    tmpfsGid: 8,
  },
  { ...emptyMount, type: 'bind', source: '/srv', target: '/srv', bindCreateSource: true },
]

/** Returns the spec with a random selection of container options. */
export function withOptions(spec: ServiceSpec, random: SeededRandom): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined) return spec
  const options = drawOptions(random)
  const container = { ...task.container, ...options, ...drawRights(options, random) }
  const resources = { ...(task.resources ?? emptyResourceRequirements), ...drawLimits(random) }
  return { ...spec, task: { ...task, container, resources, logDriver: drawLog(random) } }
}

function drawLog(random: SeededRandom): LogDriver | undefined {
  const options = new Map([
    ['max-size', '1m'],
    ['max-file', '2'],
  ])
  const some = { ...emptyLogDriver, name: 'json-file', options }
  return drawBy(random)<LogDriver | undefined>(undefined, undefined, some)
}

/** Chooses random container privileges that are compatible with the container's other options. */
function drawRights(
  { init, shmSizeBytes, devices = [] }: Partial<ContainerSpec>,
  random: SeededRandom,
): Partial<ContainerSpec> {
  const draw = drawBy(random)
  return {
    privileged: devices.length === 0 && draw(false, false, true),
    pidHost: init === false && draw(false, false, true),
    ipcHost: shmSizeBytes === 0 && draw(false, true),
    noNewPrivileges: draw(false, true),
    seccompUnconfined: draw(false, false, true),
    apparmorDisabled: draw(false, false, true),
    readOnly: draw(false, true),
  }
}

function drawLimits(random: SeededRandom): Partial<ResourceRequirements> {
  const draw = drawBy(random)
  // A swap limit requires a memory limit.
  const isSwapLimited = random.integer(3) === 0
  return {
    ...(isSwapLimited && { limits: { ...emptyResources, memoryBytes: 8_192 * MEBIBYTE } }),
    swapBytes: isSwapLimited ? draw(0, -1) : undefined,
    pidsLimit: draw(0, 100),
    memorySwappiness: draw(undefined, 0, 60),
    cpusetCpus: draw('', '0'),
  }
}

function drawOptions(random: SeededRandom): Partial<ContainerSpec> {
  const draw = drawBy(random)
  const some = <T>(all: readonly T[]): readonly T[] => all.filter(() => random.integer(4) === 0)
  return {
    mounts: [...some(VOLUMES), ...some(OTHERS)],
    env: some(['TASK={{.Task.Name}}', 'AT={{.Node.ID}} {{.Node.Platform.OS}}', 'PLAIN=1']),
    hostname: draw('', '', '', '{{.Service.Name}}-{{.Task.Slot}}'),
    init: draw(false, false, true),
    stopSignal: draw('', '', 'SIGINT'),
    stopGraceMs: draw(undefined, undefined, 2_000, 5_000),
    tty: draw(false, false, true),
    openStdin: draw(false, true),
    hosts: some(['192.0.2.7 seven']),
    dns: draw(undefined, undefined, { ...emptyDnsConfig, search: ['example.test'] }),
    groups: some(['audio', '1000']),
    sysctls: new Map(some([['net.core.somaxconn', '512'] as const])),
    ulimits: some([{ ...emptyUlimit, name: 'nofile', soft: 64, hard: -1 }]),
    oomScoreAdj: draw(0, 0, -500, 500),
    shmSizeBytes: draw(0, 0, 8 * MEBIBYTE),
    rootSizeBytes: draw(0, 0, 64 * MEBIBYTE),
    devices: some([{ ...emptyDevice, pathOnHost: '/dev/null', cgroupPermissions: 'rw' }]),
  }
}
