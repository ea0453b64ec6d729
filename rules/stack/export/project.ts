/**
 * Writes a Compose file for the objects of a running stack, no matter which client deployed it.
 * This is the inverse of `map-project.ts`.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { PROJECT_NAME } from '../../../lib/docker/names.ts'
import { isLinkless } from '../../../lib/docker/network-options.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  objectAt,
  textAt,
} from '../../../lib/json/json.ts'
import type { BranchSettingsJson } from '../../api/following.ts'
import type { ChangeJson, Difference, StackJson } from '../../api/stacks.ts'
import { extensionsOf } from '../../docker/extensions.ts'
import { formatModel } from '../format-model.ts'
import { exportFollowing } from '../map-following.ts'
import { exportLogins } from '../map-logins.ts'
import { unlessEmpty } from '../mapping.ts'
import type { VolumeSections } from './mounts.ts'
import { stripStack } from './names.ts'
import { exportService } from './service.ts'
import { exportVolumeSettings, listBackupSecrets } from './volumes.ts'

/**
 * Returns a Compose file for a stack. `objects` lists its services, networks, secrets, configs and
 * logins. `following` has the settings of the branch that it follows.
 */
export function exportProject(
  stack: string,
  objects: StackJson,
  following?: BranchSettingsJson | undefined,
): string {
  return `${formatModel(toModel(stack, objects, following), 'yaml')}\n`
}

/**
 * Returns a message for each object that the exported Compose file does not describe completely.
 * `changes` lists the differences between that file and the running stack.
 */
export function listOmissions(changes: readonly ChangeJson[]): readonly string[] {
  return changes
    .filter((change) => change.Action !== 'none' && !onlyMarksExternal(change))
    .map((change) => {
      const paths = [...new Set((change.Fields ?? []).map((field) => field.Path))]
      const what = `${change.Kind} ${change.Name}`
      return `the file does not describe ${what} completely: a deployment would change ${paths.join(', ') || 'it'}`
    })
}

/** Docker clients and older versions do not tell the managers that a volume is external. */
function onlyMarksExternal(change: ChangeJson): boolean {
  const fields = change.Fields ?? []
  const isMark = (field: Difference): boolean => {
    const { External, Settings } = extensionsOf<'declaration'>(field.After)
    return field.Path === 'Volumes' && External === true && Settings === undefined
  }
  return fields?.length > 0 && fields?.every(isMark)
}

function toModel(
  stack: string,
  objects: StackJson,
  following: BranchSettingsJson | undefined,
): JsonObject {
  const services = objects.Services.map((service) => service.Spec)
  const volumes: VolumeSections = new Map()
  const serviceNames = new Set(services.map((spec) => textAt(spec, 'Name')))
  const used = (kind: 'Secret' | 'Config'): readonly string[] =>
    services.flatMap((spec) =>
      listAt(spec, 'TaskTemplate', 'ContainerSpec', `${kind}s`).map((each) =>
        textAt(each, `${kind}Name`),
      ),
    )
  const networks = services
    .flatMap((spec) => listAt(spec, 'TaskTemplate', 'Networks').map((at) => textAt(at, 'Target')))
    .filter((name) => name !== 'host' && !isLinkless(name))
  const sources = services.flatMap((spec) =>
    listAt(spec, 'TaskTemplate', 'ContainerSpec', 'Mounts').map((mount) => textAt(mount, 'Source')),
  )
  const logins = objects.Registries ?? []
  const passwords = logins?.flatMap((login) => login.PasswordSecret || [])
  const secrets = [...used('Secret'), ...services.flatMap(listBackupSecrets), ...passwords]
  const all = new Set([...networks, ...sources, ...secrets, ...used('Config')])
  // An object's key in the Compose file is normally its name without the stack prefix: in the stack
  // `shop`, `shop_data` gets the key `data`. If the stack also uses an external object named
  // `data`, the keys would collide. In that case, `shop_data` keeps its full name as the key.
  const keyOf = (name: string): string => {
    const key = stripStack(name, stack)
    // A volume's name can have a template, which Compose does not allow in a key.
    return (all.has(key) ? name : key).replaceAll(/\{\{ ?\.?| ?\}\}/g, '')
  }
  const named = services.map((spec) => {
    const service = stripStack(textAt(spec, 'Name'), stack)
    const names = { stack, service, services: serviceNames, keyOf }
    const exported = exportService(spec, names, volumes)
    for (const { Source = '', Settings = {} } of extensionsOf<'spec'>(spec).Volumes ?? []) {
      const key = keyOf(Source)
      const settings = exportVolumeSettings(Settings, names)
      if (settings !== undefined) volumes.set(key, { ...volumes.get(key), 'x-tsswarm': settings })
    }
    return [service, exported] as const
  })
  const section = (
    names: readonly string[],
    own: readonly Json[],
    convert: (object: Json) => JsonObject | undefined,
  ): JsonObject | undefined => {
    const present = new Set([...own.map((object) => textAt(object, 'Name')), ...names])
    const entries = [...present].sort().map((name) => {
      const object = own.find((each) => textAt(each, 'Name') === name)
      const settings = object === undefined ? undefined : convert(object)
      return [keyOf(name), { name, ...(settings ?? { external: true }) }] as const
    })
    return unlessEmpty(Object.fromEntries(entries))
  }
  const registries = unlessEmpty(exportLogins(logins, keyOf))
  return compact({
    name: PROJECT_NAME.test(stack) ? stack : undefined,
    services: Object.fromEntries(named),
    networks: section(networks, objects.Networks, exportNetwork),
    volumes: unlessEmpty(Object.fromEntries([...volumes].sort(([a], [b]) => (a < b ? -1 : 1)))),
    // The API never returns secret data, so the exported file lists secrets by name and marks them
    // as external.
    secrets: section(secrets, [], () => undefined),
    configs: section(used('Config'), objects.Configs, exportConfig),
    'x-tsswarm': unlessEmpty(compact({ follow: exportFollowing(following), registries })),
  })
}

function withoutStack(labels: Json): JsonObject | undefined {
  const { [STACK_LABEL]: _stack, ...rest } = objectAt(labels)
  return unlessEmpty(rest)
}

function exportNetwork(network: Json): JsonObject {
  const config = listAt(network, 'IPAM', 'Config').map((pool) =>
    compact({
      subnet: at(pool, 'Subnet'),
      ip_range: at(pool, 'IPRange'),
      gateway: at(pool, 'Gateway'),
      aux_addresses: at(pool, 'AuxiliaryAddresses'),
    }),
  )
  return compact({
    driver: textAt(network, 'Driver') || 'overlay',
    driver_opts: at(network, 'Options'),
    internal: at(network, 'Internal'),
    attachable: at(network, 'Attachable'),
    enable_ipv6: at(network, 'EnableIPv6'),
    ipam: unlessEmpty(
      compact({
        driver: at(network, 'IPAM', 'Driver'),
        options: at(network, 'IPAM', 'Options'),
        config: unlessEmpty(config),
      }),
    ),
    labels: withoutStack(at(network, 'Labels')),
  })
}

/**
 * Converts a Swarm config object to an entry in a Compose file. Returns undefined if the config's
 * data is binary. The Compose file then lists the config as external.
 */
function exportConfig(config: Json): JsonObject | undefined {
  const data = Buffer.from(textAt(config, 'Data'), 'base64')
  const content = data.toString('utf8')
  if (!Buffer.from(content).equals(data) || content.includes('\0')) return undefined
  return compact({
    content,
    template_driver: at(config, 'Templating', 'Name'),
    labels: withoutStack(at(config, 'Labels')),
  })
}
