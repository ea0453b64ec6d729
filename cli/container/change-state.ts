/** Starts, stops, signals and removes containers, and prints the name of each one, as Docker does. */
import { SwarmError } from '../../lib/errors.ts'
import type { Client, Query } from '../client.ts'
import { forEachArgument, type Invocation } from '../command.ts'
import { findContainer } from '../task/relay-stdio.ts'

const NOT_MODIFIED = 304

/** Returns the API path of a container or task that the user has named. */
export async function findContainerPath(client: Client, ref = ''): Promise<string> {
  return `/containers/${encodeURIComponent(await findContainer(client, ref))}`
}

/** Calls `change` with the API path of each container named on the command line. */
export function changeEach(
  { args, flags, world, client }: Invocation,
  change: (path: string) => Promise<unknown>,
): Promise<void> {
  return forEachArgument(args, async (ref) => {
    await change(await findContainerPath(client, ref))
    world.print(flags.has('json') ? JSON.stringify({ Name: ref }) : ref)
  })
}

/** Sends a request such as `start` or `stop` for each container named on the command line. */
export function postEach(invocation: Invocation, verb: string, query: Query = {}): Promise<void> {
  return changeEach(invocation, (path) => postChange(invocation.client, `${path}/${verb}`, query))
}

/**
 * Sends a request that changes a container's state. It succeeds if the container is already in the
 * requested state.
 */
export async function postChange(client: Client, path: string, query: Query): Promise<void> {
  try {
    await client.post(path, { query })
  } catch (error) {
    if (!(error instanceof SwarmError && error.facts['status'] === NOT_MODIFIED)) throw error
  }
}
