/**
 * Applies Dockerfile instructions to an image's config, for `docker import --change` and `docker
 * commit --change`. As in Docker, only instructions that change the config are allowed. Only the
 * `config` field of the image's JSON document is modified.
 */

import { type Instruction, parseDockerfile } from '../../../lib/dockerfile/parse.ts'
import { applySetting, isSetting } from '../../../lib/dockerfile/settings.ts'
import { newExpansion } from '../../../lib/dockerfile/words.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { type JsonObject, objectAt, textAt, textsAt } from '../../../lib/json/json.ts'
import { splitVariable } from '../../../lib/variable.ts'
import { parseSignal } from '../../../rules/signal.ts'

/**
 * Returns the image config with the Dockerfile instructions applied. If an instruction is invalid,
 * throws a SwarmError `invalid-argument` that names it.
 */
export function applyChanges(config: JsonObject, changes: readonly string[]): JsonObject {
  let changed = config
  let hasCommand = false
  const readEnv = () => new Map(textsAt(changed, 'Env').map(splitVariable))
  let env = readEnv()
  const expansion = newExpansion((variable) => env.get(variable), '\\')
  for (const instruction of changes.flatMap(parseChange)) {
    const { name } = instruction
    changed = applySetting(changed, instruction, expansion).config
    if (name === 'ENV') env = readEnv()
    if (name === 'STOPSIGNAL') parseSignal(textAt(changed, 'StopSignal'))
    // A new ENTRYPOINT removes the image's CMD, because that CMD was written for the old
    // ENTRYPOINT.
    if (name === 'ENTRYPOINT' && !hasCommand) changed = { ...changed, Cmd: null }
    hasCommand ||= name === 'CMD'
  }
  // With `--change`, a new HEALTHCHECK keeps the old check's timing options unless it overrides
  // them. In a Dockerfile, it would keep none of them.
  const check = objectAt(changed, 'Healthcheck')
  if (textsAt(check, 'Test')[0]?.startsWith('CMD') === true)
    return { ...changed, Healthcheck: { ...objectAt(config, 'Healthcheck'), ...check } }
  return changed
}

function parseChange(change: string): readonly Instruction[] {
  const [word = ''] = change.trim().split(/\s/, 1)
  if (word === '') return []
  const refuse = (reason: string): never => {
    throw new SwarmError('invalid-argument', reason)
  }
  const name = word.toUpperCase()
  if (!word.startsWith('#') && !isSetting(name)) refuse(`${word} is not a valid change command`)
  if (name === change.trim().toUpperCase()) refuse(`${name} requires at least one argument`)
  const { instructions } = parseDockerfile(change)
  const other = instructions.find((each) => !isSetting(each.name))
  if (other !== undefined) refuse(`${other.name} is not a valid change command`)
  return instructions
}
