/** Converts the report about a backup file to the API's JSON. */

import { PAUSES, type Row } from '../../manager/restore/forecast.ts'
import type { BackupReportJson } from '../../rules/api/backups.ts'
import type { BackupReport } from './swarm-backups.ts'

export function reportToJson({
  catalog,
  clusterId,
  counts,
  forecast,
}: BackupReport): BackupReportJson {
  const toJson = <F extends string>({ name, fate, text }: Row<F>) => ({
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
    APITokens: forecast.tokens.map(toJson),
    Warnings: forecast.warnings,
  }
}

/** Leaves out the warnings about paused backups and notifications. */
export function withoutPauses(report: BackupReportJson): BackupReportJson {
  const pauses: readonly string[] = Object.values(PAUSES)
  return { ...report, Warnings: report.Warnings.filter((each) => !pauses.includes(each)) }
}
