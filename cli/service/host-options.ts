/**
 * Applies `--host`, `--dns…`, `--group`, `--sysctl`, `--ulimit` and `--device` to a service spec.
 * An update applies removals before additions. An added entry replaces an existing entry for the
 * same device, limit or name.
 */

import { compact, type Json, labelsAt, listAt, setAt, textAt, textsAt } from '../../lib/json.ts'
import type { Flags } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { parseLabels } from './label.ts'

const CONTAINER = ['TaskTemplate', 'ContainerSpec']
const LIST_FLAGS = [
  ['dns', ['DNSConfig', 'Nameservers']],
  ['dns-search', ['DNSConfig', 'Search']],
  ['dns-option', ['DNSConfig', 'Options']],
  ['group', ['Groups']],
] as const

export function applyHostOptions(spec: Json, flags: Flags, how: 'create' | 'update'): Json {
  let changed = spec
  const edit = (
    name: string,
    member: readonly string[],
    change: (path: readonly string[], add: readonly string[], remove: readonly string[]) => Json,
  ): void => {
    const add = flags.list(how === 'create' ? name : `${name}-add`)
    const remove = how === 'create' ? [] : flags.list(`${name}-rm`)
    if (add.length + remove.length === 0) return
    const path = [...CONTAINER, ...member]
    changed = setAt(changed, path, change(path, add, remove))
  }
  for (const [name, member] of LIST_FLAGS)
    edit(name, member, (path, add, remove) => [
      ...new Set([...textsAt(changed, ...path).filter((word) => !remove.includes(word)), ...add]),
    ])
  edit('host', ['Hosts'], (path, add, remove) => [
    ...new Set([
      ...textsAt(changed, ...path).filter(
        (line) => !remove.some((host) => matchesHost(line, host)),
      ),
      ...add.map(parseHost),
    ]),
  ])
  edit('sysctl', ['Sysctls'], (path, add, remove) => ({
    ...Object.fromEntries(
      [...labelsAt(changed, ...path)].filter(([name]) => !remove.includes(name)),
    ),
    ...parseLabels(add, 'sysctl'),
  }))
  edit('ulimit', ['Ulimits'], (path, add, remove) => {
    const added = new Map(add.map(parseUlimit).map((ulimit) => [textAt(ulimit, 'Name'), ulimit]))
    const kept = listAt(changed, ...path).filter((ulimit) => {
      const name = textAt(ulimit, 'Name')
      return !remove.includes(name) && !added.has(name)
    })
    return [...kept, ...added.values()]
  })
  edit('device', ['Devices'], (path, add, remove) => {
    const added = new Map(add.map(parseDevice).map((each) => [textAt(each, 'PathOnHost'), each]))
    const kept = listAt(changed, ...path).filter((device) => {
      const name = textAt(device, 'PathOnHost')
      return !remove.includes(name) && !added.has(name)
    })
    return [...kept, ...added.values()]
  })
  return changed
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
