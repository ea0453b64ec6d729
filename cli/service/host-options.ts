/**
 * Applies `--host`, `--dns…`, `--group`, `--sysctl`, `--ulimit` and `--device` to a service spec.
 * An update applies removals before additions. An added entry replaces an existing entry for the
 * same device, limit or name.
 */

import { CONTAINER } from '../../lib/docker/spec-paths.ts'
import {
  compact,
  type Json,
  labelsAt,
  listAt,
  setAt,
  textAt,
  textsAt,
  at as valueAt,
} from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../../rules/docker/extensions.ts'
import type { Flags } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { parseLabels } from './label.ts'
import { type ListEdit, readListEdit, type Verb } from './list-edit.ts'

const LIST_FLAGS: readonly (readonly [flag: string, path: readonly string[]])[] = [
  ['dns', [...CONTAINER, 'DNSConfig', 'Nameservers']],
  ['dns-search', [...CONTAINER, 'DNSConfig', 'Search']],
  ['dns-option', [...CONTAINER, 'DNSConfig', 'Options']],
  ['group', [...CONTAINER, 'Groups']],
  ['reach', extensionPath(...CONTAINER, 'Reach')],
]

export function applyHostOptions(spec: Json, flags: Flags, verb: Verb): Json {
  let changed = spec
  const edit = (
    name: string,
    path: readonly string[],
    change: (before: Json, by: ListEdit) => Json,
  ): void => {
    const by = readListEdit(flags, verb, name)
    if (by.add.length + by.remove.length === 0) return
    changed = setAt(changed, path, change(valueAt(changed, ...path), by))
  }
  for (const [name, path] of LIST_FLAGS)
    edit(name, path, (words, { add, remove }) => [
      ...new Set([...textsAt(words).filter((word) => !remove.includes(word)), ...add]),
    ])
  edit('host', [...CONTAINER, 'Hosts'], (lines, { add, remove }) => [
    ...new Set([
      ...textsAt(lines).filter((line) => !remove.some((host) => matchesHost(line, host))),
      ...add.map(parseHost),
    ]),
  ])
  edit('sysctl', [...CONTAINER, 'Sysctls'], (sysctls, { add, remove }) => ({
    ...Object.fromEntries([...labelsAt(sysctls)].filter(([name]) => !remove.includes(name))),
    ...parseLabels(add, 'sysctl'),
  }))
  edit('ulimit', [...CONTAINER, 'Ulimits'], (ulimits, by) =>
    editByKey(ulimits, by, (ulimit) => textAt(ulimit, 'Name'), parseUlimit),
  )
  edit('device', extensionPath(...CONTAINER, 'Devices'), (devices, by) =>
    editByKey(
      devices,
      by,
      (device) => extensionsOf<'device'>(device).PathOnHost ?? '',
      parseDevice,
    ),
  )
  return changed
}

/** Edits a list of objects that `keyOf` identifies. Added objects go to the end. */
function editByKey(
  items: Json,
  { add, remove }: ListEdit,
  keyOf: (item: Json) => string,
  parse: (text: string) => Json,
): Json {
  const added = new Map(add.map(parse).map((item) => [keyOf(item), item]))
  const kept = listAt(items).filter((item) => {
    const name = keyOf(item)
    return !remove.includes(name) && !added.has(name)
  })
  return [...kept, ...added.values()]
}

/**
 * Parses the value of `--device`: a path such as `/dev/x` with an optional path in the container
 * and optional permissions, or a CDI name.
 */
export function parseDevice(text: string): Json {
  // A device that is not a path is a Container Device Interface (CDI) name. Colons are part of such
  // a name, not separators.
  if (!text.startsWith('/')) return { PathOnHost: text }
  const [path = '', ...rest] = text.split(':')
  const permissions = /^[rwm]+$/.test(rest.at(-1) ?? '') ? rest.pop() : undefined
  if (rest.length > 1)
    throw usageError(`invalid device specification: ${text}, use /dev/x[:PATH][:rwm]`)
  return compact({ PathOnHost: path, PathInContainer: rest[0], CgroupPermissions: permissions })
}

/** Converts `name:address` to an /etc/hosts line. */
function parseHost(text: string): string {
  const at = text.search(/[:=]/)
  const address = text.slice(at + 1).replace(/^\[(.*)\]$/, '$1')
  if (at <= 0 || address === '') throw usageError(`bad format for --host: "${text}", use NAME:IP`)
  return `${address} ${text.slice(0, at)}`
}

/** True if an /etc/hosts line has the `name`, or the `name:address` pair, in `host`. */
function matchesHost(line: string, host: string): boolean {
  const [address = '', ...names] = line.split(/\s+/)
  return names.some((name) => host === name || host === `${name}:${address}`)
}

/**
 * Parses a limit such as `nofile=1024:2048`. It contains a name, a soft limit and optionally a hard
 * limit.
 */
export function parseUlimit(text: string): Json {
  const match = /^([a-z]+)=(-?\d+)(?::(-?\d+))?$/.exec(text)
  if (match === null)
    throw usageError(
      `invalid ulimit argument: ${text}, use NAME=SOFT[:HARD], such as nofile=1024:2048`,
    )
  const [, name = '', soft = '', hard = soft] = match
  return { Name: name, Soft: Number(soft), Hard: Number(hard) }
}
