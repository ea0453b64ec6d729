/**
 * Parses `--mount type=bind,source=/a,target=/b,readonly`, and adds or removes a service's mounts
 * by target path. Mount options that Docker has but services do not support cause an error. The
 * server validates the source and target.
 */

import { PROPAGATIONS } from '../../lib/docker/propagation.ts'
import { compact, type Json, type JsonObject, setAt, textAt } from '../../lib/json/json.ts'
import { extensionPath, extensionsOf } from '../../rules/docker/extensions.ts'
import { RECURSIVE_MODES } from '../../rules/stack/map-mounts.ts'
import { parseBytes, parseChoice } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { parseFields } from './csv.ts'
import { parseLabels } from './label.ts'
import type { ListEdit } from './list-edit.ts'

const TYPES = ['bind', 'volume', 'tmpfs', 'image']
const KEYS: Readonly<Record<string, string>> = {
  type: 'type',
  source: 'source',
  src: 'source',
  target: 'target',
  dst: 'target',
  destination: 'target',
  readonly: 'readonly',
  ro: 'readonly',
  'bind-propagation': 'bind-propagation',
  'bind-recursive': 'bind-recursive',
  'bind-nonrecursive': 'bind-nonrecursive',
  'bind-create-src': 'bind-create-src',
  'volume-nocopy': 'volume-nocopy',
  'volume-driver': 'volume-driver',
  'volume-label': 'volume-label',
  'volume-opt': 'volume-opt',
  'volume-subpath': 'volume-subpath',
  'volume-per-node': 'volume-per-node',
  'volume-external': 'volume-external',
  'tmpfs-size': 'tmpfs-size',
  'tmpfs-mode': 'tmpfs-mode',
  'image-subpath': 'image-subpath',
}
const REFUSED = ['consistency']
/** The `--mount` keys that can be given without a value. */
const SWITCHES = [
  ...['readonly', 'bind-nonrecursive', 'bind-create-src'],
  ...['volume-nocopy', 'volume-per-node', 'volume-external'],
]

/** Returns a mount in the API's format. If a key is invalid, throws a usage error that names it. */
export function parseMount(text: string, flag: string): JsonObject {
  const values = readValues(text, flag)
  const type = parseChoice(values.get('type') ?? 'volume', `${flag} type`, TYPES)
  for (const key of values.keys()) {
    const prefix = TYPES.find((candidate) => key.startsWith(`${candidate}-`))
    if (prefix !== undefined && prefix !== type)
      throw usageError(`cannot mix '${key}' with mount type '${type}' in "--${flag} ${text}"`)
  }
  const target = values.get('target')
  if (!target) throw usageError(`target is required in "--${flag} ${text}"`)
  const source = values.get('source')
  return compact({
    Type: type,
    Source: source === '' ? undefined : source,
    Target: target,
    ReadOnly: readSwitch(values, 'readonly') || undefined,
    ...typeOptions(values, text, flag),
  })
}

/**
 * Returns the mounts after an update. An added mount replaces the one with the same target, even if
 * that target is removed too. Docker's client would leave the service without either.
 */
export function editMounts(mounts: readonly Json[], edit: ListEdit): readonly Json[] {
  const added = edit.add.map((text) => parseMount(text, 'mount-add'))
  const byTarget = new Map(mounts.map((mount) => [textAt(mount, 'Target'), mount]))
  const targets = new Set<string>()
  for (const mount of added) {
    const target = textAt(mount, 'Target')
    if (targets.has(target)) throw usageError(`duplicate mount target "${target}" in --mount-add`)
    targets.add(target)
    byTarget.set(target, mount)
  }
  for (const target of edit.remove) if (!targets.has(target)) byTarget.delete(target)
  return [...byTarget.values()]
}

/**
 * Returns the spec with what the mounts declare about their volumes. A mount changes only the keys
 * that it names. The server drops the declarations of volumes that are no longer mounted.
 */
