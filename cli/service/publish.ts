/**
 * Parses `--publish` in the long form (`target=80,published=8080,mode=host`) and the short form
 * (`8080:80/tcp`, optionally with ranges), and edits lists of published ports. The server validates
 * modes and protocols.
 */

import {
  compact,
  type Json,
  type JsonObject,
  numberAt,
  setAt,
  textAt,
} from '../../lib/json/json.ts'
import { PORT_MAX, PORT_PROTOCOLS } from '../../lib/port.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { PUBLIC_PORTS_LABEL } from '../../rules/docker/public-ports.ts'
import type { Flags } from '../command.ts'
import { parseChoice } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { parseFields } from './csv.ts'
import type { ListEdit } from './list-edit.ts'

/**
 * The fields of the long form of `--publish`. The first four are Docker's, and the rest are tsswarm
 * extensions.
 */
const FIELDS = [
  ...['target', 'published', 'protocol', 'mode'],
  ...['preserve-source', 'address', 'interface'],
]
const SHORT = /^(?:(?:(\[[^\]]*\]|[^:]*):)?(\d+(?:-\d+)?)?:)?(\d+(?:-\d+)?)(?:\/([a-z]+))?$/i

/** Returns the published port in the API's format. A range yields one entry per port. */
export function parsePublish(text: string, flag: string): readonly JsonObject[] {
  return text.includes('=') ? [parseLong(text, flag)] : parseShort(text, flag)
}

/**
 * Returns the published ports after an update. Removals are applied before additions. A removal
 * matches ports by target port and protocol, and also by mode if the user gave one.
 */
export function editPorts(ports: readonly Json[], edit: ListEdit): readonly Json[] {
  const removed = edit.remove.flatMap((text) =>
    parsePublish(text, 'publish-rm').map((other) => ({ other, hasMode: text.includes('mode=') })),
  )
  const kept = ports.filter(
    (port) => !removed.some(({ other, hasMode }) => isSameTarget(port, other, hasMode)),
  )
  const added = edit.add
    .flatMap((text) => parsePublish(text, 'publish-add'))
    .filter((port) => !kept.some((other) => keyOf(other) === keyOf(port)))
  return [...kept, ...added]
}

/** Sets the label for `--public-ports`. The managers check its value. */
export function applyPublicPorts(spec: Json, flags: Flags): Json {
  const ports = flags.text('public-ports')
  return ports === undefined ? spec : setAt(spec, ['Labels', PUBLIC_PORTS_LABEL], ports)
}

function parseLong(text: string, flag: string): JsonObject {
  const values = new Map<string, string>()
  for (const [key, value] of parseFields(text, flag)) {
    // A bare `preserve-source` is short for `preserve-source=true`.
    const given = value ?? (key === 'preserve-source' ? 'true' : undefined)
    if (given === undefined || !FIELDS.includes(key))
      throw usageError(`invalid field "${key}" in "--${flag} ${text}": use ${FIELDS.join(', ')}`)
    values.set(key, given)
  }
  const target = values.get('target')
  if (target === undefined)
    throw usageError(`missing mandatory field "target" in "--${flag} ${text}"`)
  const published = values.get('published')
  const choose = (key: string, choices: readonly string[], fallback: string): string =>
    parseChoice((values.get(key) ?? fallback).toLowerCase(), `${flag} ${key}`, choices)
  const preserve = values.get('preserve-source') ?? 'false'
  return compact({
    Protocol: choose('protocol', PORT_PROTOCOLS, 'tcp'),
    TargetPort: parsePort(target, flag),
    PublishedPort: published === undefined ? undefined : parsePort(published, flag),
    PublishMode: choose('mode', ['ingress', 'host'], 'ingress'),
    PreserveSource:
      parseChoice(preserve, `${flag} preserve-source`, ['true', 'false']) === 'true' || undefined,
    Address: values.get('address') || undefined,
    Interface: values.get('interface') || undefined,
  })
}

function parseShort(text: string, flag: string): readonly JsonObject[] {
  return parseShortPorts(text, flag).map(({ address, protocol, target, published }) => {
    const port = { Protocol: protocol, TargetPort: target, PublishedPort: published }
    if (address === '') return compact({ ...port, PublishMode: 'ingress' })
    throw usageError(
      `hostip is not supported in "--${flag} ${text}": use published=…,target=…,address=${address}`,
    )
  })
}

export type ShortPort = {
  readonly address: string
  readonly published: number | undefined
  readonly target: number
  readonly protocol: string
}

/** Parses `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`. A range results in one entry for each port. */
export function parseShortPorts(text: string, flag: string): readonly ShortPort[] {
  const [, address = '', published, target, protocol = 'tcp'] = SHORT.exec(text) ?? []
  if (target === undefined)
    throw usageError(
      `invalid publish opts format in "--${flag} ${text}": use [PUBLISHED:]TARGET[/PROTOCOL]`,
    )
  const targets = parseRange(target, flag)
  const outside = published === undefined ? [] : parseRange(published, flag)
  if (outside.length > 0 && outside.length !== targets.length)
    throw usageError(`invalid ranges in "--${flag} ${text}": they must be the same length`)
  const known = parseChoice(protocol.toLowerCase(), `${flag} protocol`, PORT_PROTOCOLS)
  return targets.map((port, at) => ({
    address,
    protocol: known,
    target: port,
    published: outside[at],
  }))
}

function parseRange(text: string, flag: string): readonly number[] {
  const [first = '', last = first] = text.split('-')
  const from = parsePort(first, flag)
  const to = parsePort(last, flag)
  if (to < from) throw usageError(`invalid port range "${text}" for "--${flag}"`)
  return Array.from({ length: to - from + 1 }, (_, at) => from + at)
}

function parsePort(text: string, flag: string): number {
  const port = Number(text)
  if (!/^\d+$/.test(text) || port > PORT_MAX)
    throw usageError(`invalid port "${text}" for "--${flag}": use 1 to ${PORT_MAX}`)
  return port
}

function isSameTarget(port: Json, other: Json, withMode: boolean): boolean {
  const isSame =
    numberAt(port, 'TargetPort') === numberAt(other, 'TargetPort') &&
    (textAt(port, 'Protocol') || 'tcp') === textAt(other, 'Protocol')
  return isSame && (!withMode || modeOf(port) === modeOf(other))
}

function keyOf(port: Json): string {
  return [
    numberAt(port, 'PublishedPort'),
    numberAt(port, 'TargetPort'),
    textAt(port, 'Protocol') || 'tcp',
    modeOf(port),
    extensionsOf<'port'>(port).PreserveSource ?? false,
    extensionsOf<'port'>(port).Address,
    extensionsOf<'port'>(port).Interface,
  ].join('/')
}

function modeOf(port: Json): string {
  return textAt(port, 'PublishMode') || 'ingress'
}
