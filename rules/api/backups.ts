/** Declares the operations on the backups of the swarm itself (docs/backups.md). */
import { BACKUP_PASSWORD_HEADER, MISSING_IMAGES_HEADER } from '../data/backup-file.ts'
import type { Operations } from './operation.ts'
import {
  about,
  base64,
  choice,
  count,
  either,
  flag,
  type Infer,
  integer,
  list,
  object,
  some,
  text,
  texts,
  time,
  withKeywords,
} from './schema.ts'
import { ScheduleSettingsJson } from './volume-settings.ts'

/** The header of a new backup holds a list of these, as JSON in base64. */
export type MissingImage = { readonly Name: string; readonly Reason: string }

const rowsOf = <const T extends string>(...fates: readonly T[]) =>
  list(object({ Name: text, Fate: choice(...fates), Text: text }))

export type BackupReportJson = Infer<typeof BackupReportJson>
const BackupReportJson = object(
  {
    ClusterID: text,
    CreatedAt: time,
    Version: about(text, 'of the tsswarm that made the backup'),
    Secrets: integer,
    Configs: integer,
    Tokens: integer,
    Certificates: integer,
    Images: texts,
    MissingImages: texts,
    Nodes: rowsOf('this-host', 'replaced', 'survives', 'lost'),
    Volumes: rowsOf('stays', 'standby', 'backup', 'no-backup', 'new'),
    Services: rowsOf('starts', 'waits', 'stopped'),
    Warnings: texts,
  },
  { APITokens: rowsOf('paused') },
)

export type BackupRunJson = Infer<typeof BackupRunJson>
const BackupRunJson = object(
  { ID: text, Cause: choice('request', 'schedule') },
  {
    NodeID: about(text, 'of the manager that makes the backup; absent while it waits'),
    Node: text,
    Repository: text,
    StartedAt: time,
    EndedAt: time,
    Backup: about(text, 'the ID of the new backup'),
    Bytes: integer,
    Error: text,
    MissingImages: about(text, 'the images that the backup lacks'),
  },
)

export type BackupScheduleJson = Infer<typeof BackupScheduleJson>
const BackupScheduleJson = object(
  { Version: object({ Index: integer }), Paused: about(flag, 'set by a restore') },
  {
    Settings: about(ScheduleSettingsJson, 'absent if backups are off'),
    NextAt: time,
    Running: BackupRunJson,
    Succeeded: BackupRunJson,
    Failed: BackupRunJson,
  },
)

export type AccessJson = Infer<typeof AccessJson>
const AccessJson = object({ Repository: text }, { Password: base64, Credentials: base64 })

export type StoredRestorePlanJson = Infer<typeof StoredRestorePlanJson>
const StoredRestorePlanJson = object({
  Backup: about(text, 'the ID of the chosen backup'),
  Report: about(BackupReportJson, 'without the warnings about paused backups and notifications'),
  OldNodes: list(
    object({ ID: text, Name: text, Answers: about(flag, 'whether this node still reaches it') }),
  ),
})

const query = object({ version: about(count, 'the Version.Index that was read') })
const asForInit = about(text, 'as for /swarm/init')
const content = 'application/octet-stream'
const UPLOAD = { isPatient: true, isStreamed: true, refusesUnknownParameters: true } as const
const UNREADABLE = 'the password is wrong, or the backup is truncated, damaged or too new'
const NO_ACCESS = 'there is no destination, or it refuses the password or the keys'

