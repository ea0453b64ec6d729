/**
 * Checks that a Compose project's cross-references are valid, and that resource limits set in two
 * places agree. Services with an inactive profile are skipped.
 */

import { findCycle } from './dependency-cycle.ts'
import { mapOrRefuse, runOrRefuse } from './faults/refusal-list.ts'
import type { Json, JsonObject, Path } from './node.ts'

export type CheckContext = {
  /** The Compose project in normalized form. Services whose profile is inactive are left out. */
  readonly model: JsonObject
  /** Names of services whose profile is not active. */
  readonly disabled: ReadonlySet<string>
  readonly refuse: (path: Path, reason: string) => Error
}

export function at(value: Json | undefined, ...path: Path): Json | undefined {
  let found: Json | undefined = value
  for (const name of path) {
    if (typeof found !== 'object' || found === null) return undefined
    found = Array.isArray(found)
      ? found[Number(name)]
      : Object.hasOwn(found, name)
        ? (found as JsonObject)[name]
        : undefined
  }
  return found
}

export function entriesAt(
  value: Json | undefined,
  ...path: Path
): readonly (readonly [string, Json])[] {
  const found = at(value, ...path)
  return typeof found === 'object' && found !== null ? Object.entries(found) : []
}

export function checkConsistency(checked: CheckContext): void {
  const containers = new Map<string, string>()
  const checkContainerName = (name: string, service: Json): void => {
    const container = at(service, 'container_name')
    if (typeof container !== 'string') return
    const other = containers.get(container)
    if (other !== undefined)
      throw checked.refuse(
        ['services', name, 'container_name'],
        `the name ${container} is already used by the service ${other}`,
      )
    containers.set(container, name)
  }
  const checks = [
    ...[checkImage, checkBuild, checkReferences, checkNetworkMode, checkScale, checkLimits],
    ...[checkMounts, checkCommands, checkContainerName, checkDependencies],
  ]
  runOrRefuse(
    () =>
      mapOrRefuse(entriesAt(checked.model, 'services'), ([name, service]) =>
        mapOrRefuse(checks, (check) => check(name, service, checked)),
      ),
    () => checkCycles(checked),
  )
}

function checkImage(name: string, service: Json, { refuse }: CheckContext): void {
  const hasSource = ['image', 'build', 'provider'].some((key) => at(service, key) !== undefined)
  if (!hasSource) throw refuse(['services', name], 'the service needs an image or a build section')
}

function checkBuild(name: string, service: Json, { model, refuse }: CheckContext): void {
  const path = ['services', name, 'build']
  const build = at(service, 'build')
  if (at(build, 'dockerfile') !== undefined && at(build, 'dockerfile_inline') !== undefined)
    throw refuse(path, 'dockerfile and dockerfile_inline are mutually exclusive')
  for (const [context, source] of entriesAt(build, 'additional_contexts')) {
    const target = /^service:(.*)/.exec(String(source))?.[1]
    if (target !== undefined && at(model, 'services', target, 'build') === undefined)
      throw refuse(
        [...path, 'additional_contexts', context],
        `there is no service "${target}" with a build section`,
      )
  }
  const platforms = at(build, 'platforms')
  const platform = at(service, 'platform')
  if (Array.isArray(platforms) && typeof platform === 'string' && !platforms.includes(platform))
    throw refuse([...path, 'platforms'], `the platform ${platform} of the service is missing`)
  for (const [index, secret] of entriesAt(build, 'secrets'))
    checkSource(['services', name, 'build', 'secrets', index], 'secrets', secret, { model, refuse })
}

function checkSource(
  path: Path,
  section: string,
  reference: Json,
  { model, refuse }: Pick<CheckContext, 'model' | 'refuse'>,
): void {
  const source = String(at(reference, 'source') ?? '')
  if (at(model, section, source) === undefined)
    throw refuse(path, `"${source}" is not defined in ${section}`)
}

function checkReferences(name: string, service: Json, checked: CheckContext): void {
  const references = ['networks', 'models', 'secrets', 'configs', 'volumes'].flatMap((section) =>
    entriesAt(service, section).map(([key, reference]) => ({ section, key, reference })),
  )
  mapOrRefuse(references, ({ section, key, reference }) => {
    const path = ['services', name, section, key]
    if (section === 'networks' || section === 'models')
      checkSource(path, section, { source: key }, checked)
    else if (section !== 'volumes' || isNamedVolume(reference))
      checkSource(path, section, reference, checked)
  })
}

function isNamedVolume(mount: Json): boolean {
  return at(mount, 'type') === 'volume' && at(mount, 'source') !== undefined
}

