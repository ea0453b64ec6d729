/** Says where the data of a preview is from, and how far its cleaning is (docs/rehearse.md). */
import { formatBytes } from './format.js'

/** @import { PreviewDataJson } from '../../rules/api/stacks.ts' */

/** @param {PreviewDataJson} data */
export function describeData({ Source, State, Copies, Job, Error: error, AllowsOutbound }) {
  if (State === 'failed') return `It has got no data from ${Source}, because ${error}.`
  const [oldest] = Copies.flatMap(({ Time }) => Time ?? []).sort()
  const origin = `Its data is from ${Source}${oldest ? `, as of ${new Date(oldest).toLocaleString()}` : ''}.`
  const [copied, total] = /** @type {const} */ (['CopiedBytes', 'Bytes']).map((key) =>
    formatBytes(Copies.reduce((sum, copy) => sum + copy[key], 0)),
  )
  const [cleaned, uncleaned] = [true, false].map((value) =>
    Copies.filter(({ Cleaned }) => Cleaned === value)
      .map(({ Volume }) => Volume)
      .join(', '),
  )
  const rest = Job && uncleaned ? ` No job cleans ${uncleaned}.` : ''
  const progress = {
    copying: `It is being copied (${copied} of ${total}).`,
    cleaning: `${Job} is cleaning ${cleaned || 'the copies that it mounts'}, and nothing else can read it yet.`,
    ready: Job
      ? `${Job} has cleaned ${cleaned || 'the copies that it mounts'}.`
      : 'No job has cleaned it.',
  }
  return `${origin} ${progress[State]}${rest} The preview ${AllowsOutbound ? 'can' : 'cannot'} reach the outside.`
}
