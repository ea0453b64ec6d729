/** Declares the points to go back to, and the going back (docs/going-back.md). */
import type { Operations } from './operation.ts'
import {
  about,
  choice,
  count,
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

export type TimelineEntry = Infer<typeof TimelineEntry>
const TimelineEntry = object(
  {
    Kind: choice('deployment', 'checkpoint', 'backup', 'failover', 'rewind'),
    At: time,
    Text: about(text, 'what has happened'),
    Volumes: about(texts, 'the volumes that it is about; empty for a deployment'),
  },
  {
    Point: about(text, 'names the way back to this entry in a plan; absent if there is none'),
    AsOf: about(time, 'the time for a preview of this entry; present with Point'),
    Revision: about(integer, 'that a deployment has made'),
    IsRegular: about(flag, 'whether only a schedule has made it'),
    IsReplaced: about(flag, 'whether a later rewind, restore or adoption has given its data up'),
  },
)

export type RewindOutcomeJson = Infer<typeof RewindOutcomeJson>
const RewindOutcomeJson = object(
  { ID: text, EndedAt: time, TargetAt: time },
  {
    Error: text,
    HasBegun: about(flag, 'with Error: whether services or data have changed'),
    Stack: about(text, 'absent if only one volume went back'),
    Undo: about(text, 'the point with the data that was replaced'),
    Uncovered: about(texts, "the data that has not gone back; only for a stack's newest success"),
  },
)

export type TimelineVolume = Infer<typeof TimelineVolume>
const TimelineVolume = object(
  {
    Name: text,
    Method: about(
      choice('checkpoint', 'backup', 'none'),
      'what the volume gets before a deployment',
    ),
    Text: about(text, 'the same in words, with how far back it reaches'),
    IsSaving: about(flag, 'whether a checkpoint is due or being made'),
  },
  {
    Newest: about(text, 'its newest point'),
    Error: about(text, 'why its last checkpoint has failed'),
    StoredBytes: about(integer, 'the room that its checkpoints take at its home'),
    Progress: about(text, 'of the checkpoint or rewind that is under way'),
    RewindID: about(text, 'present while it goes back'),
  },
)

export type TimelineJson = Infer<typeof TimelineJson>
const TimelineJson = object({
  Name: text,
  Entries: about(list(TimelineEntry), 'newest first'),
  Volumes: list(TimelineVolume),
  Rewinds: about(list(RewindOutcomeJson), 'the last few that have ended, newest first'),
  Warnings: texts,
})

export type RewindSourceJson = Infer<typeof RewindSourceJson>
const RewindSourceJson = object(
  { Volume: text, At: about(time, 'it has every write from before this time') },
  { Checkpoint: text, Backup: about(text, 'set in place of Checkpoint') },
)

const RewindRequest = object(
  {
    Sources: list(RewindSourceJson),
    AsOf: about(time, 'chooses the revision for a backup that names none'),
  },
  {
    ExpectedRevision: about(count, 'refuse unless this is the newest revision'),
    Revision: about(count, 'the one that the services get; by default, that of the newest point'),
  },
)

export type RewindPlan = Infer<typeof RewindPlan>
const RewindPlan = object(
  {
    Name: text,
    Request: about(RewindRequest, 'the body that carries out this plan'),
    Effects: about(texts, 'what happens, and what is lost, in sentences'),
    Warnings: texts,
  },
  {
    Revision: about(integer, 'the one that the services get'),
    Left: about(texts, 'the volumes that keep their present data'),
    Uncovered: about(
      texts,
      'all data that does not go back, such as bind mounts and the volumes in Left',
    ),
    IsMixed: about(flag, 'whether the points of the volumes are from different instants'),
    LeftJobs: about(
      texts,
      'the jobs of the revision that do not come back, because they would run',
    ),
  },
)

const NOT_FOUND = { 404: 'there is no such stack or volume' }
const TIMELINE = {
  permission: 'data:read',
  query: some({ backups: about(flag, 'also read the repositories, which can take some seconds') }),
  reply: TimelineJson,
  refusals: NOT_FOUND,
  refusesUnknownParameters: true,
} as const
const TAKE = {
  permission: 'data:backup',
  reply: object({}),
  refusals: { 400: 'no volume gets checkpoints', ...NOT_FOUND },
} as const
const PLAN = {
  permission: 'data:read',
  body: some({
    Point: about(text, 'a Point of the timeline, or a time in the format of RFC 3339'),
    Revision: about(count, 'go back to the last moment of this revision'),
  }),
  reply: RewindPlan,
  refusals: { 400: 'there is no such point', ...NOT_FOUND },
} as const
const REWIND = {
  permission: 'data:update',
  body: RewindRequest,
  reply: object({ ID: about(text, 'of the rewind, which the timeline shows') }),
  refusals: { 400: 'a point is gone, or a volume is busy', ...NOT_FOUND },
} as const

export const TIMELINES = {
  'GET /stacks/:name/timeline': {
    id: 'showStackTimeline',
    summary: 'The deployments, checkpoints, backups and failovers of a stack',
    ...TIMELINE,
  },
  'POST /stacks/:name/checkpoint': {
    id: 'checkpointStack',
    summary: 'Begins a checkpoint of the volumes of a stack',
    ...TAKE,
  },
  'POST /stacks/:name/rewind/plan': {
    id: 'planStackRewind',
    summary: 'What going back would do. By default, it goes to just before the last deployment.',
    ...PLAN,
  },
  'POST /stacks/:name/rewind': {
    id: 'rewindStack',
    summary: 'Returns the services and the data of a stack to an earlier point',
    ...REWIND,
  },
  'GET /volumes/:name/timeline': {
    id: 'showVolumeTimeline',
    summary: 'The checkpoints, backups and failovers of a volume',
    ...TIMELINE,
  },
  'POST /volumes/:name/checkpoint': {
    id: 'checkpointVolume',
    summary: 'Begins a checkpoint of a volume, and of the others of its stack',
    ...TAKE,
  },
  'POST /volumes/:name/rewind/plan': {
    id: 'planVolumeRewind',
    summary: 'What going back would do to a volume',
    ...PLAN,
  },
  'POST /volumes/:name/rewind': {
    id: 'rewindVolume',
    summary: 'Returns a volume to an earlier point',
    ...REWIND,
  },
} as const satisfies Operations
