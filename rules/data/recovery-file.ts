/**
 * Writes and reads the recovery file (docs/recovery.md), which holds all that a restore of the swarm
 * needs. An error never quotes the file, because any line could be a key.
 */
import { refusal } from '../../lib/errors.ts'
import { parseJson } from '../../lib/json/json.ts'
import { findHiddenCharacter } from '../../lib/text-file.ts'
import { findRepositoryKind } from '../volume-settings.ts'

export type Recovery = {
  readonly swarmId: string
  /** The name of the user's context. It may be empty. */
  readonly context: string
  readonly repository: string
  readonly password: string
  /** The keys for S3 or SFTP. A folder has none. */
  readonly credentials: string
}

const FORMAT = '1'
const FIRST_NAME = 'tsswarm-recovery-file'
const LAST_LINE = 'end'
const LINE = /^(tsswarm-recovery-file|swarm|context|repository|password|keys):(.*)$/
const INTRODUCTION = `# This file brings a tsswarm swarm back after all its hosts are lost:
#   tsswarm machine restore FILE HOST...
# Keep a copy away from the swarm, such as in a password manager.
# Whoever has this file can read all data and every key of the swarm.`

export function formatRecoveryFile(recovery: Recovery): string {
  const { swarmId, context, repository, password, credentials } = recovery
  const keys = credentials.split('\n').flatMap((line) => line.trim() || [])
  const lines = [
    INTRODUCTION,
    formatLine(FIRST_NAME, FORMAT),
    formatLine('swarm', swarmId),
    ...(context === '' ? [] : [formatLine('context', context)]),
    formatLine('repository', repository),
    formatLine('password', password),
    ...keys.map((line) => formatLine('keys', line)),
    LAST_LINE,
  ]
  return `${lines.join('\n')}\n`
}

/** A value that an editor could change becomes a string of JSON. */
function formatLine(name: string, value: string): string {
  if (/^[ -~]+$/.test(value) && value === value.trim() && !value.startsWith('"'))
    return `${name}: ${value}`
  const toEscape = (each: string): string =>
    `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`
  return `${name}: ${JSON.stringify(value).replace(/[^ -~]/g, toEscape)}`
}

/** tsswarm writes only ASCII, so a curly quote is the work of an editor. */
function withStraightQuotes(text: string): string {
  return text.replace(/[\u201C-\u201F\u00AB\u00BB]/g, '"').replace(/[\u2018-\u201B]/g, "'")
}

/** `text` has been decoded by `decodeText`. `path` names the file in errors. */
export function parseRecoveryFile(text: string, path: string): Recovery {
  const lines = text
    .split('\n')
    .map((line, at) => ({ text: withStraightQuotes(line.trim()), number: at + 1 }))
    .filter((line) => line.text !== '' && !line.text.startsWith('#'))
  const [, first, format = ''] = LINE.exec(lines[0]?.text ?? '') ?? []
  if (first !== FIRST_NAME)
    throw refusal(`${path} is not a recovery file, which begins with the line "${FIRST_NAME}: 1"`)
  if (format.trim() !== FORMAT)
    throw refusal(`${path} has a format that this tsswarm does not know: use a newer version`)
  const damaged = (cause: string): Error =>
    refusal(`${path} is damaged, because ${cause}: correct it, or use another copy`)
  if (lines.at(-1)?.text !== LAST_LINE) throw damaged(`its last line is not "${LAST_LINE}"`)
  const entries = lines.slice(1, -1).map((line) => {
    const hidden = findHiddenCharacter(line.text)
    if (hidden !== undefined) throw damaged(`line ${line.number} has ${hidden}`)
    if (/[\u2010-\u2015\u2026]/.test(line.text))
      throw damaged(`line ${line.number} has a dash or an ellipsis in place of hyphens or dots`)
    const [, name, rest = ''] = LINE.exec(line.text) ?? []
    const value = rest.trim().startsWith('"') ? parseJson(rest) : rest.trim()
    if (name === undefined || typeof value !== 'string')
      throw damaged(`line ${line.number} is not of the form "name: value" with a known name`)
    return { name, value }
  })
  const list = (name: string): readonly string[] =>
    entries.filter((entry) => entry.name === name).map(({ value }) => value)
  const get = (name: string): string => {
    const [value = '', other] = list(name)
    if (other !== undefined) throw damaged(`it has two lines "${name}"`)
    if (value === '' && name !== 'context') throw damaged(`it lacks the line "${name}"`)
    return value
  }
  const repository = get('repository')
  const kind = findRepositoryKind(repository)
  if (kind === undefined) throw damaged('its repository is not /PATH, sftp:… or s3:…')
  if (kind !== 'folder' && list('keys').length === 0) throw damaged('it lacks the lines "keys"')
  return {
    swarmId: get('swarm'),
    context: get('context'),
    repository,
    password: get('password'),
    credentials: list('keys')
      .map((line) => `${line}\n`)
      .join(''),
  }
}
