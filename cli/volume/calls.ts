/** The API calls about the volumes of the whole swarm. */
import { isCode } from '../../lib/errors.ts'
import { textAt } from '../../lib/json/json.ts'
import type { Input } from '../../rules/api/operations.ts'
import type { DestinationJson } from '../../rules/api/volume-settings.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import type { VolumeChangeKey } from '../../rules/api/volumes.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { readDestination } from './backup-flags.ts'

export function getVolume(client: Client, name: string): Promise<VolumeStatus> {
  return client.ask('GET /volumes/:name', { name })
}

export function findVolume(client: Client, name: string): Promise<VolumeStatus | undefined> {
  return getVolume(client, name).catch((error: unknown) => {
    if (!isCode(error, 'not-found')) throw error
    return undefined
  })
}

export async function getNodeId(client: Client, ref: string): Promise<string> {
  return textAt(await client.get(`/nodes/${encodeURIComponent(ref)}`), 'ID')
}

/** Sends a request, prints its warnings, and returns the id of its operation, if it has one. */
export async function sendChange<K extends VolumeChangeKey>(
  { client, world }: Pick<Invocation, 'client' | 'world'>,
  key: K,
  input: NoInfer<Input<K>>,
): Promise<string> {
  const { Warnings, ID = '' } = await client.ask<VolumeChangeKey>(key, input)
  for (const warning of Warnings) world.warn(`WARNING: ${warning}`)
  return ID
}

/** Returns the repository that the flags name, if they do. The volume's own fills in the rest. */
export async function readNamedDestination(
  client: Client,
  flags: Invocation['flags'],
  name: string,
): Promise<DestinationJson | undefined> {
  if (!['from', 'password-secret', 'credentials-secret'].some(flags.isGiven)) return undefined
  const volume = await findVolume(client, name)
  return readDestination(flags, 'from', volume?.Settings.Backup?.Destination)
}
