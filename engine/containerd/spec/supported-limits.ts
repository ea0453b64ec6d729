/**
 * Leaves out the resource settings that this host's cgroups do not support. As in Docker, the
 * container then starts without them, and the user gets a warning in Docker's words. `cgroup.ts`
 * detects the features, and `spec.ts` converts the remaining settings for runc.
 */
import { isEqual } from '../../../lib/equal.ts'
import {
  emptyResourceRequirements,
  type ResourceRequirements,
  type TaskSpec,
} from '../../../proto/gen/specs.ts'
import {
  emptyBlockLimits,
  emptyStandaloneResources,
  type StandaloneOptions,
  type StandaloneResources,
} from '../../../proto/gen/standalone.ts'
import { NO_LIMIT } from '../../../rules/ulimit.ts'

export type CgroupFeature =
  | 'memory'
  | 'swap'
  | 'swappiness'
  | 'oomKillDisable'
  | 'pids'
  | 'cpuShares'
  | 'cpuQuota'
  | 'cpuset'
  | 'ioWeight'
  | 'ioLimits'

type Limits = { readonly common: ResourceRequirements; readonly own: StandaloneResources }

export type SupportedLimits = Limits & { readonly warnings: readonly string[] }

type Rule = {
  readonly needs: CgroupFeature
  /** The part of the warning that follows "Your kernel does not support". */
  readonly warning: string
  /** Returns the limits without the setting. They stay equal if the setting is not used. */
  readonly drop: (limits: Limits) => Limits
}

const UNMOUNTED = 'or the cgroup is not mounted.'

const RULES: readonly Rule[] = [
  {
    needs: 'memory',
    warning: `memory limit capabilities ${UNMOUNTED} Limitation discarded.`,
    drop: inCommon(({ limits }) => ({ limits: limits && { ...limits, memoryBytes: 0 } })),
  },
  {
    needs: 'swap',
    warning: `swap limit capabilities ${UNMOUNTED} Memory limited without swap.`,
    // A memory limit implies a swap limit.
    drop: inCommon(({ limits }) => (limits?.memoryBytes ? { swapBytes: NO_LIMIT } : {})),
  },
  {
    needs: 'swappiness',
    warning: `memory swappiness capabilities ${UNMOUNTED} Memory swappiness discarded.`,
    drop: inCommon(() => ({ memorySwappiness: undefined })),
  },
  {
    needs: 'memory',
    warning: `memory soft limit capabilities ${UNMOUNTED} Limitation discarded.`,
    drop: inCommon(({ reservations }) => ({
      reservations: reservations && { ...reservations, memoryBytes: 0 },
    })),
  },
  {
    needs: 'oomKillDisable',
    warning: 'OomKillDisable. OomKillDisable discarded.',
    drop: inOwn(() => ({ oomKillDisable: false })),
  },
  {
    needs: 'pids',
    warning: `PIDs limit capabilities ${UNMOUNTED} PIDs limit discarded.`,
    drop: inCommon(() => ({ pidsLimit: 0 })),
  },
  {
    needs: 'cpuShares',
    warning: `CPU shares ${UNMOUNTED} Shares discarded.`,
    drop: inOwn(() => ({ cpuShares: 0 })),
  },
  {
    needs: 'cpuQuota',
    warning: 'CPU CFS scheduler. CPU period/quota discarded.',
    drop: inOwn(() => ({ cpuPeriodUs: 0, cpuQuotaUs: 0 })),
  },
  {
    needs: 'cpuset',
    warning: `cpuset ${UNMOUNTED} Cpuset discarded.`,
    drop: ({ common, own }) => ({
      common: { ...common, cpusetCpus: '' },
      own: { ...own, cpusetMems: '' },
    }),
  },
  {
    needs: 'ioWeight',
    warning: `Block I/O weight ${UNMOUNTED} Weight discarded.`,
    drop: inOwn(() => ({ blkioWeight: 0 })),
  },
  {
    needs: 'ioWeight',
    warning: `Block I/O weight_device ${UNMOUNTED} Weight-device discarded.`,
    drop: inOwn(({ blockLimits }) => ({
      blockLimits: blockLimits && { ...blockLimits, weights: [] },
    })),
  },
  {
    needs: 'ioLimits',
    warning: `Block I/O limits ${UNMOUNTED} Block I/O limits discarded.`,
    drop: inOwn(({ blockLimits }) => ({
      blockLimits: blockLimits && { ...emptyBlockLimits, weights: blockLimits.weights },
    })),
  },
]

/** Returns the settings that the host supports, and a warning for each of the others. */
export function selectSupported(
  features: ReadonlySet<CgroupFeature>,
  task: TaskSpec | undefined,
  standalone: StandaloneOptions | undefined,
): SupportedLimits {
  let limits: Limits = {
    common: task?.resources ?? emptyResourceRequirements,
    own: standalone?.resources ?? emptyStandaloneResources,
  }
  const warnings: string[] = []
  for (const { needs, warning, drop } of RULES) {
    if (features.has(needs)) continue
    const rest = drop(limits)
    if (!isEqual(rest, limits)) warnings.push(`Your kernel does not support ${warning}`)
    limits = rest
  }
  return { ...limits, warnings }
}

function inCommon(
  change: (common: ResourceRequirements) => Partial<ResourceRequirements>,
): Rule['drop'] {
  return ({ common, own }) => ({ own, common: { ...common, ...change(common) } })
}

function inOwn(change: (own: StandaloneResources) => Partial<StandaloneResources>): Rule['drop'] {
  return ({ common, own }) => ({ common, own: { ...own, ...change(own) } })
}
