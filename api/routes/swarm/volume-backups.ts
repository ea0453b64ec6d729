/** Lists the backups of a volume. `../../swarm/stored-backups.ts` asks a node for them. */

import { getBackupOwner } from '../../../manager/model/volumes/backup-series.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { getOrigin } from '../../../rules/data/backup-choice.ts'
import type { Route } from '../../route.ts'
import { serve } from '../../serve.ts'
import { backupFactsToJson } from '../../shape/backup-facts.ts'
import { findNode } from './nodes.ts'
import { readWithNodes } from './volume-status.ts'

export const volumeBackupRoutes: readonly Route[] = [
  serve('GET /volumes/:name/backups', async (api, ask, { name, ...query }) => {
    const given = {
      repository: query.repository ?? '',
      passwordSecret: query.passwordSecret ?? '',
      credentialsSecret: query.credentialsSecret ?? '',
    }
    const view = await readWithNodes(api, ask)
    const { nodeId, repository, backups } = await api.backend.listBackups({
      name,
      destination: Object.keys(given).some((key) => key in query) ? given : undefined,
      nodeId: query.node ? findNode(view, query.node).id : '',
    })
    const node = view.nodes.get(nodeId)
    const own = getBackupOwner(view, findVolume(view, name))
    return backups.map(({ id, wallMs, bytes, marks }) => ({
      ID: id,
      CreatedAt: new Date(wallMs).toISOString(),
      ...(marks?.owner &&
        backupFactsToJson({ ...marks, wallMs, origin: getOrigin(marks.owner, own) })),
      SwarmID: marks?.owner?.swarmId || undefined,
      VolumeID: marks?.owner?.volumeId,
      Size: bytes || undefined,
      Repository: repository,
      NodeID: nodeId,
      Node: node?.description?.hostname ?? nodeId,
    }))
  }),
]
