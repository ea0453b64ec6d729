/** Converts a Compose service's `security_opt`, which takes the same options as `docker run`. */
import { isAbsolute, joinPath } from '../../lib/compose/host-path.ts'
import { PRIVILEGES } from '../../lib/docker/spec-paths.ts'
import { type Json, textsAt } from '../../lib/json/json.ts'
import { parseJsonText } from '../../lib/json/json-text.ts'
import { decodeText } from '../../lib/text-file.ts'
import { note, type Rule, refuse, type ServiceContext, type Setting } from './mapping.ts'

const LABELS: Readonly<Record<string, string>> = {
  user: 'User',
  role: 'Role',
  type: 'Type',
  level: 'Level',
}

export const mapSecurityOptions: Rule = (value, context) =>
  textsAt(value).map((text, index) => mapOption(text, ['security_opt', String(index)], context))

function mapOption(text: string, path: readonly string[], context: ServiceContext): Setting {
  const [, name = '', value = ''] = /^([^=:]*)(?:[=:]|$)(.*)$/s.exec(text) ?? []
  const setting = (member: string, json: Json): Setting => [[...PRIVILEGES, member], json]
  if (name === 'no-new-privileges' && ['', 'true', 'false'].includes(value))
    return setting('NoNewPrivileges', value === 'false' ? undefined : true)
  if (name === 'apparmor' && value === 'unconfined')
    return setting('AppArmor', { Mode: 'disabled' })
  if (name === 'seccomp' && value === 'unconfined')
    return setting('Seccomp', { Mode: 'unconfined' })
  if (name === 'seccomp' && value !== '')
    return setting('Seccomp', { Mode: 'custom', Profile: readProfile(value, path, context) })
  if (name === 'label' && value === 'disable')
    return [[...PRIVILEGES, 'SELinuxContext', 'Disable'], true]
  const [, part = '', label = ''] = /^(user|role|type|level):(.+)$/.exec(value) ?? []
  const member = name === 'label' ? LABELS[part] : undefined
  if (member !== undefined) {
    note(context, 'security_opt.label', 'has no effect: containers run without SELinux labels')
    return [[...PRIVILEGES, 'SELinuxContext', member], label]
  }
  throw refuse(
    context,
    path,
    `"${text}" is not supported: use no-new-privileges, seccomp=FILE, seccomp=unconfined, apparmor=unconfined or label=…`,
  )
}

/** Returns the seccomp profile in base64. The file's path is relative to the project's folder. */
function readProfile(file: string, path: readonly string[], context: ServiceContext): string {
  const { project, read } = context
  const bytes = read(isAbsolute(file) ? file : joinPath(project.folder, file))
  if (bytes === undefined) throw refuse(context, path, `there is no file ${file}`)
  const text = decodeText(bytes, file)
  parseJsonText(text, `seccomp profile ${file}`)
  return Buffer.from(text).toString('base64')
}
