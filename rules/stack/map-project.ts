/**
 * Converts a Compose project to a stack's objects: networks, secrets, configs and services.
 * External objects are only referenced, not created.
 */

import { mapOrRefuse, runOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import type { Project } from '../../lib/compose/project.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { CONFIG_BYTES_MAX, SECRET_BYTES_MAX } from '../../lib/docker/limits.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  objectAt,
  textAt,
} from '../../lib/json/json.ts'
import { readData } from './file-data.ts'
import { imageOf, listBuildOnlySecrets } from './map-build.ts'
import { listAwaited } from './map-deploy.ts'
import { mapWithHooks } from './map-hooks.ts'
import { noteUnmounted } from './map-volumes.ts'
import { note, type StackContext, unlessEmpty } from './mapping.ts'
import { listLinked } from './service-aliases.ts'

export type StackObjects = {
  readonly Networks: readonly Json[]
  readonly Secrets: readonly Json[]
  readonly Configs: readonly Json[]
  readonly Services: readonly Json[]
}

/**
 * Single-host network drivers. A stack network that uses one of them becomes an overlay network.
 */
const HOST_DRIVERS = ['', 'bridge', 'default']
/** Docker's other built-in drivers. Any further name is that of a plugin. */
const EXTERNAL_DRIVERS = ['host', 'ipvlan', 'macvlan', 'none', 'null']
const BYTES_MAX = { secrets: SECRET_BYTES_MAX, configs: CONFIG_BYTES_MAX } as const

export function mapProject(context: StackContext): StackObjects {
  const { project } = context
  if (Object.keys(objectAt(project.model, 'services')).length === 0)
    throw new SwarmError('invalid-argument', 'the Compose files have no active service')
  const own = (section: string): readonly (readonly [string, Json])[] =>
    Object.entries(objectAt(project.model, section)).filter(
      ([, object]) => at(object, 'external') !== true,
    )
  checkNames(context)
  noteUnmounted(context)
  const awaited = listAwaited(project.model)
  const linked = listLinked(project.model)
  const buildOnly = listBuildOnlySecrets(project.model)
  const secrets = own('secrets').filter(([key]) => !buildOnly.has(key))
  const [Networks, Secrets, Configs, Services] = runOrRefuse(
    () => mapOrRefuse(own('networks'), ([key, network]) => mapNetwork(key, network, context)),
    () => mapOrRefuse(secrets, ([key, secret]) => mapFile('secrets', key, secret, context)),
    () => mapOrRefuse(own('configs'), ([key, config]) => mapFile('configs', key, config, context)),
    () =>
      mapOrRefuse(Object.entries(objectAt(project.model, 'services')), ([name, service]) => {
        const complete = { ...objectAt(service), image: imageOf(context.stack, name, service) }
        return mapWithHooks({ ...context, name, service: complete, awaited, linked })
      }).flat(),
  )
  return { Networks, Secrets, Configs, Services }
}

/** Returns the `checkRest` for loading a stack's files, so that unsupported keys are listed too. */
export function newRestCheck(
  context: Omit<StackContext, 'project' | 'notes'>,
): (project: Project) => void {
  return (project) => mapProject({ ...context, project, notes: new Map() })
}

/** Refuses keys such as `a.b` and `a-b`, which would result in one service. */
function checkNames({ project, stack }: StackContext): void {
  const taken = new Set<string>()
  for (const key of Object.keys(objectAt(project.model, 'services'))) {
    const name = formatServiceName(stack, key)
    if (taken.has(name.toLowerCase()))
      throw project.refuse(
        ['services', key],
        `another service has the name ${name} too: rename one of them`,
      )
    taken.add(name.toLowerCase())
  }
}

function mapNetwork(key: string, network: Json, context: StackContext): JsonObject {
  const { project, stack } = context
  const path = ['networks', key]
  const driver = textAt(network, 'driver')
  const isHostDriver = HOST_DRIVERS.includes(driver)
  const isPlugin = !isHostDriver && driver !== 'overlay'
  if (EXTERNAL_DRIVERS.includes(driver))
    throw project.refuse(
      [...path, 'driver'],
      `networks of driver ${driver} are not created from files: create it with "tsswarm network create", and mark it as external`,
    )
  const ownNote = { notes: context.notes, name: `networks.${key}` }
  if (driver === 'bridge')
    note(ownNote, 'driver', 'bridge becomes overlay, which reaches all nodes')
  if (driver === 'bridge' && at(network, 'driver_opts') !== undefined)
    note(ownNote, 'driver_opts', 'has no effect: these options only apply to the bridge driver')
  if (at(network, 'enable_ipv4') === false)
    throw project.refuse([...path, 'enable_ipv4'], 'every network has IPv4 addresses')
  const ipamDriver = textAt(network, 'ipam', 'driver').replace(/^default$/, '')
  if (!isPlugin && ipamDriver !== '')
    throw project.refuse([...path, 'ipam', 'driver'], 'managers choose the addresses themselves')
  if (!isPlugin && at(network, 'ipam', 'options') !== undefined)
    throw project.refuse([...path, 'ipam', 'options'], 'managers choose the addresses themselves')
  const stated = listAt(network, 'ipam', 'config')
  const used = stated.filter(
    (pool) => at(network, 'enable_ipv6') === true || !textAt(pool, 'subnet').includes(':'),
  )
  if (used.length < stated.length)
    note(ownNote, 'ipam', 'has an IPv6 subnet, which has no effect without enable_ipv6')
  const pools = used.map((pool) =>
    compact({
      Subnet: at(pool, 'subnet'),
      IPRange: at(pool, 'ip_range'),
      Gateway: at(pool, 'gateway'),
      AuxiliaryAddresses: at(pool, 'aux_addresses'),
    }),
  )
  return compact({
    Name: textAt(network, 'name'),
    Driver: isPlugin ? driver : 'overlay',
    Scope: 'swarm',
    Internal: at(network, 'internal'),
    Attachable: at(network, 'attachable'),
    EnableIPv6: at(network, 'enable_ipv6'),
    IPAM: unlessEmpty(
      compact({
        Driver: ipamDriver || undefined,
        Options: unlessEmpty(objectAt(network, 'ipam', 'options')),
        Config: unlessEmpty(pools),
      }),
    ),
    Options: driver === 'bridge' ? undefined : unlessEmpty(objectAt(network, 'driver_opts')),
    Labels: { ...objectAt(network, 'labels'), [STACK_LABEL]: stack },
  })
}

function mapFile(
  section: 'secrets' | 'configs',
  key: string,
  object: Json,
  context: StackContext,
): JsonObject {
  const { project, stack } = context
  const path = [section, key]
  if (at(object, 'driver') !== undefined)
    throw project.refuse([...path, 'driver'], 'secret plugins are not available')
  const template = textAt(object, 'template_driver')
  if (template !== '' && template !== 'golang')
    throw project.refuse([...path, 'template_driver'], `"${template}" is not supported: use golang`)
  const data = readData(path, object, context)
  if (data.length === 0 || data.length >= BYTES_MAX[section])
    throw project.refuse(
      path,
      `it has ${data.length} bytes, but must have from 1 to ${BYTES_MAX[section] - 1}`,
    )
  return compact({
    Name: textAt(object, 'name'),
    Labels: { ...objectAt(object, 'labels'), [STACK_LABEL]: stack },
    Data: Buffer.from(data).toString('base64'),
    Templating: template === '' ? undefined : { Name: template },
  })
}
