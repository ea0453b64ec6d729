/** Declares the operations on the destinations of notifications (docs/notifications.md). */
import type { Operations } from './operation.ts'
import {
  about,
  choice,
  flag,
  type Infer,
  integer,
  list,
  object,
  text,
  texts,
  time,
} from './schema.ts'

const TYPES = [
  'webhook',
  'slack',
  'discord',
  'teams',
  'telegram',
  'ntfy',
  'email',
  'heartbeat',
] as const
const FILTER = {
  Kinds: about(texts, 'empty for all'),
  Stacks: about(texts, 'empty for the whole swarm'),
  FailuresOnly: flag,
}
const MAIL = { From: text, To: texts }

export type NotifyBody = Infer<typeof NotifyBody>
const NotifyBody = object(
  { Name: text, URL: text },
  {
    Type: choice('', ...TYPES),
    User: text,
    Password: text,
    CA: text,
    ...MAIL,
    ...FILTER,
    Logs: about(flag, 'whether messages may have log lines and the output of commands'),
  },
)

export type NotifyJson = Infer<typeof NotifyJson>
const NotifyJson = object(
  {
    ID: text,
    Name: text,
    Type: choice(...TYPES),
    Server: about(text, 'the scheme, host and port of the URL'),
    ...FILTER,
    State: choice('ok', 'failing', 'paused'),
    Queued: about(integer, 'the messages that wait'),
    Dropped: about(integer, 'the messages given up since the last delivery'),
  },
  {
    ...MAIL,
    Logs: about(flag, 'whether messages may have log lines'),
    Error: text,
    FailingSince: time,
    LastTitle: text,
    LastSentAt: time,
  },
)

const refusals = { 404: 'there is no such destination' }

export const NOTIFICATIONS = {
  'GET /destinations': {
    id: 'listDestinations',
    permission: 'cluster:read',
    summary: 'The destinations of notifications by name, and the state of their deliveries',
    reply: list(NotifyJson),
  },
  'POST /destinations': {
    id: 'addDestination',
    permission: 'admin',
    summary: 'Adds a destination',
    body: NotifyBody,
    status: 201,
    reply: object({ ID: text }, { Logs: about(flag, 'whether messages may have log lines') }),
    refusals: { 400: 'a setting is invalid', 409: 'the name is in use' },
  },
  'DELETE /destinations/:id': {
    id: 'removeDestination',
    permission: 'admin',
    summary: 'Removes a destination, and the messages that wait for it',
    refusals,
  },
  'POST /destinations/:id/resume': {
    id: 'resumeDestination',
    permission: 'admin',
    summary: 'Ends the pause that a restore of the swarm has begun',
    refusals,
  },
  'POST /destinations/:id/test': {
    id: 'testDestination',
    permission: 'admin',
    summary: 'Sends a test message from this manager, without retries',
    reply: object({ Node: text, Delivered: flag }, { Error: text }),
    refusals: { ...refusals, 400: 'it is a paused heartbeat' },
  },
} as const satisfies Operations
