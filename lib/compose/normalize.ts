/**
 * Fills in the implicit parts of a merged Compose project:
 * - the default network
 * - the names of objects such as networks and volumes
 * - the `depends_on` entries that links, shared namespaces and shared volumes imply
 * - the image of each `pre_start` hook, which defaults to the service's image
 */

import { cleanPath } from './host-path.ts'
import {
  entriesOf,
  findNode,
  findText,
  isNull,
  isText,
  itemsOf,
  type MapNode,
  type Node,
  newMap,
  newValue,
  newValueMap,
  withEntry,
} from './node.ts'
import { addValues, type Environment, mapEntries } from './resolve-environment.ts'
import { isExternal } from './validate.ts'

const NAMESPACES = ['network_mode', 'ipc', 'pid', 'uts', 'cgroup']

export function normalizeProject(
  project: MapNode,
  name: string,
  environment: Environment,
): MapNode {
  let normal = withEntry(project, 'name', newValue(name, project.place))
  const services = mapEntries(findNode(normal, 'services'), (service) =>
    service.kind === 'map' ? normalizeService(service, environment) : service,
  )
  if (services !== undefined) normal = withEntry(normal, 'services', services)
  normal = addDefaultNetwork(normal)
  for (const section of ['networks', 'volumes', 'configs', 'secrets']) {
    const named = mapEntries(findNode(normal, section), (object, key) => addName(object, key, name))
    if (named !== undefined) normal = withEntry(normal, section, named)
  }
  return normal
}

function normalizeService(service: MapNode, environment: Environment): MapNode {
  let normal = joinDefaultNetwork(service)
  if (isText(findNode(normal, 'pull_policy'), 'if_not_present'))
    normal = withEntry(normal, 'pull_policy', newValue('missing', normal.place))
  const build = findNode(normal, 'build')
  if (build?.kind === 'map') normal = withEntry(normal, 'build', normalizeBuild(build, environment))
  const variables = findNode(normal, 'environment')
  if (variables !== undefined)
    normal = withEntry(normal, 'environment', addValues(variables, environment))
  const volumes = findNode(normal, 'volumes')
  if (volumes?.kind === 'list')
    normal = withEntry(normal, 'volumes', { ...volumes, items: volumes.items.map(cleanTarget) })
  return addHookImages(addDependencies(normal))
}

function normalizeBuild(build: MapNode, environment: Environment): MapNode {
  const isInline = findNode(build, 'dockerfile_inline') !== undefined
  const hasFile = isInline || findNode(build, 'dockerfile') !== undefined
  const withFile = hasFile
    ? build
    : withEntry(build, 'dockerfile', newValue('Dockerfile', build.place))
  const values = findNode(withFile, 'args')
  if (values === undefined) return withFile
  const known = addValues(values, environment)
  // A build argument without a value is left out, so that the default in the Dockerfile applies.
  if (known.kind === 'map') {
    const kept = [...known.entries].filter(([, value]) => !isNull(value))
    return withEntry(withFile, 'args', newMap(kept, known.place))
  }
  const items = itemsOf(known).filter((item) => (findText(item) ?? '').includes('='))
  return withEntry(withFile, 'args', { kind: 'list', items, place: known.place })
}

function cleanTarget(volume: Node): Node {
  const target = findText(findNode(volume, 'target'))
  if (volume.kind !== 'map' || target === undefined) return volume
  return withEntry(volume, 'target', newValue(cleanPath(target), volume.place))
}

function joinDefaultNetwork(service: MapNode): MapNode {
  if (service.entries.has('provider') || service.entries.has('network_mode')) return service
  if (entriesOf(findNode(service, 'networks')).size > 0) return service
  const networks = newMap([['default', newValue(undefined, service.place)]], service.place)
  return withEntry(service, 'networks', networks)
}

function addDefaultNetwork(project: MapNode): MapNode {
  const services = [...entriesOf(findNode(project, 'services')).values()]
  const isUsed = services.some((service) => entriesOf(findNode(service, 'networks')).has('default'))
  const networks = findNode(project, 'networks')
  if (!isUsed || entriesOf(networks).has('default')) return project
  const { place } = project
  const entries = new Map(entriesOf(networks)).set('default', newValue(undefined, place))
  return withEntry(project, 'networks', newMap(entries, networks?.place ?? place))
}

/**
 * Adds an implicit `depends_on` entry for each service that this one refers to through a link, a
 * shared namespace or shared volumes.
 */
function addDependencies(service: MapNode): MapNode {
  const dependencies = new Map(entriesOf(findNode(service, 'depends_on')))
  const add = (name: string, { place }: Node, isRestarted: boolean): void => {
    if (dependencies.has(name)) return
    const entry = { condition: 'service_started', restart: isRestarted, required: true }
    dependencies.set(name, newValueMap(entry, place))
  }
  for (const link of itemsOf(findNode(service, 'links')))
    add((findText(link) ?? '').split(':')[0] ?? '', link, true)
  for (const namespace of NAMESPACES) {
    const node = findNode(service, namespace)
    const owner = /^service:(.*)/.exec(findText(node) ?? '')?.[1]
    if (node !== undefined && owner !== undefined) add(owner, node, true)
  }
  for (const source of itemsOf(findNode(service, 'volumes_from'))) {
    const text = findText(source) ?? ''
    if (!text.startsWith('container:')) add(text.split(':')[0] ?? '', source, false)
  }
  if (dependencies.size === 0) return service
  return withEntry(service, 'depends_on', newMap(dependencies, service.place))
}

function addHookImages(service: MapNode): MapNode {
  const hooks = findNode(service, 'pre_start')
  const image = findNode(service, 'image')
  if (hooks?.kind !== 'list' || image === undefined) return service
  const items = hooks.items.map((hook) =>
    hook.kind === 'map' && !hook.entries.has('image') ? withEntry(hook, 'image', image) : hook,
  )
  return withEntry(service, 'pre_start', { ...hooks, items })
}

function addName(object: Node, key: string, project: string): Node {
  const map = object.kind === 'map' ? object : newMap([], object.place)
  if (!isNull(findNode(map, 'name'))) return map
  return withEntry(map, 'name', newValue(isExternal(map) ? key : `${project}_${key}`, map.place))
}
