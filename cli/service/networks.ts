/**
 * Applies a service's `--network` flag, which is either a name or
 * `name=front,alias=www,ip=10.0.1.10,driver-opt=KEY=VALUE`. The API identifies networks by ID, so
 * this file looks up the IDs.
 */

import { isLinkless } from '../../lib/docker/network-options.ts'
import { NETWORKS } from '../../lib/docker/spec-paths.ts'
import { compact, type Json, type JsonObject, listAt, setAt, textAt } from '../../lib/json/json.ts'
import { unlessEmpty } from '../../rules/stack/mapping.ts'
import type { Client } from '../client.ts'
import type { Flags } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { parseFields } from './csv.ts'
import { parseLabels } from './label.ts'

/** `settings` are the members of the attachment, apart from the network's ID. */
type NetworkFlag = { readonly name: string; readonly settings: JsonObject }

export async function applyNetworks(
  client: Client,
  spec: Json,
  flags: Flags,
  kind: 'create' | 'update',
): Promise<Json> {
  const flag = kind === 'create' ? 'network' : 'network-add'
  const wanted = flags.list(flag).map((text) => parseNetwork(text, flag))
  const removed = kind === 'create' ? [] : flags.list('network-rm')
  if (wanted.length + removed.length === 0) return spec
  const added = await Promise.all(
    wanted.map(async ({ name, settings }) => ({ Target: await findId(client, name), ...settings })),
  )
  const removedIds = await Promise.all(removed.map((name) => findId(client, name)))
  const targets = added.map(({ Target }) => Target)
  const kept = listAt(spec, ...NETWORKS).filter((each) => {
    const target = textAt(each, 'Target')
    return !removedIds.includes(target) && !targets.includes(target)
  })
  return setAt(spec, NETWORKS, [...kept, ...added])
}

function parseNetwork(text: string, flag: string): NetworkFlag {
  if (!text.includes('=')) return { name: text, settings: {} }
  const fields = parseFields(text, flag)
  const listOf = (key: string): readonly string[] =>
    fields.filter(([name]) => name === key).map(([, value = '']) => value)
  const other = fields.find(([key]) => !['name', 'alias', 'ip', 'driver-opt'].includes(key))
  if (other !== undefined)
    throw usageError(
      `invalid field key ${other[0]} in "--${flag} ${text}": use name, alias, ip and driver-opt`,
    )
  const [name = ''] = listOf('name')
  if (name === '') throw usageError(`missing field "name" in "--${flag} ${text}"`)
  const settings = compact({
    Aliases: unlessEmpty(listOf('alias')),
    Addresses: unlessEmpty(listOf('ip')),
    DriverOpts: unlessEmpty(parseLabels(listOf('driver-opt'), flag)),
  })
  return { name, settings }
}

/** Returns a network's ID. The networks `host` and `none` need no lookup, because their names are their IDs. */
async function findId(client: Client, name: string): Promise<string> {
  if (name === 'host' || isLinkless(name)) return name
  return textAt(await client.get(`/networks/${encodeURIComponent(name)}`), 'Id')
}
