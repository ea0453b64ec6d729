/** Declares what the API says about a volume. `api/shape/volumes/volume-status.ts` writes it. */

import {
  about,
  choice,
  duration,
  flag,
  type Infer,
  integer,
  labels,
  list,
  object,
  text,
  texts,
  time,
} from './schema.ts'
import { DeclaredSettingsJson, VolumeSettingsJson } from './volume-settings.ts'

const PLACE = { NodeID: text, Node: text, NodeState: about(text, "the node's state, or removed") }
const LOSS = {
  Loss: about(integer, 'the nanoseconds whose writes a switch to the standby loses'),
  IsBound: about(flag, 'whether Loss is an upper bound'),
  LossText: about(text, 'the upper bound in words'),
}

export const BACKUP_FACTS = {
  Method: about(
    choice('snapshot', 'stopped', 'live', 'unknown'),
    'live means that tasks could change the files while they were read',
  ),
  Empty: flag,
  Origin: choice('this-volume', 'replaced-data', 'other-volume', 'other-swarm'),
}

export const STACK_FACTS = {
  Revision: about(integer, "the stack's revision that has written the data"),
  Set: about(text, 'the volumes that were backed up together have the same'),
  OneInstant: about(flag, 'whether all volumes of the set are from one instant'),
}

export type BackupFactsJson = Infer<typeof BackupFactsJson>
const BackupFactsJson = object(
  { CreatedAt: time, ...BACKUP_FACTS },
  {
    ...STACK_FACTS,
    Missing: about(texts, 'the volumes of its set that got no backup'),
    NewerAt: about(time, 'the newest backup, if a restore of the swarm has passed it over'),
    ReturnedRevision: about(integer, 'the revision to which the stack went back for this data'),
    Misfit: about(text, 'why the restored data may not fit the services'),
  },
)

export type PlaceJson = Infer<typeof PlaceJson>
const PlaceJson = object(PLACE)

const OPERATION = {
  ID: text,
  Kind: choice('move', 'promote', 'restore', 'adopt', 'backup', 'import'),
  Cause: choice(
    'request',
    'drain',
    'placement',
    'snapshots',
    'lost-home',
    'schedule',
    'shutdown',
    'newer-copy',
    'balance',
  ),
  To: PlaceJson,
  StartedAt: time,
  Bytes: about(integer, 'copied so far'),
}
const UsesMirror = about(flag, 'whether the complete mirror takes over with each synced write')

export type OperationJson = Infer<typeof OperationJson>
const OperationJson = object(
  {
    ...OPERATION,
    Phase: choice('preparing', 'stopping', 'finishing'),
    Rounds: about(integer, 'the copies that a move has made while tasks ran'),
    StepBytes: integer,
    StepTotalBytes: about(integer, '0 if it is unknown'),
  },
  {
    From: PlaceJson,
    UsesMirror,
    IsProbing: about(flag, 'whether a backup is testing its destination'),
  },
)

export type OutcomeJson = Infer<typeof OutcomeJson>
const OutcomeJson = object(
  { ...OPERATION, EndedAt: time, StoppedFor: about(integer, 'nanoseconds without a task') },
  {
    From: PlaceJson,
    Error: text,
    Backup: about(text, 'the id of the backup that was made or restored'),
    BackupFacts: BackupFactsJson,
    UsesMirror,
    ...LOSS,
  },
)

export type StandbyJson = Infer<typeof StandbyJson>
const StandbyJson = object(PLACE, {
  TakenAt: about(time, 'absent before the first copy'),
  Age: duration,
  ...LOSS,
  IsFinal: about(flag, 'whether a fence keeps the loss from growing'),
  Mirror: about(
    object({
      State: choice('in-sync', 'catching-up', 'behind', 'differs'),
      Text: about(text, 'the state in words, with the progress'),
      CopiedBytes: about(integer, 'what a mirror that is in sync has copied to catch up'),
    }),
    "present if this is the volume's mirror",
  ),
})

