/**
 * `volume rm` removes the connected node's volume, as in Docker. If only one other node has the
 * volume, it is removed there. The user must answer a question first, because a script that tidies
 * each host must not delete another host's data.
 */

import { SERVICE_NAME_LABEL } from '../../lib/docker/labels.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import type { PlaceJson } from '../../rules/api/volume-status.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import type { Client } from '../client.ts'
import { forEachArgument, type Invocation } from '../command.ts'
import { confirmIfInteractive, listPresent } from '../confirm.ts'
import { findVolume } from './calls.ts'
import { describeWhereabouts, findWhereabouts, type Whereabouts } from './elsewhere.ts'

/** A removal that takes longer than this may be waiting for a backup. */
const BACKUP_CHECK_MS = 1_000

export async function removeVolumes({ args, flags, world, client }: Invocation): Promise<void> {
  const isForced = flags.has('force')
  const isAsking = world.isStdinTty && !flags.has('yes')
  const present = isAsking || isForced ? await listPresent(client, '/volumes', args) : args
  const missing = new Map<string, Whereabouts | undefined>()
  for (const name of args.filter((each) => !present.includes(each)))
    missing.set(name, await findWhereabouts(client, name))
  const findPlace = (name: string): PlaceJson | undefined => {
    const [place, other] = missing.get(name)?.places ?? []
    const mayLeave = !isForced && client.node === undefined && other === undefined
    return mayLeave && place?.NodeState === 'ready' ? place : undefined
  }

  const lost = args.flatMap((name) => {
    const place = findPlace(name)
    if (place !== undefined) return `${name} (on ${place.Node})`
    return present.includes(name) ? name : []
  })
  if (lost.length > 0) {
    const warning = `This will remove all data in ${lost.join(', ')}.`
    await confirmIfInteractive(world, flags, { command: 'volume rm', warning })
  }

  await forEachArgument(args, async (name) => {
    const place = findPlace(name)
    const asked = place === undefined ? client : client.atNode(place.NodeID)
    const removing = asked
      .delete(`/volumes/${encodeURIComponent(name)}`, isForced ? { force: '1' } : {})
      .catch(async (error: unknown) => {
        if (isCode(error, 'already-exists')) throw await withNextStep(asked, name, error)
        const isMissing = place === undefined && isCode(error, 'not-found')
        const found = isMissing ? await findWhereabouts(client, name) : undefined
        throw found ? new SwarmError('not-found', describeWhereabouts(found, 'rm')) : error
      })
    const reply = await showLastBackup({ world, client }, name, removing)
    if (extensionsOf<'removal'>(reply).IsKept)
      world.warn(await describeKept(client, name, place?.Node ?? client.node))
    const spared = isForced ? missing.get(name) : undefined
    if (spared !== undefined) world.warn(`WARNING: ${describeWhereabouts(spared, 'rm')}`)
    world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
  })
}

/** Returns the result of the removal, and says meanwhile if that waits for a backup. */
async function showLastBackup<T>(
  { world, client }: Pick<Invocation, 'world' | 'client'>,
  name: string,
  removing: Promise<T>,
): Promise<T> {
  const ended = removing.then(
    () => true,
    () => true,
  )
  while (!(await raceTimeout(ended, BACKUP_CHECK_MS))) {
    const volume = await findVolume(client, name).catch(() => undefined)
    if (volume?.Operation?.Kind !== 'backup') continue
    world.warn(
      `Volume ${name} gets its last backup first. 'tsswarm volume status ${name}' shows the progress.`,
    )
    break
  }
  return removing
}

/** The removal has succeeded, so a status that is hidden or behind only leaves the details open. */
async function describeKept(
  client: Client,
  name: string,
  node: string | undefined,
): Promise<string> {
  const volume = await findVolume(client, name).catch(() => undefined)
  const copies = volume?.Home === undefined ? volume?.Copies : undefined
  const copy = copies?.findLast(({ Origin }) => Origin === 'removed')
  return `Volume ${name} is kept aside for 7 days, on one disk, and gets no further backup. 'tsswarm volume adopt ${name} ${node ?? copy?.Node ?? 'NODE'}' brings it back, and 'tsswarm volume discard ${name} --copy ${copy?.Epoch ?? 'NUMBER'}' frees its room now.`
}

/** The daemon names only the IDs of containers, as Docker does, even if their tasks have ended. */
async function withNextStep(client: Client, name: string, error: SwarmError): Promise<SwarmError> {
  const query = { all: '1', filters: JSON.stringify({ volume: [name] }) }
  const users = listAt(await client.get('/containers/json', query).catch(() => undefined))
  const services = new Set(users.map((each) => textAt(each, 'Labels', SERVICE_NAME_LABEL)))
  const haveEnded = users.every((each) => ['exited', 'dead'].includes(textAt(each, 'State')))
  if (users.length === 0 || !haveEnded || services.has('')) return error
  const advice = `these tasks have ended, but the task history keeps their containers: run 'tsswarm service rm ${[...services].join(' ')}' unless that is done, and try again in a few seconds. A service that no longer mounts the volume can stay if you shorten the history for a moment, with 'tsswarm swarm update --task-history-limit 0'`
  return new SwarmError(error.code, `${error.message}: ${advice}`, { facts: error.facts })
}
