/** Finds the autoscaled services that cannot follow their load. The leader has stored the reason. */
import { TASKS_MAX } from '../../rules/autoscale.ts'
import type { Facts } from './facts.ts'
import { keyOfNode, type Problem, subjectOfService } from './problem.ts'

export function findAutoscalingProblems({ view }: Facts): readonly Problem[] {
  return [...view.services.by('autoscaled', 'autoscaled')].flatMap(
    (service): readonly Problem[] => {
      const { trouble, replicas = 0 } = service.autoscaling ?? {}
      if (trouble === undefined) return []
      const subject = subjectOfService(service)
      const { id, name } = subject
      const key = `autoscaling ${trouble.kind} ${id}`
      const common = { key, check: 'autoscaling', subject, cause: trouble.reason } as const
      if (trouble.kind === 'maximum')
        return [
          {
            ...common,
            severity: 'problem',
            title: `service ${name} needs more tasks than its maximum of ${replicas}`,
            fix: `if the load is wanted, raise the maximum: tsswarm service update --autoscale max=${Math.min(2 * replicas, TASKS_MAX)} ${name}`,
          },
        ]
      const away = [...view.nodes.list()].filter(({ status }) => status?.state !== 'ready')
      return [
        {
          ...common,
          severity: 'warning',
          follows: away.map((node) => keyOfNode(node.id)),
          title: `service ${name} cannot shrink, because figures are missing`,
          fix: 'repair the node, which needs the containerd runtime to report; if it stays down, drain or remove it',
        },
      ]
    },
  )
}
