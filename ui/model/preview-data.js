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
  const progress = {
    copying: `It is being copied (${copied} of ${total}).`,
    cleaning: `${Job} is cleaning it, and nothing else can read it yet.`,
    ready: Job ? `${Job} has cleaned it.` : 'No job has cleaned it.',
  }
  return `${origin} ${progress[State]} The preview ${AllowsOutbound ? 'can' : 'cannot'} reach the outside.`
}
