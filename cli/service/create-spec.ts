/**
 * Builds a new service's API spec from the `service create` flags. Settings that the user did not
 * specify are omitted, so that the server's defaults apply, as in Docker.
 */

import { chooseCapabilities } from '../../lib/docker/capability-lists.ts'
import { compact, type Json, type JsonObject } from '../../lib/json/json.ts'
import { unlessEmpty } from '../../rules/stack/mapping.ts'
import { type Flags, nameOfFlag, type World } from '../command.ts'
import { applyFollow } from '../follow/tag-flags.ts'
import { applyRoutes } from '../route/route-flags.ts'
import { parseChoice, parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { applyAutoscale } from './autoscale.ts'
import { SETTING_FLAGS } from './flags.ts'
import { applyHostOptions } from './host-options.ts'
import { parseLabels, readEnv } from './label.ts'
import { applyDeclarations, parseMount } from './mount.ts'
import { applyPlacement } from './placement.ts'
import { applyPublicPorts, parsePublish } from './publish.ts'
import { applySettings } from './settings.ts'

export function createSpec(
  flags: Flags,
  args: readonly string[],
  world: Pick<World, 'env' | 'warn'>,
): Json {
  const [image = '', ...rest] = args
  const constraints = flags.list('constraint')
  const spec = compact({
    Name: flags.text('name'),
    Labels: parseLabels(flags.list('label'), 'label'),
    TaskTemplate: compact({
      ContainerSpec: containerSpec(flags, { image, args: rest, world }),
      Placement: constraints.length === 0 ? undefined : { Constraints: constraints },
    }),
    Mode: modeOf(flags),
    EndpointSpec: endpointOf(flags),
  })
  const declared = applyDeclarations(
    applyFollow(applyAutoscale(applyRoutes(spec, flags, 'create'), flags), flags),
    flags.list('mount'),
    'mount',
  )
  const placed = applyPlacement(applySettings(declared, flags), flags, 'create')
  return applyHostOptions(applyPublicPorts(placed, flags), flags, 'create')
}

function endpointOf(flags: Flags): JsonObject | undefined {
  const mode = flags.text('endpoint-mode')
  const ports = flags.list('publish').flatMap((text) => parsePublish(text, 'publish'))
  if (mode === undefined && ports.length === 0) return undefined
  return compact({
    Mode: mode && parseChoice(mode, 'endpoint-mode', ['vip', 'dnsrr']),
    Ports: unlessEmpty(ports),
  })
}

function containerSpec(
  flags: Flags,
  given: {
    readonly image: string
    readonly args: readonly string[]
    readonly world: Pick<World, 'env' | 'warn'>
  },
): JsonObject {
  const labels = flags.list('container-label')
  const { add, drop } = chooseCapabilities({
    add: flags.list('cap-add'),
    drop: flags.list('cap-drop'),
  })
  const env = readEnv({
    files: flags.list('env-file'),
    entries: flags.list('env'),
    environment: given.world.env,
    warn: given.world.warn,
  })
  return compact({
    Image: given.image,
    Args: unlessEmpty(given.args),
    Env: unlessEmpty(env),
    Labels: labels.length === 0 ? undefined : parseLabels(labels, 'container-label'),
    Mounts: unlessEmpty(flags.list('mount').map((text) => parseMount(text, 'mount'))),
    CapabilityAdd: unlessEmpty(add),
    CapabilityDrop: unlessEmpty(drop),
  })
}

function modeOf(flags: Flags): JsonObject {
  const name = flags.text('mode') ?? (flags.isGiven('schedule') ? 'replicated-job' : 'replicated')
  const mode = parseChoice(name, 'mode', ['replicated', 'global', 'replicated-job', 'global-job'])
  const replicas = flags.text('replicas')
  const maxConcurrent = flags.text('max-concurrent')
  const isNumbered = mode === 'replicated' || mode === 'replicated-job'
  if (mode !== 'replicated-job' && maxConcurrent !== undefined)
    throw usageError('max-concurrent can only be used with replicated-job mode')
  if (!isNumbered && replicas !== undefined)
    throw usageError('replicas can only be used with replicated or replicated-job mode')
  if (!isNumbered && flags.text('replicas-max-per-node') !== undefined)
    throw usageError(
      'replicas-max-per-node can only be used with replicated or replicated-job mode',
    )
  if (mode.endsWith('-job')) refuseUpdateFlags(flags)
  const count = replicas === undefined ? 1 : parseCount(replicas, 'replicas')
  switch (mode) {
    case 'global':
      return { Global: {} }
    case 'global-job':
      return { GlobalJob: {} }
    case 'replicated-job': {
      const concurrent =
        maxConcurrent === undefined ? count : parseCount(maxConcurrent, 'max-concurrent')
      return { ReplicatedJob: { MaxConcurrent: concurrent, TotalCompletions: count } }
    }
    default:
      return { Replicated: { Replicas: count } }
  }
}

/**
 * Throws a usage error if rolling update flags are given for a job. They would have no effect,
 * because an update restarts the whole job.
 */
function refuseUpdateFlags(flags: Flags): void {
  const isAnyGiven = SETTING_FLAGS.map((flag) => nameOfFlag(flag.flags))
    .filter((name) => name.startsWith('update-') || name.startsWith('rollback-'))
    .some((name) => flags.isGiven(name))
  if (isAnyGiven) throw usageError('update and rollback configuration is not supported for jobs')
}
