/** Lists the backups of a volume. `../../swarm/stored-backups.ts` asks a node for them. */
import { refusal } from '../../../lib/errors.ts'
import { getBackupOwner } from '../../../manager/model/volumes/backup-series.ts'
import { findVolume } from '../../../manager/model/volumes/homes.ts'
import { getOrigin } from '../../../rules/data/backup-choice.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { BACKUP_FACTS_PROPERTIES, backupFactsToJson } from '../../shape/backup-facts.ts'
import { findNode } from './nodes.ts'
import { readWithNodes } from './volume-status.ts'

const TEXT = { type: 'string' }
const QUERY = {
  repository: { description: "another repository than the volume's", schema: TEXT },
  passwordSecret: { description: 'the secret with the password of that repository', schema: TEXT },
  credentialsSecret: { description: 'the secret with its keys for S3 or SFTP', schema: TEXT },
  node: { description: 'the node that reads the repository', schema: TEXT },
}
const BACKUP_SCHEMA = {
  type: 'object',
  required: ['ID', 'CreatedAt', 'Repository', 'NodeID', 'Node'],
  properties: {
    ID: TEXT,
    ...BACKUP_FACTS_PROPERTIES,
    SwarmID: TEXT,
    VolumeID: TEXT,
    Size: { type: 'integer', description: 'of the files in bytes, if restic has recorded it' },
    Repository: TEXT,
    NodeID: { type: 'string', description: 'of the node that has read the repository' },
    Node: TEXT,
  },
}

export const volumeBackupRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/tsswarm/v1/volumes/:name/backups',
    permission: 'data:read',
    answer: listBackups,
    operation: {
      id: 'listVolumeBackups',
      summary: 'The backups of a volume in a repository',
      params: { name: 'name of the volume, which need not exist any more' },
      query: QUERY,
      success: {
        status: 200,
        description: 'the backups, oldest first',
        contentType: 'application/json',
        schema: { type: 'array', items: BACKUP_SCHEMA },
      },
      refusals: {
        400: 'there is no destination, or it refuses the password or the keys',
        404: 'there is no such node or repository',
      },
    },
  },
]

async function listBackups(api: Api, ask: ApiRequest): Promise<Answer> {
  const { query, params } = ask
  const unknown = [...query.keys()].find(
    (key) => key !== 'consistency' && !Object.hasOwn(QUERY, key),
  )
  if (unknown !== undefined) throw refusal(`unknown parameter ${unknown}`)
  const read = (key: keyof typeof QUERY): string => query.get(key) ?? ''
  const given = {
    repository: read('repository'),
    passwordSecret: read('passwordSecret'),
    credentialsSecret: read('credentialsSecret'),
  }
  const view = await readWithNodes(api, ask)
  const { nodeId, repository, backups } = await api.backend.listBackups({
    name: params['name'] ?? '',
    destination: Object.keys(given).some((key) => query.has(key)) ? given : undefined,
    nodeId: read('node') && findNode(view, read('node')).id,
  })
  const node = view.nodes.get(nodeId)
  const own = getBackupOwner(view, findVolume(view, params['name'] ?? ''))
  return json(
    backups.map(({ id, wallMs, bytes, marks }) => ({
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
    })),
  )
}
