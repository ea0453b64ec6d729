/** Passes the archive of an import on to the node that unpacks it. `volume-changes.ts` begins it. */
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { checkVolumeRequest } from '../../../manager/requests/restricted-volumes.ts'
import { emptyVolumeImport } from '../../../proto/gen/volumes.ts'
import { isBytes } from '../../body.ts'
import { sendArchive } from '../../containers/container-messages.ts'
import type { Route } from '../../route.ts'
import { serve } from '../../serve.ts'

export const volumeUploadRoutes: readonly Route[] = [
  serve('POST /volumes/:name/upload', async (api, ask, { name, operation: id }) => {
    const view = await api.backend.read('linearizable')
    // Another caller may have begun the import, so the files need the same rights as its request.
    const action = { kind: 'fill', fill: emptyVolumeImport } as const
    checkVolumeRequest(view, ask.caller, { name, action, version: undefined })
    const { id: volumeId = '', operation } = findVolume(view, name) ?? {}
    if (operation?.id !== id || operation.files?.folder !== '')
      throw new SwarmError('not-found', `no import of volume ${name} waits for this upload`)
    if (!isBytes(ask.body)) throw refusal('the body must be a tar archive')
    const stream = await api.backend.openContainer(operation.nodeId)
    try {
      const uploadToVolume = { volumeId, epoch: operation.epoch }
      await stream.send({ body: { kind: 'uploadToVolume', uploadToVolume } })
      await sendArchive(stream, ask.body)
      return {}
    } finally {
      stream.close()
    }
  }),
]
