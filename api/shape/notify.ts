/** Converts the destinations of notifications to and from JSON. No reply has a URL or a password. */
import { formatServer } from '../../manager/model/notify/destinations.ts'
import {
  type Destination,
  type DestinationSpec,
  emptyDestinationSpec,
} from '../../proto/gen/notify.ts'
import type { NotifyBody, NotifyJson } from '../../rules/api/notifications.ts'
import { formatTime } from './objects.ts'

export function destinationFromJson(json: NotifyBody): DestinationSpec {
  return {
    name: json.Name,
    type: json.Type || 'webhook',
    url: json.URL,
    user: json.User ?? '',
    password: json.Password ?? '',
    caPem: json.CA ?? '',
    sender: json.From ?? '',
    recipients: json.To ?? [],
    kinds: json.Kinds ?? [],
    stacks: json.Stacks ?? [],
    failuresOnly: json.FailuresOnly ?? false,
    getsLogs: json.Logs ?? false,
  }
}

export function destinationToJson(destination: Destination): NotifyJson {
  const { id, spec = emptyDestinationSpec, isPaused, failure, deliveredWallMs } = destination
  return {
    ID: id,
    Name: spec.name,
    Type: spec.type,
    Server: formatServer(spec),
    ...(spec.type === 'email' && { From: spec.sender, To: spec.recipients }),
    Kinds: spec.kinds,
    Stacks: spec.stacks,
    FailuresOnly: spec.failuresOnly,
    Logs: spec.getsLogs,
    State: isPaused ? 'paused' : failure ? 'failing' : 'ok',
    Queued: destination.queue.length,
    Dropped: destination.dropped,
    Error: failure?.error,
    FailingSince: failure && formatTime(failure.sinceWallMs),
    LastTitle: destination.deliveredTitle || undefined,
    LastSentAt: deliveredWallMs ? formatTime(deliveredWallMs) : undefined,
  }
}
