/** Lists the services that follow a tag, and pauses, resumes or checks them. */

import { MINUTE_MS } from '../../lib/clock.ts'
import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { IMAGE } from '../../lib/docker/spec-paths.ts'
import { refusal } from '../../lib/errors.ts'
import { type Json, listAt, textAt } from '../../lib/json/json.ts'
import { extensionsOf, type FollowingJson } from '../../rules/docker/extensions.ts'
import { type Client, encodeFilters } from '../client.ts'
import { forEachArgument, type Invocation } from '../command.ts'
import { awaitServiceVerdict } from '../service/verdict.ts'
import { printListing, sortByName } from '../text/list.ts'

/** The last part of the operation's path. */
export type FollowAction = 'pause' | 'resume' | 'check'

const POLL_MS = 200
const CHECK_MAX_MS = 10 * MINUTE_MS

export async function runAction(invocation: Invocation, action: FollowAction): Promise<void> {
  const { args, flags, client } = invocation
  const retry = action === 'resume' && flags.has('retry')
  await forEachArgument(args, async (ref) => {
    const before = await getService(client, ref)
    await client.ask(`POST /services/:id/follow/${action}`, {
      id: textAt(before, 'ID'),
      retry,
    })
    if (action !== 'pause' && !flags.has('detach')) await awaitCheck(invocation, before, action)
    else printResult(invocation, await getService(client, ref), ref)
  })
}

/** Waits for the result of a check, and for the deployment that it begins. */
async function awaitCheck(
  invocation: Invocation,
  before: Json,
  action: FollowAction,
): Promise<void> {
  const { flags, world, client } = invocation
  const [id, name] = [textAt(before, 'ID'), textAt(before, 'Spec', 'Name')]
  const isQuiet = flags.has('quiet') || flags.has('json')
  const service = await pollUntilChecked(invocation, id, isQuiet)
  const { State: state, Message: message = '', Failed = [], Deployed = '' } = followingOf(service)
  if (state === 'failing' || state === 'denied')
    throw refusal(`service ${name} cannot follow: ${message}`, 'failed-precondition')
  // A broken image can be rolled back between two polls.
  const isRetried = action === 'resume' && flags.has('retry') && Failed.length > 0
  const isNew = Deployed !== (followingOf(before).Deployed ?? '')
  if (isNew || isRetried || state === 'deploying') {
    printResult(invocation, service, `${name}: deploying ${Deployed}`)
    return awaitServiceVerdict({ world, client }, { id, ref: name, isQuiet })
  }
  if (action === 'check' && followingOf(service).HeldBy === 'failure')
    throw refusal(`service ${name}: ${message}`, 'failed-precondition')
  const image = textAt(service, 'Spec', ...IMAGE)
  printResult(invocation, service, `${name}: ${message || `${image} is current`}`)
}

async function pollUntilChecked(
  { world, client }: Invocation,
  id: string,
  isQuiet: boolean,
): Promise<Json> {
  const untilMs = world.nowMs() + CHECK_MAX_MS
  for (let shown = ''; ; await world.sleep(POLL_MS, new AbortController().signal)) {
    const service = await getService(client, id)
    const { Message: message = '', Checking: isChecking, Source, HeldBy } = followingOf(service)
    if (!isChecking && HeldBy !== 'update') return service
    const line = isChecking ? `checking ${Source}` : message
    if (line !== shown && !isQuiet) world.warn(line)
    shown = line
    if (world.nowMs() > untilMs)
      throw refusal(
        `there is no result after ten minutes (${line}): see "tsswarm service follow" later`,
        'deadline-exceeded',
      )
  }
}

/** Returns nothing for a service that follows no tag, or no longer does. */
function followingOf(service: Json): Partial<FollowingJson> {
  return extensionsOf<'service'>(service).Following ?? {}
}

function printResult({ flags, world }: Invocation, service: Json, line: string): void {
  if (flags.has('json')) world.print(JSON.stringify(toObject(service)))
  else world.print(flags.has('quiet') ? textAt(service, 'Spec', 'Name') : line)
}

export async function listFollowing({ args, flags, world, client }: Invocation): Promise<void> {
  const filters = encodeFilters({ label: [FOLLOW_LABEL] })
  const found =
    args.length === 0
      ? listAt(await client.get('/services', { filters })).filter(isFollowing)
      : await Promise.all(args.map((ref) => getService(client, ref)))
  const name = textAt(
    found.find((service) => !isFollowing(service)),
    'Spec',
    'Name',
  )
  if (name !== '')
    throw refusal(
      `service ${name} follows no tag: begin with "tsswarm service update --follow tag ${name}"`,
    )
  const services = sortByName(found, 'Spec', 'Name')
  printListing(world, flags, {
    rows: services.map((service) => {
      const image = textAt(service, 'Spec', ...IMAGE)
      const { Source = '', State = '', Owner, Message = '' } = followingOf(service)
      return {
        Name: textAt(service, 'Spec', 'Name'),
        Source,
        Version: flags.has('no-trunc') ? image : formatVersion(image),
        State,
        Owner: Owner || '-',
        Message,
      }
    }),
    headings: {
      Name: 'NAME',
      Source: 'FOLLOWS',
      Version: 'VERSION',
      State: 'STATE',
      Owner: 'OWNER',
      Message: 'MESSAGE',
    },
    columns: [
      { cell: '{{.Name}}', weight: 6, widthMin: 16, cut: 'middle' },
      { cell: '{{.Source}}', weight: 3, widthMin: 16, cut: 'middle' },
      { cell: '{{.Version}}', weight: 2 },
      { cell: '{{.State}}', weight: 5 },
      { cell: '{{.Owner}}', weight: 1 },
      { cell: '{{.Message}}', weight: 4, widthMin: 16 },
    ],
    quiet: '{{.Name}}',
    raw: {
      name: 'Name',
      source: 'Source',
      version: 'Version',
      state: 'State',
      owner: 'Owner',
      message: 'Message',
    },
    configKey: 'followingsFormat',
    objects: services.map(toObject),
  })
}

/** Returns the tag of an image, with the first digits of its digest. */
function formatVersion(image: string): string {
  const [name = '', digest] = image.split(/@sha\d+:/)
  const tag = /:([^:/]+)$/.exec(name)?.[1] ?? 'latest'
  return digest === undefined ? tag : `${tag}@${digest.slice(0, 12)}`
}

function toObject(service: Json): Json {
  return {
    ID: textAt(service, 'ID'),
    Name: textAt(service, 'Spec', 'Name'),
    Image: textAt(service, 'Spec', ...IMAGE),
    Following: extensionsOf<'service'>(service).Following,
  }
}

function isFollowing(service: Json): boolean {
  return extensionsOf<'service'>(service).Following !== undefined
}

function getService(client: Client, ref: string): Promise<Json> {
  return client.get(`/services/${encodeURIComponent(ref)}`)
}