function checkNetworkMode(name: string, service: Json, { model, refuse }: CheckContext): void {
  const path = ['services', name, 'network_mode']
  if (at(service, 'network_mode') !== undefined && at(service, 'networks') !== undefined)
    throw refuse(path, 'network_mode and networks are mutually exclusive')
  const owner = /^service:(.*)/.exec(String(at(service, 'network_mode') ?? ''))?.[1]
  if (owner !== undefined && at(model, 'services', owner) === undefined)
    throw refuse(path, `there is no service "${owner}"`)
}

function checkScale(name: string, service: Json, { refuse }: CheckContext): void {
  const path = ['services', name]
  const scale = at(service, 'scale')
  const replicas = at(service, 'deploy', 'replicas')
  if (scale !== undefined && replicas !== undefined && scale !== replicas)
    throw refuse([...path, 'scale'], 'scale and deploy.replicas have different values')
  if (Number(scale ?? 0) < 0) throw refuse([...path, 'scale'], 'must be greater than or equal to 0')
  if (Number(replicas ?? 0) < 0)
    throw refuse([...path, 'deploy', 'replicas'], 'replicas must be greater than or equal to 0')
  if (at(service, 'container_name') !== undefined && Number(scale ?? replicas ?? 1) > 1)
    throw refuse(
      [...path, 'container_name'],
      'container_name must be unique, so the service cannot have several replicas',
    )
}

const LIMITS: readonly (readonly [string, ...string[]])[] = [
  ['cpus', 'limits', 'cpus'],
  ['mem_limit', 'limits', 'memory'],
  ['mem_reservation', 'reservations', 'memory'],
  ['pids_limit', 'limits', 'pids'],
]

/**
 * Checks that a limit has the same value in both places where it can be set, such as `pids_limit`
 * and `deploy.resources.limits.pids`. If the section `deploy.resources.limits` exists but lacks
 * `pids`, that also counts as a mismatch, as in Docker Compose.
 */
function checkLimits(name: string, service: Json, { refuse }: CheckContext): void {
  for (const [key, section = '', limit = ''] of LIMITS) {
    const value = at(service, key)
    const resources = at(service, 'deploy', 'resources', section)
    if (value !== undefined && resources !== undefined && at(resources, limit) !== value)
      throw refuse(
        ['services', name, key],
        `${key} and deploy.resources.${section}.${limit} have different values: only set the latter`,
      )
  }
}

function checkMounts(name: string, service: Json, { refuse }: CheckContext): void {
  const known = new Set<string>()
  const add = (target: string, path: Path): void => {
    if (known.has(target)) throw refuse(['services', name, ...path], `${target} is mounted twice`)
    known.add(target)
  }
  for (const [index, mount] of entriesAt(service, 'tmpfs'))
    add(String(mount).split(':')[0] ?? '', ['tmpfs', index])
  for (const [index, mount] of entriesAt(service, 'volumes'))
    add(String(at(mount, 'target') ?? ''), ['volumes', index])
}

function checkCommands(name: string, service: Json, { refuse }: CheckContext): void {
  const test = at(service, 'healthcheck', 'test', '0')
  if (test !== undefined && !['CMD', 'CMD-SHELL', 'NONE'].includes(String(test)))
    throw refuse(
      ['services', name, 'healthcheck', 'test'],
      'the list must start with CMD, CMD-SHELL or NONE',
    )
  for (const [index, watch] of entriesAt(service, 'develop', 'watch')) {
    const needsTarget = !['rebuild', 'restart'].includes(String(at(watch, 'action')))
    if (needsTarget && at(watch, 'target') === undefined)
      throw refuse(['services', name, 'develop', 'watch', index], 'this action needs a target')
  }
}

function checkDependencies(name: string, service: Json, checked: CheckContext): void {
  const { model, disabled, refuse } = checked
  mapOrRefuse(entriesAt(service, 'depends_on'), ([other, dependency]) => {
    const isOptional = disabled.has(other) && at(dependency, 'required') === false
    if (isOptional || at(model, 'services', other) !== undefined) return
    const reason = disabled.has(other) ? 'its profile is not active' : 'there is no such service'
    throw refuse(['services', name, 'depends_on', other], `"${other}": ${reason}`)
  })
}

function checkCycles({ model, refuse }: CheckContext): void {
  const graph = new Map(
    entriesAt(model, 'services').map(([name, service]) => [
      name,
      entriesAt(service, 'depends_on').map(([other]) => other),
    ]),
  )
  const cycle = findCycle(graph)
  if (cycle !== undefined)
    throw refuse(
      ['services', cycle[0] ?? '', 'depends_on'],
      `the services depend on each other in a cycle: ${cycle.join(' -> ')}`,
    )
}
