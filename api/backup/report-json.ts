/** Converts the report about a backup file to the API's JSON. */
import type { JsonObject } from '../../lib/json/json.ts'
import type { Row } from '../../manager/restore/forecast.ts'
import type { BackupReport } from './swarm-backups.ts'

const TEXT = { type: 'string' }
const TEXTS = { type: 'array', items: TEXT }
const COUNT = { type: 'integer' }
const PROPERTIES = {
  ClusterID: TEXT,
  CreatedAt: { type: 'string', format: 'date-time' },
  Version: { type: 'string', description: 'of the tsswarm that made the backup' },
  Secrets: COUNT,
  Configs: COUNT,
  Tokens: COUNT,
  Certificates: COUNT,
  Images: TEXTS,
  MissingImages: TEXTS,
  Nodes: rowsOf(['this-host', 'replaced', 'survives', 'lost']),
  Volumes: rowsOf(['stays', 'standby', 'backup', 'no-backup', 'new']),
  Services: rowsOf(['starts', 'waits', 'stopped']),
  Warnings: TEXTS,
}

export const REPORT_SCHEMA: JsonObject = {
  type: 'object',
  required: Object.keys(PROPERTIES),
  properties: PROPERTIES,
}

export function reportToJson({ catalog, clusterId, counts, forecast }: BackupReport): JsonObject {
  const toJson = ({ name, fate, text }: Row<string>): JsonObject => ({
    Name: name,
    Fate: fate,
    Text: text,
  })
  return {
    ClusterID: clusterId,
    CreatedAt: new Date(catalog.createdMs).toISOString(),
    Version: catalog.version,
    Secrets: counts.secrets,
    Configs: counts.configs,
    Tokens: counts.tokens,
    Certificates: counts.certificates,
    Images: catalog.images.map(({ name }) => name),
    MissingImages: catalog.missingImages.map(({ name }) => name),
    Nodes: forecast.nodes.map(toJson),
    Volumes: forecast.volumes.map(toJson),
    Services: forecast.services.map(toJson),
    Warnings: forecast.warnings,
  }
}

function rowsOf(fates: readonly string[]): JsonObject {
  const properties = { Name: TEXT, Fate: { type: 'string', enum: fates }, Text: TEXT }
  return { type: 'array', items: { type: 'object', required: Object.keys(properties), properties } }
}
