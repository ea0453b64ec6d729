/** Says in the table of protection how far back the checkpoints reach, or why a volume has none. */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getSetKey } from '../../../rules/data/checkpoints.ts'
import { describePoints, findReachMs } from '../checkpoints/reach.ts'
import { getMethod, listSet } from '../checkpoints/sets.ts'
import { hasSafeguards } from '../production.ts'
import { formatReach } from '../volumes/outlook.ts'
import type { Finding } from './finding.ts'
import type { Survey } from './survey.ts'

/** The volumes of a stack give the same note, which the table shows once. */
export function judgePoints(survey: Survey, volume: SwarmVolume): Finding {
  const { view, sight } = survey
  if (!hasSafeguards(view) || volume.nodeId === '') return {}
  const key = getSetKey(volume)
  const isCovered = (each: SwarmVolume): boolean => getMethod(view, each) === 'checkpoint'
  if (!isCovered(volume) || key.startsWith('/'))
    return { note: `Volume ${volume.name} ${describePoints(view, volume, sight.wallMs)}.` }
  const covered = listSet(view, key).filter(isCovered)
  survey.spend(covered.length)
  const reachMs = Math.min(...covered.map((each) => findReachMs(view, each, sight.wallMs) ?? -1))
  const reach =
    reachMs < 0 ? 'The first is being made' : `The oldest is from ${formatReach(reachMs)} ago`
  return {
    note: `Stack ${key} gets a point to go back to every 5 minutes. ${reach}: see 'tsswarm stack timeline ${key}'.`,
  }
}
