/**
 * Moves a folder of a node into a volume. The services that mount the folder there stop, and start
 * again with the volume. If the copy fails, they start again with the folder, which never changes.
 */

import { posix } from 'node:path'
import { FOLDER_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { CONTAINER } from '../../lib/docker/spec-paths.ts'
import { isCode, messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import { at, compact, type Json, listAt, numberAt, setAt, textAt } from '../../lib/json/json.ts'
import { findSubpath } from '../../lib/linux-paths.ts'
import { quote } from '../../lib/shell/quote.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { type Client, encodeFilters } from '../client.ts'
import type { Invocation } from '../command.ts'
import { confirmLoss } from '../confirm.ts'
import { mayReplace } from '../loss-flag.ts'
import { outlastOutage } from '../service/wait.ts'
import { waitForStack } from '../stack/wait-for-stack.ts'
import { getNodeId, sendChange } from './calls.ts'
import { awaitOperation } from './wait.ts'

type Move = { readonly name: string; readonly node: string; readonly folder: string }

const MOUNTS = [...CONTAINER, 'Mounts']
const REPLICAS = ['Mode', 'Replicated', 'Replicas']
const LIVE_STATES = ['preparing', 'ready', 'starting', 'running']
const POLL_MS = 300

export async function moveFolder(given: Invocation, asked: Move): Promise<void> {
  const { flags, world, client } = given
  const move = { ...asked, folder: posix.resolve(asked.folder) }
  const services = await listUsers(client, move)
  const names = services.map((service) => textAt(service, 'Spec', 'Name')).join(', ')
  if (services.length > 0)
    await confirmLoss(world, flags, {
      command: 'volume import',
      warning: `${names} will stop while ${move.folder} is copied, and then use volume ${move.name}.`,
    })
  const stop = new AbortController()
  const release = world.onInterrupt(() => stop.abort())
  if (services.length > 0 && !flags.has('quiet') && !flags.has('json'))
    world.print(`stopping ${names}`)
  const [copied] = await Promise.allSettled([
    stopServices(given, services, stop.signal).then(() =>
      copy(given, move, services.length > 0, stop.signal),
    ),
  ])
  const isCopied = copied.status === 'fulfilled'
  const failures = await startServices(given, services, isCopied ? move : undefined)
  release()
  if (failures.length > 0) {
    const first = isCopied ? copied.value : messageOf(copied.reason)
    throw new SwarmError('failed-precondition', [first, ...failures].join('\n'))
  }
  if (!isCopied) throw copied.reason
  const changed = services.map((service) => ({
    Kind: 'service' as const,
    Action: 'update' as const,
    ID: textAt(service, 'ID'),
    Name: textAt(service, 'Spec', 'Name'),
  }))
  const isQuiet = flags.has('quiet') || flags.has('json')
  await waitForStack(given, changed, {
    isQuiet,
    timeoutMs: Number.POSITIVE_INFINITY,
    isRollback: false,
  })
  world.print(copied.value)
  if (services.length > 0)
    world.warn(
      `note: ${names} and later deployments of their stack use the volume in place of ${move.folder}. The folder stays on ${move.node} until you delete it.`,
    )
}

async function copy(
  given: Invocation,
  { name, node, folder }: Move,
  ReplacesFolder: boolean,
  signal: AbortSignal,
): Promise<string> {
  const { flags, client } = given
  const consent = {
    Replace: mayReplace(given, name),
    AllowInconsistent: flags.has('allow-inconsistent'),
  }
  const body = { Node: node, Folder: folder, ReplacesFolder, ...consent }
  const id = await sendChange(given, 'POST /volumes/:name/import', { name, body })
  try {
    return await awaitOperation(given, { name, id, signal })
  } catch (error) {
    await client.ask('POST /volumes/:name/cancel', { name, body: {} }).catch(() => undefined)
    throw signal.aborted ? refusal('the import was cancelled', 'cancelled') : error
  }
}

/** A job that has no schedule gets the volume when its stack is deployed. An update would run it. */
async function listUsers(client: Client, { node, folder }: Move): Promise<readonly Json[]> {
  const nodeId = await getNodeId(client, node)
  const users: Json[] = []
  for (const service of listAt(await client.get('/services'))) {
    const spec = at(service, 'Spec')
    if (listAt(spec, ...MOUNTS).every((mount) => findPart(mount, folder) === undefined)) continue
    const tasks = await listTasks(client, service)
    const live = tasks.filter(isLive).map((task) => textAt(task, 'NodeID'))
    const nodeIds = live.length > 0 ? live : tasks.map((task) => textAt(task, 'NodeID'))
    if (nodeIds.some(Boolean) && !nodeIds.includes(nodeId)) continue
    const isReplicated = replicasOf(service) !== undefined
    if (!isReplicated && live.length === 0 && extensionsOf<'spec'>(spec).Schedule === undefined)
      continue
    const name = textAt(spec, 'Name')
    if (at(spec, 'Mode', 'Global') !== undefined || live.some((id) => id !== nodeId))
      throw refusal(
        `service ${name} has a ${folder} on several nodes, and a volume has one home: run it only on ${node} first`,
      )
    if (!isReplicated && live.length > 0)
      throw refusal(`the job ${name} is using ${folder}: wait for its end`, 'failed-precondition')
    users.push(service)
  }
  return users
}

async function stopServices(
  given: Invocation,
  services: readonly Json[],
  signal: AbortSignal,
): Promise<void> {
  const { client, world } = given
  for (const service of services) await update(given, service, (spec) => withReplicas(spec, 0))
  for (const service of services)
    while ((await outlastOutage(world, () => listTasks(client, service))).some(isLive)) {
      if (signal.aborted) throw refusal('the import was cancelled', 'cancelled')
      await world.sleep(POLL_MS, signal)
    }
}

/** Returns a line for each service that has not started. Without `move`, they keep the folder. */
async function startServices(
  given: Invocation,
  services: readonly Json[],
  move: Move | undefined,
): Promise<readonly string[]> {
  const failures: string[] = []
  for (const service of services) {
    const replicas = replicasOf(service)
    if (move === undefined && replicas === undefined) continue
    try {
      await update(given, service, (spec) =>
        withReplicas(move ? withVolume(spec, move) : spec, replicas),
      )
    } catch (error) {
      const name = textAt(service, 'Spec', 'Name')
      const mounts = move ? listMountFlags(at(service, 'Spec'), move) : []
      const flags = replicas === undefined ? mounts : [...mounts, `--replicas ${replicas}`]
      const state = replicas === undefined ? 'still mounts the folder' : 'is still stopped'
      failures.push(
        `service ${name} ${state} (${messageOf(error)}): run "tsswarm service update ${flags.join(' ')} ${name}"`,
      )
    }
  }
  return failures
}

/** A service that only got its replicas back would write to the folder again. */
function listMountFlags(spec: Json, { name, folder }: Move): readonly string[] {
  return listAt(spec, ...MOUNTS).flatMap((mount) => {
    const part = findPart(mount, folder)
    if (part === undefined) return []
    const fields = [
      `type=volume,source=${name},target=${textAt(mount, 'Target')},volume-nocopy`,
      ...(part === '' ? [] : [`volume-subpath=${part}`]),
      ...(at(mount, 'ReadOnly') === true ? ['readonly'] : []),
    ]
    return `--mount-add ${quote(fields.join())}`
  })
}

async function update(
  { client, world }: Invocation,
  service: Json,
  change: (spec: Json) => Json,
): Promise<void> {
  const path = `/services/${textAt(service, 'ID')}`
  const send = async (): Promise<void> => {
    const now = await client.get(path)
    const query = { version: String(numberAt(now, 'Version', 'Index')) }
    await client.post(`${path}/update`, { query, body: change(at(now, 'Spec')) })
  }
  for (let attempt = 1; ; attempt++)
    try {
      return await outlastOutage(world, send)
    } catch (error) {
      // The managers write to a service too.
      if (attempt === 5 || isCode(error, 'unavailable')) throw error
    }
}

function withVolume(spec: Json, { name, folder }: Move): Json {
  const Labels = compact({ [FOLDER_LABEL]: folder, [STACK_LABEL]: at(spec, 'Labels', STACK_LABEL) })
  const mounts = listAt(spec, ...MOUNTS).map((mount) => {
    const part = findPart(mount, folder)
    if (part === undefined) return mount
    const VolumeOptions = compact({ NoCopy: true, Labels, Subpath: part || undefined })
    const [Target, ReadOnly] = [at(mount, 'Target'), at(mount, 'ReadOnly')]
    return compact({ Type: 'volume', Source: name, Target, ReadOnly, VolumeOptions })
  })
  return setAt(spec, MOUNTS, mounts)
}

function findPart(mount: Json, folder: string): string | undefined {
  return textAt(mount, 'Type') === 'bind' ? findSubpath(textAt(mount, 'Source'), folder) : undefined
}

function replicasOf(service: Json): Json {
  return at(service, 'Spec', ...REPLICAS)
}

function withReplicas(spec: Json, replicas: Json): Json {
  return at(spec, ...REPLICAS) === undefined ? spec : setAt(spec, REPLICAS, replicas)
}

async function listTasks(client: Client, service: Json): Promise<readonly Json[]> {
  const filters = encodeFilters({ service: [textAt(service, 'ID')] })
  return listAt(await client.get('/tasks', { filters }))
}

function isLive(task: Json): boolean {
  return LIVE_STATES.includes(textAt(task, 'Status', 'State'))
}