export type CopyJson = Infer<typeof CopyJson>
const CopyJson = object(
  {
    ...PLACE,
    Epoch: integer,
    Reason: choice('unfinished', 'moved', 'diverged'),
    Since: time,
  },
  {
    Until: about(time, 'absent if only a user deletes the copy'),
    Origin: about(text, 'the reason and the next three flags, in words'),
    IsFound: about(flag, 'whether only its node knew the copy'),
    IsNewer: about(flag, 'whether it may be newer than the current copy'),
    IsOfStandby: flag,
    IsDiscarded: flag,
    IsComplete: about(flag, 'whether it is ready to be adopted'),
  },
)

export type OutlookJson = Infer<typeof OutlookJson>
const OutlookJson = object(
  {
    Protection: about(
      choice('both', 'backup', 'standby', 'none', 'partial', 'unknown', 'exempt'),
      'with partial, a mount misses data; an exempt volume is a cache, or has no data on a node',
    ),
    AtRisk: about(text, 'IfHomeDies in a few words'),
    IfHomeDies: about(text, 'what is lost if the home dies now'),
    GoingBack: about(text, 'how far back the checkpoints and backups go'),
  },
  { Loss: about(integer, 'the upper bound of the nanoseconds whose writes are lost') },
)

export type UserJson = Infer<typeof UserJson>
const UserJson = object(
  { ServiceID: text, Service: text, RunsAtHome: flag },
  { Stack: text, Slot: integer },
)

export type VolumeProblemJson = Infer<typeof VolumeProblemJson>
const VolumeProblemJson = object(
  { Severity: choice('problem', 'warning'), Message: text, Advice: about(text, 'may be empty') },
  { StopsTasks: flag },
)

export type VolumeStatus = Infer<typeof VolumeStatus>
export const VolumeStatus = object(
  {
    Name: text,
    Version: object({ Index: about(integer, '0 if the managers do not store it') }),
    State: choice(
      ...(['ready', 'new', 'setting-up', 'home-down', 'home-removed', 'needs-restore'] as const),
      ...(['searching', 'per-node', 'external-storage', 'removed'] as const),
      ...(['moving', 'promoting', 'restoring', 'adopting', 'backing-up', 'importing'] as const),
    ),
    Nodes: about(list(PlaceJson), 'the nodes that report a volume of this name'),
    Labels: labels,
    Users: list(UserJson),
    Group: about(texts, 'the volumes that move with this one'),
    Settings: VolumeSettingsJson,
    HasSnapshots: flag,
    WaitsForHome: flag,
    Standbys: list(StandbyJson),
    Copies: list(CopyJson),
    Outcomes: list(OutcomeJson),
    Failures: list(
      object(
        { ...PLACE, Job: text, Error: text, Count: integer },
        { IsInProblems: about(flag, 'one of the Problems reports it') },
      ),
    ),
    Problems: list(VolumeProblemJson),
    Backups: object(
      { IsOverdue: flag },
      {
        LastID: text,
        LastAt: time,
        FailedAt: time,
        Error: text,
        NextAt: time,
        Method: BACKUP_FACTS.Method,
        CheckError: text,
        OldestAt: time,
        Count: integer,
        CheckedAt: about(time, 'when a trial restore last succeeded'),
      },
    ),
  },
  {
    Home: PlaceJson,
    Outlook: OutlookJson,
    Declared: about(DeclaredSettingsJson, 'the settings that a service last declared'),
    Usage: object(
      { UsedBytes: integer, CapacityBytes: integer, MeasuredAt: time },
      {
        Inodes: about(
          object({ Used: integer, Capacity: integer }),
          'present if the volume can hold only a fixed number of files',
        ),
      },
    ),
    Operation: OperationJson,
    Checkpoints: about(text, 'which ones the volume gets, in words that follow its name'),
    Imported: about(
      object({
        Folder: about(text, 'empty after an upload'),
        Fingerprint: text,
        ReplacesFolder: flag,
      }),
      'the request of the last import that succeeded',
    ),
    Differs: about(flag, 'whether the home and its mirror have differed, and a user must choose'),
    OtherCode: about(text, 'why a restored stack must not use this data, and what to do'),
    Hindrance: about(text, 'why something that is due cannot begin'),
  },
)
