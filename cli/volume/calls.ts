/** The API calls about the volumes of the whole swarm. */
import { isCode } from '../../lib/errors.ts'
import { type Json, type JsonObject, textAt, textsAt } from '../../lib/json/json.ts'
import type { Client, Query } from '../client.ts'
import type { Invocation } from '../command.ts'

export const VOLUMES_PATH = '/tsswarm/v1/volumes'

export function getVolume(client: Client, name: string): Promise<Json> {
  return client.get(`${VOLUMES_PATH}/${encodeURIComponent(name)}`)
}

export function findVolume(client: Client, name: string): Promise<Json> {
  return getVolume(client, name).catch((error: unknown) => {
    if (!isCode(error, 'not-found')) throw error
    return undefined
  })
}

export async function getNodeId(client: Client, ref: string): Promise<string> {
  return textAt(await client.get(`/nodes/${encodeURIComponent(ref)}`), 'ID')
}

/** Sends a request, prints its warnings, and returns the id of its operation, if it has one. */
export async function sendChange(
  { client, world }: Invocation,
  name: string,
  action: string,
  body: JsonObject,
  query: Query = {},
): Promise<string> {
  const reply = await client.post(`${VOLUMES_PATH}/${encodeURIComponent(name)}/${action}`, {
    body,
    query,
  })
  for (const warning of textsAt(reply, 'Warnings')) world.warn(`WARNING: ${warning}`)
  return textAt(reply, 'ID')
}