export function applyDeclarations(spec: Json, mounts: readonly string[], flag: string): Json {
  const { Volumes = [] } = extensionsOf<'spec'>(spec)
  const declared = new Map(Volumes.map((each) => [each.Source, each]))
  for (const text of mounts) {
    const values = readValues(text, flag)
    const read = (key: string, stored: boolean | undefined): boolean | undefined =>
      values.has(key) ? readSwitch(values, key) : stored
    if (!values.has('volume-per-node') && !values.has('volume-external')) continue
    const source = values.get('source')
    if (!source)
      throw usageError(
        `only a named volume can be per node or external: add a source to "--${flag} ${text}"`,
      )
    const { External, Settings } = declared.get(source) ?? {}
    const declaration = unlessEmpty({
      External: read('volume-external', External) || undefined,
      Settings: unlessEmpty({ ...Settings, PerNode: read('volume-per-node', Settings?.PerNode) }),
    })
    if (declaration === undefined) declared.delete(source)
    else declared.set(source, { Source: source, ...declaration })
  }
  return setAt(
    spec,
    extensionPath('Volumes'),
    declared.size === 0 ? undefined : [...declared.values()],
  )
}

function readValues(text: string, flag: string): ReadonlyMap<string, string> {
  const values = new Map<string, string>()
  for (const [name, value] of parseFields(text, flag)) {
    if (REFUSED.includes(name))
      throw usageError(`'${name}' is not supported yet in "--${flag} ${text}"`)
    const key = Object.hasOwn(KEYS, name) ? KEYS[name] : undefined
    if (key === undefined) throw usageError(`unexpected key '${name}' in "--${flag} ${text}"`)
    if (value === undefined && !SWITCHES.includes(key))
      throw usageError(`invalid field '${name}' must be a key=value pair in "--${flag} ${text}"`)
    values.set(key, value ?? 'true')
  }
  return values
}

function typeOptions(values: ReadonlyMap<string, string>, text: string, flag: string): JsonObject {
  const size = values.get('tmpfs-size')
  const mode = values.get('tmpfs-mode')
  return compact({
    BindOptions: unlessEmpty(bindOptions(values, flag)),
    VolumeOptions: unlessEmpty(volumeOptions(values, text, flag)),
    ImageOptions: unlessEmpty({ Subpath: values.get('image-subpath') }),
    TmpfsOptions: unlessEmpty({
      SizeBytes: size === undefined ? undefined : parseBytes(size, `${flag} tmpfs-size`),
      Mode: mode === undefined ? undefined : parseMode(mode),
    }),
  })
}

function bindOptions(values: ReadonlyMap<string, string>, flag: string): JsonObject {
  const propagation = values.get('bind-propagation')
  const depth = values.get('bind-recursive') ?? 'enabled'
  parseChoice(depth, `${flag} bind-recursive`, Object.keys(RECURSIVE_MODES))
  const needs = (other: string): never => {
    throw usageError(
      `option 'bind-recursive=${depth}' requires '${other}' to be specified in conjunction`,
    )
  }
  if ((depth === 'writable' || depth === 'readonly') && !readSwitch(values, 'readonly'))
    needs('readonly')
  if (depth === 'readonly' && propagation !== 'rprivate') needs('bind-propagation=rprivate')
  return {
    Propagation: propagation && parseChoice(propagation, `${flag} bind-propagation`, PROPAGATIONS),
    NonRecursive: readSwitch(values, 'bind-nonrecursive') || undefined,
    CreateMountpoint: readSwitch(values, 'bind-create-src') || undefined,
    ...RECURSIVE_MODES[depth],
  }
}

function volumeOptions(
  values: ReadonlyMap<string, string>,
  text: string,
  flag: string,
): JsonObject {
  const all = (key: string): JsonObject | undefined => {
    const pairs = parseFields(text, flag).flatMap(([name, value]) =>
      name === key ? [value ?? ''] : [],
    )
    return unlessEmpty(parseLabels(pairs, `${flag} ${key}`))
  }
  return {
    NoCopy: readSwitch(values, 'volume-nocopy') || undefined,
    Labels: all('volume-label'),
    DriverConfig: unlessEmpty({ Name: values.get('volume-driver'), Options: all('volume-opt') }),
    Subpath: values.get('volume-subpath'),
  }
}

function unlessEmpty<T extends JsonObject>(options: T): T | undefined {
  const given = compact(options)
  return Object.keys(given).length === 0 ? undefined : given
}

function readSwitch(values: ReadonlyMap<string, string>, key: string): boolean {
  const value = values.get(key)
  if (value === undefined || /^(?:false|0)$/i.test(value)) return false
  if (/^(?:true|1)$/i.test(value)) return true
  throw usageError(`invalid value for ${key}: ${value}, use true or false`)
}

function parseMode(text: string): number {
  if (!/^[0-7]{1,5}$/.test(text))
    throw usageError(`invalid value for tmpfs-mode: ${text}, use an octal mode like 1777`)
  return Number.parseInt(text, 8)
}
