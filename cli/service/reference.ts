/**
 * Applies a service's `--secret` and `--config` flags, whose value is either a name or
 * `source=…,target=…,uid=…,gid=…,mode=…`. The API identifies secrets and configs by ID, so this
 * file looks up the IDs.
 */

import { DEFAULT_FILE_MODE } from '../../lib/docker/defaults.ts'
import { SwarmError } from '../../lib/errors.ts'
import { type Json, type JsonObject, listAt, setAt, textAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { Flags } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { parseFields } from './csv.ts'

type Kind = 'Secret' | 'Config'
/**
 * A parsed `--secret` or `--config` flag: the name of the secret or config, and its target file in
 * the container.
 */
export type FileFlag = { readonly source: string; readonly file: JsonObject }

const KEYS: Readonly<Record<string, string>> = {
  source: 'source',
  src: 'source',
  target: 'target',
  uid: 'uid',
  gid: 'gid',
  mode: 'mode',
}

/**
 * Parses the value of `--secret` or `--config`. If a key is invalid, throws a usage error that
 * names it.
 */
export function parseFileFlag(text: string, flag: string): FileFlag {
  const values = readValues(text, flag)
  const source = values.get('source') ?? ''
  if (source === '') throw usageError(`source is required in "--${flag} ${text}"`)
  const mode = values.get('mode')
  if (mode !== undefined && !/^[0-7]{1,5}$/.test(mode))
    throw usageError(`invalid mode "${mode}" in "--${flag} ${text}": use an octal mode like 0444`)
  const file = {
    Name: values.get('target') || source,
    UID: values.get('uid') ?? '0',
    GID: values.get('gid') ?? '0',
    Mode: mode === undefined ? DEFAULT_FILE_MODE : Number.parseInt(mode, 8),
  }
  return { source, file }
}

function readValues(text: string, flag: string): ReadonlyMap<string, string> {
  const fields = parseFields(text, flag)
  const [first] = fields
  // A flag value without `=` is just the name of a secret or config. Take the name from the raw
  // flag value, because `parseFields` treats the name as a key and converts it to lower case.
  if (fields.length === 1 && first?.[1] === undefined) return new Map([['source', text.trim()]])
  const values = new Map<string, string>()
  for (const [name, value] of fields) {
    const key = Object.hasOwn(KEYS, name) ? KEYS[name] : undefined
    if (key === undefined) throw usageError(`unexpected key '${name}' in "--${flag} ${text}"`)
    if (value === undefined)
      throw usageError(`invalid field '${name}' must be a key=value pair in "--${flag} ${text}"`)
    values.set(key, value)
  }
  return values
}

/**
 * Returns the spec with secrets and configs added and removed according to the flags. An added
 * secret or config replaces an existing one that has the same target path in the container.
 */
export async function applyReferences(
  client: Client,
  spec: Json,
  flags: Flags,
  how: 'create' | 'update',
): Promise<Json> {
  let applied = spec
  for (const kind of ['Secret', 'Config'] as const) {
    const flag = kind.toLowerCase()
    const add = how === 'create' ? flag : `${flag}-add`
    const added = flags.list(add).map((text) => parseFileFlag(text, add))
    const removed = how === 'create' ? [] : flags.list(`${flag}-rm`)
    if (added.length === 0 && removed.length === 0) continue
    const path = ['TaskTemplate', 'ContainerSpec', `${kind}s`]
    const targets = new Set(added.map(({ file }) => file['Name']))
    const kept = listAt(applied, ...path).filter(
      (item) =>
        !removed.includes(textAt(item, `${kind}Name`)) &&
        !targets.has(textAt(item, 'File', 'Name')),
    )
    applied = setAt(applied, path, [...kept, ...(await findReferences(client, kind, added))])
  }
  return applied
}

async function findReferences(
  client: Client,
  kind: Kind,
  added: readonly FileFlag[],
): Promise<readonly Json[]> {
  if (added.length === 0) return []
  const name = added.map(({ source }) => source)
  const found = listAt(
    await client.get(`/${kind.toLowerCase()}s`, { filters: encodeFilters({ name }) }),
  )
  const ids = new Map(found.map((item) => [textAt(item, 'Spec', 'Name'), textAt(item, 'ID')]))
  return added.map(({ source, file }) => {
    const id = ids.get(source)
    if (id === undefined)
      throw new SwarmError('not-found', `${kind.toLowerCase()} not found: ${source}`)
    return { File: file, [`${kind}ID`]: id, [`${kind}Name`]: source }
  })
}
