/** Declares the operations on the volumes of all nodes (docs/volumes.md). */

import type { Operations } from './operation.ts'
import {
  about,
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
} from './schema.ts'
import { BackupSettingsJson, DestinationJson, RequestedSettingsJson } from './volume-settings.ts'
import { BACKUP_FACTS, STACK_FACTS, VolumeStatus } from './volume-status.ts'

export type VolumeBackupJson = Infer<typeof VolumeBackupJson>
const VolumeBackupJson = object(
  {
    ID: text,
    CreatedAt: time,
    Repository: text,
    NodeID: about(text, 'of the node that has read the repository'),
    Node: text,
  },
  {
    ...BACKUP_FACTS,
    ...STACK_FACTS,
    SwarmID: text,
    VolumeID: text,
    Size: about(integer, 'of the files in bytes, if restic has recorded it'),
  },
)

export type LookLine = Infer<typeof LookLine>
const LookLine = either(
  object({ Name: text, IsFolder: flag, Size: integer, ModifiedAt: time }, { Target: text }),
  object({ Path: about(text, 'where the copy is mounted') }),
)

/** The requests that store a change. A client follows its operation in the volume's status. */
export type VolumeChangeKey = Exclude<
  keyof typeof VOLUMES,
  `GET ${string}` | `${string}/${'look' | 'upload'}`
>

const INVALID = 'the request is invalid, or the state of the volume does not allow it'
const CHANGE = {
  query: some({ version: about(count, 'refuse unless the volume still has this Version.Index') }),
  reply: object({ Warnings: texts }, { ID: about(text, 'of the operation that is under way') }),
  refusals: { 400: INVALID, 404: 'there is no such node, or the volume has no home' },
}

export const VOLUMES = {
  'GET /volumes': {
    id: 'listVolumes',
    permission: 'data:read',
    summary: 'The named volumes of all nodes, by name',
    query: some({ filters: about(text, 'as in Docker; "operation" takes the id of an operation') }),
    reply: list(VolumeStatus),
  },
  'GET /volumes/:name': {
    id: 'inspectVolume',
    permission: 'data:read',
    summary: 'The home, the copies and the backups of a volume',
    reply: VolumeStatus,
    refusals: { 404: 'there is no such volume' },
  },
  'POST /volumes/:name/set': {
    id: 'setVolume',
    permission: 'data:update',
    summary: 'Replaces the settings of a volume',
    body: RequestedSettingsJson,
    ...CHANGE,
    refusals: { 400: INVALID },
  },
  'POST /volumes/:name/move': {
    id: 'moveVolume',
    permission: 'data:update',
    summary: 'Moves a volume to a node',
    body: object({ Node: text }),
    ...CHANGE,
  },
  'POST /volumes/:name/promote': {
    id: 'promoteVolume',
    permission: 'data:update',
    summary: 'Makes a standby the home',
    body: some({ Node: text, Force: flag }),
    ...CHANGE,
  },
  'POST /volumes/:name/adopt': {
    id: 'adoptVolume',
    permission: 'data:update',
    summary: "Switches to a node's copy",
    body: object({ Node: text }, { Empty: flag, Epoch: count }),
    ...CHANGE,
  },
  'POST /volumes/:name/backup': {
    id: 'backupVolume',
    permission: 'data:backup',
    summary: 'Backs up a volume',
    body: some({
      Settings: BackupSettingsJson,
      StartAgain: about(flag, 'create the repository if the former one is gone'),
    }),
    ...CHANGE,
  },
  'POST /volumes/:name/restore': {
    id: 'restoreVolume',
    permission: 'data:update',
    summary: 'Restores a backup, or copies a checkpoint',
    body: some({
      Source: text,
      Destination: DestinationJson,
      Backup: text,
      Checkpoint: about(text, 'of the source, to take in place of a backup'),
      Node: text,
      Replace: flag,
      AllowInconsistent: flag,
      DataFrom: about(list(text), 'the stacks whose copied data the backup may hold'),
    }),
    ...CHANGE,
    refusals: { ...CHANGE.refusals, 409: 'the volume has a home, and Replace is not set' },
  },
  'POST /volumes/:name/import': {
    id: 'importVolume',
    permission: 'data:update',
    summary:
      'Fills a volume from a folder of a node. Without Folder, an upload must begin within a minute.',
    body: some({
      Node: text,
      Folder: about(text, 'an absolute path on Node'),
      Bytes: about(count, 'the room that the upload needs'),
      Fingerprint: about(text, "any text, which the volume's status shows afterwards"),
      Replace: flag,
      AllowInconsistent: about(flag, 'accept a Folder that looks like that of a running database'),
      ReplacesFolder: about(flag, "mount the volume wherever its stack's deployments name Folder"),
      Beside: about(texts, 'volumes whose home is preferred'),
      Constraints: about(texts, 'for the home, as for a service'),
    }),
    ...CHANGE,
    refusals: { ...CHANGE.refusals, 409: 'the volume exists, and Replace is not set' },
  },
  'POST /volumes/:name/upload': {
    id: 'uploadToVolume',
    permission: 'data:update',
    summary: 'Gives an import the tar archive in the body. Its entry "." describes the top folder.',
    query: object({ operation: about(text, 'the ID of the import') }),
    reply: object({}),
    refusals: { 400: 'the archive is invalid', 404: 'no such import waits for an upload' },
    refusesUnknownParameters: true,
    isPatient: true,
    isStreamed: true,
  },
  'POST /volumes/:name/cancel': {
    id: 'cancelVolume',
    permission: 'data:update',
    summary: 'Ends an operation without a change',
    body: some({}),
    ...CHANGE,
  },
  'POST /volumes/:name/discard': {
    id: 'discardVolume',
    permission: 'data:delete',
    summary: 'Deletes old copies',
    body: some({ Node: text, Epoch: count }),
    ...CHANGE,
  },
  'POST /volumes/:name/forget': {
    id: 'forgetVolume',
    permission: 'data:delete',
    summary: 'Gives up the home of a volume',
    body: some({ Force: flag }),
    ...CHANGE,
  },
  'GET /volumes/:name/backups': {
    id: 'listVolumeBackups',
    permission: 'data:read',
    summary: 'The backups of a volume, oldest first. The volume need not exist any more.',
    query: some({
      repository: about(text, "another repository than the volume's"),
      passwordSecret: about(text, 'the secret with the password of that repository'),
      credentialsSecret: about(text, 'the secret with its keys for S3 or SFTP'),
      node: about(text, 'the node that reads the repository'),
    }),
    refusesUnknownParameters: true,
    reply: list(VolumeBackupJson),
    refusals: {
      400: 'there is no destination, or it refuses the password or the keys',
      404: 'there is no such node or repository',
    },
  },
  'POST /volumes/:name/look': {
    id: 'lookAtVolume',
    permission: 'admin',
    summary: "Lists or mounts a node's copy of a volume, as lines of JSON, or sends a tar archive",
    body: object(
      { Node: text },
      { Epoch: count, Path: text, Mode: choice('list', 'archive', 'mount') },
    ),
    lines: LookLine,
    content: 'application/octet-stream',
    refusals: { 400: 'the request is invalid', 404: 'there is no such node, copy or path' },
  },
} as const satisfies Operations
