/** The JSON Schema of a volume's status, which `volume-status.ts` writes. */
import { BACKUP_FACTS_PROPERTIES } from '../backup-facts.ts'
import type { JsonObject } from '../shape.ts'
import { PROTECTIONS } from './volume-outlook.ts'
import { VOLUME_STATES } from './volume-status.ts'

type Properties = Readonly<Record<string, JsonObject>>

const text = { type: 'string' }
const flag = { type: 'boolean' }
const integer = { type: 'integer' }
const time = { type: 'string', format: 'date-time' }
const settings = {
  type: 'object',
  additionalProperties: true,
  description: 'as in ServiceSpec.Volumes',
}

const PLACE: Properties = {
  NodeID: text,
  Node: text,
  NodeState: { ...text, description: 'the state of the node, or removed' },
}

const LOSS: Properties = {
  Loss: durationOf('the time whose writes a switch to the standby loses'),
  IsBound: { ...flag, description: 'whether Loss is an upper bound' },
}

const OPERATION: Properties = {
  ID: text,
  Kind: { ...text, enum: ['move', 'promote', 'restore', 'adopt', 'backup'] },
  Cause: {
    ...text,
    enum: [
      'request',
      'drain',
      'placement',
      'snapshots',
      'lost-home',
      'schedule',
      'shutdown',
      'newer-copy',
    ],
  },
  To: objectOf(PLACE),
  StartedAt: time,
  Bytes: { ...integer, description: 'copied so far' },
}

export const VOLUME_STATUS_SCHEMA: JsonObject = objectOf(
  {
    Name: text,
    Version: objectOf({ Index: { ...integer, description: '0 if the managers do not store it' } }),
    State: { ...text, enum: VOLUME_STATES },
    Nodes: { ...listOf(PLACE), description: 'the nodes that report a volume of this name' },
    Labels: { type: 'object', additionalProperties: text },
    Users: listOf(
      { ServiceID: text, Service: text, RunsAtHome: flag },
      { Stack: text, Slot: integer },
    ),
    Group: { type: 'array', items: text, description: 'the volumes that move with this one' },
    Settings: settings,
    HasSnapshots: flag,
    WaitsForHome: flag,
    Outlook: objectOf(
      {
        Protection: { ...text, enum: PROTECTIONS },
        AtRisk: { ...text, description: 'IfHomeDies in a few words' },
        IfHomeDies: { ...text, description: 'what is lost if the home dies now' },
        GoingBack: { ...text, description: 'how far back the backups go' },
      },
      { Loss: durationOf('the upper bound of the time whose writes are lost, if there is one') },
    ),
    Standbys: listOf(PLACE, {
      TakenAt: { ...time, description: 'absent before the first copy' },
      Age: durationOf('the age of the copy'),
      ...LOSS,
      IsFinal: { ...flag, description: 'whether a fence keeps the loss from growing' },
    }),
    Copies: listOf(
      {
        ...PLACE,
        Epoch: integer,
        Reason: { ...text, enum: ['unfinished', 'moved', 'diverged'] },
        Origin: { ...text, description: 'the reason and the next three flags, in words' },
        IsFound: { ...flag, description: 'whether only its node knew the copy' },
        IsNewer: { ...flag, description: 'whether it may be newer than the current copy' },
        IsOfStandby: flag,
        IsDiscarded: flag,
        Since: time,
      },
      { Until: { ...time, description: 'absent if only a user deletes the copy' } },
    ),
    Outcomes: listOf(
      { ...OPERATION, EndedAt: time, StoppedFor: durationOf('how long no task could start') },
      {
        From: objectOf(PLACE),
        Error: text,
        Backup: { ...text, description: 'the id of the backup that was made or restored' },
        BackupFacts: { type: 'object', properties: BACKUP_FACTS_PROPERTIES },
        ...LOSS,
      },
    ),
    Failures: listOf({ ...PLACE, Job: text, Error: text, Count: integer }),
    Problems: listOf({
      Severity: { ...text, enum: ['problem', 'warning'] },
      Message: text,
      Advice: { ...text, description: 'what the user can do; it may be empty' },
    }),
    Backups: objectOf(
      { IsOverdue: flag },
      {
        LastID: text,
        LastAt: time,
        FailedAt: time,
        Error: text,
        NextAt: time,
        Method: { ...text, description: 'as in BackupFacts' },
        CheckError: text,
        OldestAt: time,
        Count: integer,
        CheckedAt: { ...time, description: 'when a trial restore last succeeded' },
      },
    ),
  },
  {
    Home: objectOf(PLACE),
    Declared: { ...settings, description: 'the settings that a service last declared' },
    Usage: objectOf({ UsedBytes: integer, CapacityBytes: integer, MeasuredAt: time }),
    Operation: objectOf(
      {
        ...OPERATION,
        Phase: { ...text, enum: ['preparing', 'stopping', 'finishing'] },
        IsProbing: { ...flag, description: 'whether a backup is testing its destination' },
        Rounds: { ...integer, description: 'the copies that a move has made while tasks ran' },
        StepBytes: integer,
        StepTotalBytes: { ...integer, description: '0 if it is unknown' },
      },
      { From: objectOf(PLACE) },
    ),
    Hindrance: { ...text, description: 'why something that is due cannot begin' },
  },
)

function objectOf(required: Properties, optional: Properties = {}): JsonObject {
  return {
    type: 'object',
    required: Object.keys(required),
    properties: { ...required, ...optional },
  }
}

function listOf(required: Properties, optional: Properties = {}): JsonObject {
  return { type: 'array', items: objectOf(required, optional) }
}

function durationOf(what: string): JsonObject {
  return { ...integer, description: `${what}, in nanoseconds` }
}
