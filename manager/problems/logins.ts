/** Finds the logins whose credential helper fails, and explains the pulls that a registry refuses. */
import { toServerName } from '../../lib/docker/credential-helper.ts'
import { quote } from '../../lib/shell/quote.ts'
import { emptyLoginSpec } from '../../proto/gen/logins.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { describeLogin, findRegistry, findServiceLogin } from '../model/logins/logins.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import { type Problem, SWARM, subjectOfStack } from './problem.ts'

export function findLoginProblems({ view }: Pick<Facts, 'view'>): readonly Problem[] {
  return [...view.logins.by('renewed', 'renewed')]
    .filter(({ error }) => error !== '')
    .map(({ id, spec = emptyLoginSpec, error }): Problem => {
      const { registry, stack, helper } = spec
      return {
        key: keyOfLogin(id),
        check: 'registries',
        severity: 'problem',
        subject: stack === '' ? SWARM : subjectOfStack(stack),
        title: `the login to ${describeLogin(spec)} cannot be renewed`,
        cause: error,
        fix: `repair the helper on the leader, which keeps trying it. To test it, run as root: echo ${toServerName(registry)} | docker-credential-${helper} get`,
      }
    })
}

export function keyOfLogin(id: string): string {
  return `login ${id}`
}

/** Returns the command that replaces the login which the service uses, or gives it one. */
export function formatLoginCommand(view: View, service: Service): string {
  const registry = findRegistry(service.spec?.task?.container?.image ?? '') ?? ''
  const { stack = '', helper = '' } = findServiceLogin(view, service)?.spec ?? {}
  const flags = [stack && `--stack ${stack}`, helper && `--helper ${helper}`]
  const server = registry.startsWith('[') ? quote(registry) : registry
  return ['tsswarm registry login', ...flags, server].filter(Boolean).join(' ')
}
