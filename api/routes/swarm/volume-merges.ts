/** Passes the changed files of a project's folder on to the home of its volume, which merges them. */

import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { parseJsonObject } from '../../../lib/json/json.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { checkVolumeRequest } from '../../../manager/requests/restricted-volumes.ts'
import { emptyVolumeImport, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { parse } from '../../../rules/api/schema.ts'
import { MergeReply } from '../../../rules/api/volume-merges.ts'
import { isBytes } from '../../body.ts'
import { sendArchive } from '../../containers/container-messages.ts'
import type { Route } from '../../route.ts'
import { serve } from '../../serve.ts'

/** The list of a merge takes much of the node's memory, so the merges of one token take turns. */
const turns = new KeyedLock()

export const volumeMergeRoutes: readonly Route[] = [
  serve('POST /volumes/:name/merge', async (api, ask, { name, step, id }) =>
    turns.run(ask.caller.isAdmin ? `/${name}` : ask.caller.name, async () => {
      const view = await api.backend.read('linearizable')
      const action = { kind: 'fill', fill: emptyVolumeImport } as const
      checkVolumeRequest(view, ask.caller, { name, action, version: undefined })
      const volume = findVolume(view, name)
      if (!volume?.nodeId) throw refusal(`volume ${name} has no home`, 'not-found')
      if (!isBytes(ask.body)) throw refusal('the body must be a tar archive')
      const { id: volumeId, epoch, nodeId } = volume
      // A move or a restore that overlaps with the merge could leave the files behind.
      const requireAtRest = (now: SwarmVolume | undefined): void => {
        if (now?.id === volumeId && now.epoch === epoch && !isReplacing(now)) return
        throw refusal(`volume ${name} is being moved or replaced: try again later`, 'unavailable')
      }
      requireAtRest(volume)
      const stream = await api.backend.openContainer(nodeId)
      try {
        const mergeIntoVolume = { name, volumeId, epoch, step, id }
        await stream.send({ body: { kind: 'mergeIntoVolume', mergeIntoVolume } })
        const output = await sendArchive(stream, ask.body)
        if (step !== 'compare')
          requireAtRest(findVolume(await api.backend.read('linearizable'), name))
        return parse(MergeReply, parseJsonObject(output, "the node's reply"))
      } finally {
        stream.close()
      }
    }),
  ),
]

function isReplacing({ operation }: SwarmVolume): boolean {
  return operation !== undefined && operation.kind !== 'backup'
}
