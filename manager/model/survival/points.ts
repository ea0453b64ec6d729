/** Says in the table of protection how far back the checkpoints reach, or why a volume has none. */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getSetKey } from '../../../rules/data/checkpoints.ts'
import { describePoints, findReachMs } from '../checkpoints/reach.ts'
import { getMethod, listSet } from '../checkpoints/sets.ts'
import { isProduction } from '../production.ts'
import { formatReach } from '../volumes/outlook.ts'
import { isStated, isWithheld } from '../volumes/stated-settings.ts'
import type { Finding } from './finding.ts'
import type { Survey } from './survey.ts'

/** Returns whether the volume has no checkpoints only because it had none before an upgrade. */
export function lacksFormerPoints(volume: SwarmVolume): boolean {
  return isWithheld(volume, 'checkpoints') && !isStated(volume, 'checkpoints')
}

/** The volumes of a stack give the same note, which the table shows once. */
export function judgePoints(survey: Survey, volume: SwarmVolume): Finding {
  const { view, sight } = survey
  if (volume.nodeId === '') return {}
  if (isProduction(view) && volume.hasBlockFile && lacksFormerPoints(volume)) {
    const Message = `volume ${volume.name} has no checkpoints, as before the upgrade: they take as much room again as its data`
    const Command = `tsswarm volume update ${volume.name} --checkpoints`
    return { weakness: { Kind: 'checkpoints', Message, Command } }
  }
  const key = getSetKey(volume)
  const set = listSet(view, key)
  survey.spend(set.length)
  const isCovered = (each: SwarmVolume): boolean => getMethod(view, each) === 'checkpoint'
  if (!isCovered(volume) || key.startsWith('/'))
    return { note: `Volume ${volume.name} ${describePoints(view, volume, sight.wallMs)}.` }
  const covered = set.filter(isCovered)
  const reachMs = Math.min(...covered.map((each) => findReachMs(view, each, sight.wallMs) ?? -1))
  const reach =
    reachMs < 0 ? 'The first is being made' : `The oldest is from ${formatReach(reachMs)} ago`
  return {
    note: `Stack ${key} gets a point to go back to every 5 minutes. ${reach}: see 'tsswarm stack timeline ${key}'.`,
  }
}
