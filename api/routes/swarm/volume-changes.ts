/**
 * Changes a volume's settings, home or copies (`/tsswarm/v1/volumes/NAME/ACTION`). A route answers
 * when its operation is stored. The client follows the operation with `volume-status.ts`.
 */

import type { VolumeSettings } from '../../../proto/gen/specs.ts'
import type { VolumeChange } from '../../../proto/gen/volumes.ts'
import type { Input, Reply } from '../../../rules/api/operations.ts'
import type { RequestedSettingsJson } from '../../../rules/api/volume-settings.ts'
import type { VolumeChangeKey } from '../../../rules/api/volumes.ts'
import { json, type Route } from '../../route.ts'
import { serveRaw } from '../../serve.ts'
import {
  backupDestination,
  backupSettings,
  volumeSettings,
} from '../../shape/volumes/volume-settings.ts'
import { findNode } from './nodes.ts'
import { readWithNodes } from './volume-status.ts'

type Action = NonNullable<VolumeChange['action']>

export const volumeChangeRoutes: readonly Route[] = [
  newRoute('POST /volumes/:name/set', async ({ body }) => ({
    kind: 'set',
    set: readSettings(body),
  })),
  newRoute('POST /volumes/:name/move', async ({ body }, findId) => ({
    kind: 'move',
    move: { nodeId: await findId(body.Node) },
  })),
  newRoute('POST /volumes/:name/promote', async ({ body: { Node, Force = false } }, findId) => ({
    kind: 'promote',
    promote: { nodeId: await findId(Node), force: Force },
  })),
  newRoute('POST /volumes/:name/adopt', async ({ body }, findId) => ({
    kind: 'adopt',
    adopt: { nodeId: await findId(body.Node), empty: body.Empty ?? false, epoch: body.Epoch ?? 0 },
  })),
  newRoute('POST /volumes/:name/backup', async ({ body: { Settings, StartAgain = false } }) => ({
    kind: 'backup',
    backup: {
      settings: Settings && backupSettings.read(Settings, 'Settings'),
      startAgain: StartAgain,
    },
  })),
  newRoute('POST /volumes/:name/restore', async ({ name, body }, findId) => ({
    kind: 'restore',
    restore: {
      sourceName: body.Source || name,
      destination: body.Destination && backupDestination.read(body.Destination, 'Destination'),
      snapshot: body.Backup ?? '',
      nodeId: await findId(body.Node),
      replace: body.Replace ?? false,
      allowInconsistent: body.AllowInconsistent ?? false,
      untilWallMs: 0,
      dataFrom: body.DataFrom ?? [],
      checkpointId: body.Checkpoint ?? '',
    },
  })),
  newRoute('POST /volumes/:name/import', async ({ body }, findId) => ({
    kind: 'fill',
    fill: {
      files: {
        folder: body.Folder ?? '',
        bytes: body.Bytes ?? 0,
        fingerprint: body.Fingerprint ?? '',
        allowInconsistent: body.AllowInconsistent ?? false,
        replacesFolder: body.ReplacesFolder ?? false,
        otherServices: [],
        taskId: '',
      },
      nodeId: await findId(body.Node),
      replace: body.Replace ?? false,
      besideNames: body.Beside ?? [],
      constraints: body.Constraints ?? [],
    },
  })),
  newRoute('POST /volumes/:name/cancel', async () => ({ kind: 'cancel', cancel: {} })),
  newRoute('POST /volumes/:name/discard', async ({ body: { Node, Epoch = 0 } }, findId) => ({
    kind: 'discard',
    discard: { nodeId: await findId(Node), epoch: Epoch },
  })),
  newRoute('POST /volumes/:name/forget', async ({ body: { Force = false } }) => ({
    kind: 'forget',
    forget: { force: Force },
  })),
]

function readSettings({ NoBackup, ...body }: RequestedSettingsJson): VolumeSettings {
  const off = [...(body.Mirrors === 0 ? ['mirrors'] : []), ...(NoBackup ? ['backup'] : [])]
  return { ...volumeSettings.read(body, ''), off }
}

/** `findId` returns the id of the node that the client has named, or an empty one. */
function newRoute<K extends VolumeChangeKey>(
  key: K,
  toAction: (input: Input<K>, findId: (node?: string) => Promise<string>) => Promise<Action>,
): Route {
  return serveRaw(key, async (api, ask, input) => {
    const { name, version }: Input<VolumeChangeKey> = input
    const action = await toAction(input, async (node) =>
      node ? findNode(await readWithNodes(api, ask), node).id : '',
    )
    const volumeChange = { name, action, version }
    const { id, warnings } = await api.backend.write({ kind: 'volumeChange', volumeChange })
    return json({ ID: id || undefined, Warnings: warnings } satisfies Reply<VolumeChangeKey>)
  })
}
