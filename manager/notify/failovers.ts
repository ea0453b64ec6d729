/**
 * Reports each switch of a volume to its standby, with the bound of the loss. The message counts as
 * a problem, so that a pager gets it. No message about an end follows.
 */
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyReport, type ReportUpdate } from '../../proto/gen/notify.ts'
import type { SwarmVolume, VolumeOutcome } from '../../proto/gen/volumes.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import { formatFailoverLoss } from '../../rules/data/unsynced.ts'
import { nameOfNodeId } from '../model/volumes/homes.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import {
  type Findings,
  getStack,
  joinLines,
  listIds,
  type Message,
  newUpdate,
  type Survey,
  wants,
} from './survey.ts'

/** Older versions reported no switch, and an upgrade must not pass their history off as news. */
const NEWS_MS = 10 * MINUTE_MS

export function surveyFailovers(survey: Survey): Findings {
  const volumes = [...survey.view.volumes.list()].filter(({ outcomes }) => outcomes.some(isSwitch))
  return {
    updates: volumes.flatMap(
      (volume) => isolate('volumes', volume.name, () => findUpdate(survey, volume)) ?? [],
    ),
    neededIds: volumes.map(getReportId),
  }
}

function getReportId({ id }: SwarmVolume): string {
  return `failover/${id}`
}

function isSwitch({ kind, error }: VolumeOutcome): boolean {
  return kind === 'promote' && error === ''
}

function findUpdate(
  { view, now, destinations }: Survey,
  volume: SwarmVolume,
): ReportUpdate | undefined {
  const id = getReportId(volume)
  const switches = volume.outcomes.filter(isSwitch)
  const reported = switches.filter((each) => view.reports.get(id)?.runIds.includes(each.id))
  for (const outcome of switches.filter((each) => !reported.includes(each))) {
    if (!outcome.isBound && now - outcome.endedMs > NEWS_MS) continue
    const message = describe(view, volume, outcome)
    const recipients = destinations.filter(
      (each) => wants(each, message) && outcome.endedMs >= each.sinceMs,
    )
    if (recipients.length === 0) continue
    const runIds = [...reported, outcome].map((each) => each.id)
    return newUpdate(view, { ...emptyReport, id, runIds }, message, listIds(recipients))
  }
  return undefined
}

function describe(view: View, { name, labels }: SwarmVolume, outcome: VolumeOutcome): Message {
  const [from, to] = [outcome.fromNodeId, outcome.toNodeId].map((id) => nameOfNodeId(view, id))
  const isFailover = outcome.cause === 'lost-home'
  const lost = outcome.isBound
    ? `at most ${formatLoss(outcome.ageMs)} of writes`
    : 'its latest writes'
  const loss = outcome.usesMirror ? formatFailoverLoss(outcome.unsyncedMs) : lost
  const title = `volume ${name} ${isFailover ? 'failed over' : 'was switched'} to ${to}, and lost ${loss}`
  const text = joinLines([
    `Cause: ${isFailover ? `its home ${from} was lost` : 'its standby was promoted'}`,
    outcome.usesMirror
      ? `Loss: ${loss}. Its mirror was complete, so it lost no synced write.`
      : `Loss: ${loss}. They may still be on the disk of ${from}.`,
    `Details: tsswarm volume status ${name}`,
  ])
  return { kind: 'problem', status: 'failed', stack: getStack(labels), title, text }
}
