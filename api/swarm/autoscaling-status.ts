/** Converts a service's autoscaling to JSON, for the API and the dashboard. */
import { describeDecision, describeHold } from '../../manager/model/autoscaling/status.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { AutoscalingJson } from '../../rules/api/overview.ts'
import { formatTargets } from '../../rules/autoscale.ts'

/** Returns undefined if the service is not autoscaled. */
export function autoscalingToJson(service: Service): AutoscalingJson | undefined {
  const { settings, decisions = [], trouble } = service.autoscaling ?? {}
  if (settings === undefined) return undefined
  return {
    Min: settings.min,
    Max: settings.max,
    Targets: formatTargets(settings),
    ShrinkAfter: settings.shrinkAfterMs * 1e6,
    Trouble: trouble?.kind,
    Message: describeHold(service),
    Decisions: decisions.map((decision) => ({
      At: new Date(decision.wallMs).toISOString(),
      From: decision.from,
      To: decision.to,
      Message: describeDecision(decision),
    })),
  }
}
