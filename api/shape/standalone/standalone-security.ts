/**
 * Reads the security options of a standalone container (`docker run --security-opt`), in the
 * formats that Docker's client sends.
 */
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { type ContainerSpec, emptySelinuxContext } from '../../../proto/gen/specs.ts'

export function withSecurityOption(container: ContainerSpec, option: string): ContainerSpec {
  const [, name = '', value = ''] = /^([^=:]*)(?:[=:](.*))?$/s.exec(option) ?? []
  switch (name) {
    case 'no-new-privileges':
      return { ...container, noNewPrivileges: !['false', '0'].includes(value) }
    case 'seccomp':
      if (value === 'builtin') return container
      return value === 'unconfined'
        ? { ...container, seccompUnconfined: true }
        : { ...container, seccompProfile: value }
    case 'apparmor':
      if (value === 'docker-default') return container
      if (value === 'unconfined') return { ...container, apparmorDisabled: true }
      break
    case 'label':
      return withLabel(container, value)
    default:
  }
  throw new SwarmError(
    'unimplemented',
    `HostConfig.SecurityOpt: "${option.slice(0, 100)}" is not supported yet`,
  )
}

function withLabel(container: ContainerSpec, label: string): ContainerSpec {
  const before = container.selinux ?? emptySelinuxContext
  if (label === 'disable') return { ...container, selinux: { ...before, disable: true } }
  const [, key, value = ''] = /^(user|role|type|level):(.+)$/.exec(label) ?? []
  if (key === undefined) throw refusal(`HostConfig.SecurityOpt: "label=${label}" is not a label`)
  return { ...container, selinux: { ...before, [key]: value } }
}

/** Returns a warning if the container asks for an SELinux label, because nodes set no labels. */
export function listLabelWarnings(container: ContainerSpec | undefined): readonly string[] {
  const { disable, user, role, type, level } = container?.selinux ?? emptySelinuxContext
  if (disable || [user, role, type, level].every((part) => part === '')) return []
  return ['the SELinux label has no effect: containers run without SELinux labels']
}
