/**
 * Lists, changes and tests the destinations of notifications (docs/notifications.md). Only
 * administrators may do more than list them, because a manager connects to a destination's address,
 * and tells it about all stacks.
 */
import { X509Certificate } from 'node:crypto'
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import { systemRandom } from '../../../lib/io/random.ts'
import { nameKey } from '../../../manager/store/schema.ts'
import {
  type Destination,
  emptyDestinationSpec,
  emptyNotice,
  type NotifyChange,
} from '../../../proto/gen/notify.ts'
import type { ApiRequest } from '../../request.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { destinationFromJson, destinationToJson } from '../../shape/notify.ts'

export const notificationRoutes: readonly Route[] = [
  serve('GET /destinations', async (api, ask) => {
    const all = [...(await readView(api, ask)).destinations.list()]
    return all.sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1)).map(destinationToJson)
  }),
  serve('POST /destinations', async (api, _ask, { body }) => {
    if (body.CA) checkCa(body.CA)
    const add = destinationFromJson(body)
    return { ID: await write(api, { kind: 'add', add }), Logs: add.getsLogs }
  }),
  serve('DELETE /destinations/:id', async (api, ask) =>
    write(api, { kind: 'removeId', removeId: (await getDestination(api, ask)).id }),
  ),
  serve('POST /destinations/:id/resume', async (api, ask) =>
    write(api, { kind: 'resumeId', resumeId: (await getDestination(api, ask)).id }),
  ),
  serve('POST /destinations/:id/test', async (api, ask) => {
    const { id, spec = emptyDestinationSpec, failure, isPaused } = await getDestination(api, ask)
    if (isPaused && spec.type === 'heartbeat')
      throw refusal(
        `this swarm was restored, and its heartbeat would hide an outage of the original: if it replaces the original, run 'tsswarm notify resume ${spec.name}'`,
      )
    const { hostname } = api.backend.local()
    const { error } = await api.backend.sendNotice(spec, {
      ...emptyNotice,
      id: newId(systemRandom),
      kind: 'test',
      status: 'succeeded',
      key: 'test',
      title: 'this is a test message from tsswarm',
      text: `Manager ${hostname} can reach destination ${spec.name}.`,
      wallMs: api.wallMs(),
    })
    if (error === '' && failure !== undefined) await write(api, { kind: 'testedId', testedId: id })
    return { Node: hostname, Delivered: error === '', Error: error || undefined }
  }),
]

async function getDestination(api: Api, ask: ApiRequest): Promise<Destination> {
  const { destinations } = await readView(api, ask)
  const given = ask.params['id'] ?? ''
  const [destination = destinations.get(given)] = destinations.by('name', nameKey(given))
  if (destination !== undefined) return destination
  throw refusal(`destination ${given} not found: see 'tsswarm notify ls'`, 'not-found')
}

async function write(api: Api, body: NotifyChange['body']): Promise<string> {
  return (await api.backend.write({ kind: 'notifyChange', notifyChange: { body } })).id
}

function checkCa(pem: string): void {
  try {
    new X509Certificate(pem)
  } catch {
    throw refusal('the CA is not a certificate in PEM format')
  }
}

function nameOf({ spec }: Destination): string {
  return spec?.name ?? ''
}
