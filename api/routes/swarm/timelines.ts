/** Shows the points to go back to, makes one, and goes back. Stacks and volumes have the same routes. */
import { refusal } from '../../../lib/errors.ts'
import type { CheckpointChange } from '../../../proto/gen/checkpoints.ts'
import type { Input } from '../../../rules/api/operations.ts'
import { listAcceptedLosses } from '../../access/accepted-losses.ts'
import type { Route } from '../../route.ts'
import { serve } from '../../serve.ts'
import { planRewind } from '../../timeline/rewind-plan.ts'
import { getSubject, listBackups, type Subject } from '../../timeline/subject.ts'
import { describeTimeline } from '../../timeline/timeline.ts'
import { readWithNodes } from './volume-status.ts'

export const timelineRoutes: readonly Route[] = [...newRoutes('stack'), ...newRoutes('volume')]

function newRoutes(kind: Subject['kind']): readonly Route[] {
  const toWrite = (name: string, action: CheckpointChange['action']) =>
    ({
      kind: 'checkpointChange',
      checkpointChange: { stack: '', volume: '', [kind]: name, action },
    }) as const
  return [
    serve(`GET /${kind}s/:name/timeline`, async (api, ask, { name, backups }) => {
      const view = await readWithNodes(api, ask)
      const subject = getSubject(view, kind, name)
      const listings = await listBackups(api.backend, backups ? subject.volumes : [])
      return describeTimeline(view, subject, listings, api.wallMs())
    }),
    serve(`POST /${kind}s/:name/checkpoint`, async (api, ask, { name }) => {
      getSubject(await readWithNodes(api, ask), kind, name)
      await api.backend.write(toWrite(name, { kind: 'take', take: {} }))
      return {}
    }),
    serve(`POST /${kind}s/:name/rewind/plan`, async (api, ask, { name, body }) => {
      const view = await readWithNodes(api, ask)
      return planRewind(
        api.backend,
        { view, wallMs: api.wallMs() },
        getSubject(view, kind, name),
        body,
        listAcceptedLosses(ask),
      )
    }),
    serve(`POST /${kind}s/:name/rewind`, async (api, _ask, { name, body }) => {
      const { id } = await api.backend.write(toWrite(name, toRewind(body)))
      return { ID: id }
    }),
  ]
}

/** Returns the request to the managers that carries out a plan. */
export function toRewind(
  body: Input<'POST /stacks/:name/rewind'>['body'],
): CheckpointChange['action'] {
  const sources = body.Sources.map(({ Volume, At, Checkpoint = '', Backup = '' }) => {
    if ((Checkpoint === '') === (Backup === ''))
      throw refusal(`volume ${Volume} needs either a Checkpoint or a Backup`)
    return { volume: Volume, checkpointId: Checkpoint, backupId: Backup, wallMs: parseTime(At) }
  })
  const rewind = {
    sources,
    asOfWallMs: parseTime(body.AsOf),
    expectedRevision: body.ExpectedRevision,
    revision: body.Revision ?? 0,
  }
  return { kind: 'rewind', rewind }
}

function parseTime(text: string): number {
  const wallMs = Date.parse(text)
  if (wallMs > 0) return wallMs
  throw refusal(`"${text.slice(0, 80)}" is no time in the format of RFC 3339`)
}