export const BACKUPS = {
  'POST /backup/create': {
    id: 'createBackup',
    permission: 'admin',
    summary: `A backup of the swarm, encrypted with the password in the header ${BACKUP_PASSWORD_HEADER} (base64). The reply's header ${MISSING_IMAGES_HEADER} names images that no node could send.`,
    content,
    refusals: { 400: 'the password is missing or too short', 503: 'this node is no manager' },
    isPatient: true,
  },
  'POST /backup/verify': {
    id: 'verifyBackup',
    permission: 'admin',
    summary: `Says what a restore of the backup in the body would do. It needs the password in ${BACKUP_PASSWORD_HEADER}, and no swarm.`,
    reply: BackupReportJson,
    refusals: { 400: UNREADABLE },
    ...UPLOAD,
  },
  'POST /backup/restore': {
    id: 'restoreBackup',
    permission: 'admin',
    summary: 'Makes this node the only manager of the swarm whose backup is in the body',
    query: some({
      plan: about(flag, 'only return the report of what would happen'),
      survivor: withKeywords(texts, {
        type: 'string',
        items: undefined,
        description: 'a node that still exists, or *. It can be repeated',
      }),
      ListenAddr: asForInit,
      AdvertiseAddr: asForInit,
      DataPathAddr: asForInit,
      Availability: asForInit,
    }),
    reply: either(BackupReportJson, object({ NodeID: text })),
    refusals: { 400: UNREADABLE, 503: 'this node is in a swarm' },
    ...UPLOAD,
  },
  'POST /backup/recovery-file': {
    id: 'createRecoveryFile',
    permission: 'admin',
    summary: "The recovery file, with the password and the keys of the swarm's own backups",
    body: some({ Context: about(text, "the name of the user's context") }),
    reply: object({ SwarmID: text, Repository: text, Text: text }),
    refusals: { 400: 'the swarm has no repository for its backups' },
  },
  'GET /backup-schedule': {
    id: 'inspectBackupSchedule',
    permission: 'cluster:read',
    summary: "The settings and the state of the swarm's own backups",
    reply: BackupScheduleJson,
  },
  'POST /backup-schedule': {
    id: 'updateBackupSchedule',
    permission: 'admin',
    summary: "Replaces the settings of the swarm's own backups",
    query,
    body: some({ Settings: ScheduleSettingsJson, Resume: flag }),
    refusals: { 400: 'a setting is invalid, or a secret does not exist' },
  },
  'DELETE /backup-schedule': {
    id: 'removeBackupSchedule',
    permission: 'admin',
    summary: "Turns the swarm's own backups off. The stored backups stay.",
    query,
    refusals: { 400: 'the version is missing' },
  },
  'POST /backup-schedule/run': {
    id: 'runBackup',
    permission: 'admin',
    summary: 'Has the leader back up the swarm now',
    query: some({ startAgain: about(flag, 'create the repository if the former one is gone') }),
    status: 202,
    reply: object({ ID: about(text, 'of the run, which the schedule shows') }),
    refusals: { 400: 'the backups are off or paused, or one is under way' },
  },
  'POST /stored-backups/list': {
    id: 'listStoredBackups',
    permission: 'admin',
    summary: "This swarm's backups, or those of all swarms in another repository, oldest first",
    body: some({ From: AccessJson }),
    reply: list(
      object(
        { ID: text, CreatedAt: time, SwarmID: text, Repository: text, Node: text },
        { Size: about(integer, 'of the file in bytes, if restic has recorded it') },
      ),
    ),
    refusals: { 400: NO_ACCESS, 404: 'there is no such repository' },
    isPatient: true,
  },
  'POST /stored-backups/fetch': {
    id: 'fetchStoredBackup',
    permission: 'admin',
    summary: 'The file of a stored backup. The connection is cut if it cannot be completed.',
    body: some({ From: AccessJson, Backup: about(text, 'the newest if absent') }),
    content,
    refusals: { 400: NO_ACCESS, 404: 'there is no such repository or backup' },
    isPatient: true,
  },
  'POST /stored-backups/restore': {
    id: 'restoreStoredBackup',
    permission: 'admin',
    summary: "Makes this node the only manager of a swarm, from that swarm's newest stored backup",
    query: some({ plan: about(flag, 'only return what would happen; this works in a swarm too') }),
    body: object(
      { From: AccessJson, SwarmID: text },
      { Backup: about(text, 'the newest if absent'), AdvertiseAddr: asForInit },
    ),
    reply: either(StoredRestorePlanJson, object({ NodeID: text })),
    refusals: {
      400: `${NO_ACCESS}, or the backup is damaged or too new`,
      404: 'there is no such repository or backup',
      503: 'this node is in a swarm',
    },
    refusesUnknownParameters: true,
    isPatient: true,
  },
  'POST /stored-backups/probe': {
    id: 'probeBackupDestination',
    permission: 'admin',
    summary:
      'Writes, reads and deletes at a destination from this node, also without a swarm. An empty repository tsswarm-test stays there.',
    body: object({ BackupTo: text }, { Credentials: base64 }),
    refusals: { 400: 'the test has failed' },
    isPatient: true,
  },
} as const satisfies Operations
