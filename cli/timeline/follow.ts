/** Polls a timeline while the managers make a checkpoint or go back, and shows their progress. */
import { isCode } from '../../lib/errors.ts'
import type { TimelineJson } from '../../rules/api/timeline.ts'
import type { Invocation } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { newDisplay, UNAVAILABLE_MAX_MS } from '../service/wait.ts'
import { canRedraw } from '../text/colour.ts'

export type SubjectKind = 'stack' | 'volume'

const POLL_MS = 200

/** Returns the first timeline that `isOver` accepts, or undefined if the user has stopped waiting. */
export async function followTimeline(
  { flags, world, client }: Invocation,
  { kind, name }: { readonly kind: SubjectKind; readonly name: string },
  isOver: (timeline: TimelineJson) => boolean,
): Promise<TimelineJson | undefined> {
  const show = flags.has('json') || flags.has('quiet') ? () => undefined : newDisplay(world)
  // Without a terminal, each report of the bytes would take a line of its own.
  const shorten = (text: string): string =>
    canRedraw(world) ? text : text.replace(/: [^(]* of [^( ]*/, '')
  let last: TimelineJson | undefined
  await untilInterrupted(world, async (signal) => {
    for (
      let seenMs = world.nowMs();
      last === undefined && !signal.aborted;
      await world.sleep(last ? 0 : POLL_MS, signal)
    ) {
      const timeline = await client
        .ask(`GET /${kind}s/:name/timeline`, { name })
        .catch((error: unknown) => {
          if (!isCode(error, 'unavailable') || world.nowMs() - seenMs > UNAVAILABLE_MAX_MS)
            throw error
          return undefined
        })
      if (timeline === undefined) continue
      seenMs = world.nowMs()
      if (isOver(timeline)) last = timeline
      const busy = last ? [] : timeline.Volumes
      show(
        new Map(
          busy.flatMap(({ Name, Progress }) =>
            Progress ? [[Name, `${Name}: ${shorten(Progress)}`]] : [],
          ),
        ),
      )
    }
  })
  return last
}
