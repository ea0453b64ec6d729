/** Reads the secrets that the `--secret` flags of `tsswarm build` name, with the rules of buildx. */
import type { World } from '../command.ts'
import { parseFields } from '../service/csv.ts'
import { readBytes } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

const KEYS = ['id', 'type', 'src', 'source', 'env']

/** Returns the ID and the data of a secret such as `id=npm,src=.npmrc` or `id=token,env=TOKEN`. */
export function readSecretFlag(text: string, env: World['env']): readonly [string, Uint8Array] {
  const fields = new Map(parseFields(text, 'secret'))
  const id = fields.get('id') ?? ''
  const type = fields.get('type')
  const refuse = (reason: string): never => {
    throw usageError(`--secret: ${reason}: write id=NAME,src=FILE or id=NAME,env=VARIABLE`)
  }
  for (const [key, value] of fields)
    if (!KEYS.includes(key) || !value) refuse(`invalid field "${key}"`)
  if (id === '') refuse('the id is missing')
  if (type !== undefined && type !== 'file' && type !== 'env') refuse(`invalid type "${type}"`)
  const source = fields.get('src') ?? fields.get('source')
  // With only an ID, a variable of that name takes precedence over a file.
  const isVariable =
    type === undefined ? source === undefined && env[id] !== undefined : type === 'env'
  const name = fields.get('env') ?? source ?? id
  if (!isVariable && !fields.has('env')) return [id, readBytes(name, `--secret ${id}: ${name}`)]
  const value = env[name]
  if (value === undefined) throw usageError(`--secret ${id}: the variable ${name} is not set`)
  return [id, Buffer.from(value)]
}
