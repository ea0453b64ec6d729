/**
 * Applies `--security-opt` in the syntax of `docker run`: `seccomp=FILE`, which sends the file's
 * content as the profile, `seccomp=unconfined`, `apparmor=unconfined` and `no-new-privileges`.
 * `seccomp=default`, `apparmor=default` and `no-new-privileges=false` restore the defaults.
 */

import { PRIVILEGES } from '../../lib/docker/spec-paths.ts'
import { type Json, setAt } from '../../lib/json/json.ts'
import type { Flags } from '../command.ts'
import { readJsonText } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'

export function applySecurityOptions(spec: Json, flags: Flags): Json {
  let changed = spec
  for (const text of flags.list('security-opt')) {
    const [, name = '', value = ''] = /^([^=:]*)[=:]?(.*)$/s.exec(text) ?? []
    const [member, setting] = parseOption(text, name, value)
    changed = setAt(changed, [...PRIVILEGES, member], setting)
  }
  return changed
}

function parseOption(text: string, name: string, value: string): readonly [string, Json] {
  if (name === 'no-new-privileges' && ['', 'true', 'false'].includes(value))
    return ['NoNewPrivileges', value !== 'false' || undefined]
  if (name === 'apparmor' && value === 'unconfined') return ['AppArmor', { Mode: 'disabled' }]
  if (name === 'apparmor' && value === 'default') return ['AppArmor', undefined]
  if (name === 'seccomp' && value === 'unconfined') return ['Seccomp', { Mode: 'unconfined' }]
  if (name === 'seccomp' && value === 'default') return ['Seccomp', undefined]
  if (name === 'seccomp' && value !== '')
    return ['Seccomp', { Mode: 'custom', Profile: readBase64(value) }]
  throw usageError(
    `invalid --security-opt "${text}": use seccomp=FILE|unconfined|default, apparmor=unconfined|default ` +
      'or no-new-privileges[=false]',
  )
}

/**
 * Reads a seccomp profile and returns it in base64. The client validates the JSON, so that an error
 * can name the file and line.
 */
function readBase64(path: string): string {
  return Buffer.from(readJsonText(path, `seccomp profile ${path}`)).toString('base64')
}
