/**
 * `tsswarm service …`. This file contains each command's API calls and output. The code that builds
 * specs, shows progress and prints logs is in separate files, which are loaded on demand.
 */

import { formatCanaryParts } from '../../lib/docker/canary-label.ts'
import { isCode, refusal, SwarmError } from '../../lib/errors.ts'
import {
  at,
  type Json,
  labelsAt,
  listAt,
  numberAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import type { Input } from '../../rules/api/operations.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import { type Client, encodeFilters, retryOnConflict } from '../client.ts'
import {
  type CommandSpec,
  type Flags,
  forEachArgument,
  type Invocation,
  nameOfFlag,
  type World,
} from '../command.ts'
import { filterFlag, readFilters } from '../filters.ts'
import { withActions } from '../follow/action-commands.ts'
import { serviceFollowCommand } from '../follow/tag-command.ts'
import { forwardCommand } from '../forward/forward-command.ts'
import { noteBranches } from '../git/branches.ts'
import { INSPECT_FLAGS, inspect } from '../inspect.ts'
import { LOG_FLAGS } from '../log-flags.ts'
import { announceRoutes } from '../route/announce.ts'
import { runCommand, runsCommand } from '../schedule/commands.ts'
import { isScheduled, summarizeSchedule } from '../schedule/status.ts'
import { withClosedNote } from '../service/closed-ports.ts'
import { CREATE_FLAGS, REFUSED, UPDATE_FLAGS, WAIT_FLAGS } from '../service/flags.ts'
import { newHistoryCommand } from '../service/history.ts'
import { printNotes } from '../stack/print-notes.ts'
import {
  fetchNames,
  formatPortRanges,
  printTasks,
  warnOfWaits,
  withoutDigest,
} from '../task-table.ts'
import type { Colour } from '../text/colour.ts'
import {
  FORMAT_FLAG,
  labelFields,
  NO_TRUNC_FLAG,
  printListing,
  QUIET_IDS_FLAG,
  sortByName,
  TASK_LIST_FLAGS,
} from '../text/list.ts'
import { shortId } from '../text/table.ts'
import type { TemplateObject, TemplateValue } from '../text/template.ts'
import { usageError } from '../usage-error.ts'
import { pauseCommand, resumeCommand } from './service-pause.ts'

const createCommand: CommandSpec = {
  name: 'create',
  summary: 'Create a service',
  args: '<IMAGE> [COMMAND] [ARG...]',
  isPassThrough: true,
  flags: CREATE_FLAGS,
  refused: REFUSED,
  examples: [
    'tsswarm service create --name web --replicas 3 nginx:1.27',
    'tsswarm service create --name web -p target=80,published=8080,mode=host --mode global nginx:1.27',
    'tsswarm service create --detach --env-file .env --constraint node.labels.zone==a busybox sleep 1d',
    "tsswarm service create --name report --schedule '0 3 * * *' --timezone Europe/Berlin report:1",
    'tsswarm service create --name db --disconnect-stop-after 30s postgres:17',
    'tsswarm service create --name db --secret source=db-password,target=password,mode=0400 postgres:17',
  ],
  run: async ({ args, flags, world, client }) => {
    const { createSpec } = await import('../service/create-spec.ts')
    const { applyReferences } = await import('../service/reference.ts')
    const made = createSpec(flags, args, world)
    const { applyNetworks } = await import('../service/networks.ts')
    const referring = await applyReferences(client, made, flags, 'create')
    const connected = await applyNetworks(client, referring, flags, 'create')
    const headers = await authHeaders({ flags, image: args[0] ?? '', env: world.env })
    const { pinImage } = await import('../service/image-digest.ts')
    const isPinned = !flags.has('no-resolve-image')
    const spec = isPinned ? await pinImage({ client, world }, connected, headers) : connected
    if (flags.has('plan')) return planService({ flags, world, client }, { Spec: spec })
    const reply = await client.post('/services/create', { body: spec, headers })
    const id = textAt(reply, 'ID')
    printNotes(world, objectAt(reply), '')
    await finish(
      { flags, world, client },
      { id, ref: id, output: reply, skipsWatch: true, hasNewRoutes: flags.isGiven('route') },
    )
  },
}

const updateCommand: CommandSpec = {
  name: 'update',
  summary: 'Update a service',
  args: '<service>',
  flags: UPDATE_FLAGS,
  refused: REFUSED,
  examples: [
    'tsswarm service update --image nginx:1.28 web',
    'tsswarm service update --canary 10% --promote auto --image shop:2 shop',
    'tsswarm service update --autoscale min=2,max=10,cpu=0.5 web',
    'tsswarm service update --replicas 5 --env-add LOG=debug web',
    'tsswarm service update --update-parallelism 2 --update-delay 10s --force web',
    'tsswarm service update --secret-rm key-1 --secret-add source=key-2,target=key web',
  ],
  run: async ({ args, flags, world, client }) => {
    const ref = args[0] ?? ''
    if (flags.has('rollback')) {
      checkRollbackFlags(flags)
      await rollBack({ flags, world, client }, ref)
      return
    }
    const { editSpec } = await import('../service/edit-spec.ts')
    const { applyReferences } = await import('../service/reference.ts')
    const { applyNetworks } = await import('../service/networks.ts')
    const { pinImage } = await import('../service/image-digest.ts')
    const edit: Edit = async (spec) => {
      const changed = editSpec(spec, flags, world.env)
      const referring = await applyReferences(client, changed, flags, 'update')
      const edited = await applyNetworks(client, referring, flags, 'update')
      const image = textAt(edited, 'TaskTemplate', 'ContainerSpec', 'Image')
      const headers = await authHeaders({ flags, image, env: world.env })
      const isPinned = flags.isGiven('image') && !flags.has('no-resolve-image')
      return {
        spec: isPinned ? await pinImage({ client, world }, edited, headers) : edited,
        headers,
      }
    }
    const query = readCanary(flags)
    if (flags.has('plan')) {
      const service = await getService(client, ref)
      const { spec } = await edit(at(service, 'Spec'))
      return planService({ flags, world, client }, { ID: textAt(service, 'ID'), Spec: spec }, query)
    }
    const before = await findRevision({ flags, client }, ref)
    const { id, reply } = await updateService(client, ref, edit, query)
    printNotes(world, objectAt(reply), '')
    await finish(
      { flags, world, client },
      { id, ref, before, output: { ID: id }, hasNewRoutes: flags.isGiven('route-add') },
    )
  },
}

const rollbackCommand: CommandSpec = {
  name: 'rollback',
  summary: 'Return a service to the last version that worked',
  args: '<service>',
  flags: [
    {
      flags: '--revision <REVISION>',
      help: 'Return to this revision of "service history" instead',
    },
    ...WAIT_FLAGS,
  ],
  examples: ['tsswarm service rollback web', 'tsswarm service rollback --revision 3 web'],
  run: ({ args, flags, world, client }) =>
    rollBack({ flags, world, client }, args[0] ?? '', flags.text('revision')),
}

const promoteCommand: CommandSpec = {
  name: 'promote',
  summary: "Give a canary's version all tasks and requests",
  args: '<service>',
  flags: WAIT_FLAGS,
  examples: ['tsswarm service promote shop'],
  run: async ({ args, flags, world, client }) => {
    const ref = args[0] ?? ''
    const id = textAt(await getService(client, ref), 'ID')
    await client.ask('POST /services/:id/promote', { id })
    await finish({ flags, world, client }, { id, ref, output: { ID: id } })
  },
}

const scaleCommand: CommandSpec = {
  name: 'scale',
  summary: 'Set the number of replicas for services',
  args: '<service=replicas...>',
  flags: [{ flags: '-d, --detach', help: 'Exit without waiting for the services to converge' }],
  examples: ['tsswarm service scale web=5', 'tsswarm service scale web=5 worker=10'],
  run: async ({ args, flags, world, client }) => {
    const { parseCount } = await import('../text/units.ts')
    const { hasReplicas, setReplicas } = await import('../service/settings.ts')
    const wanted = new Map<string, number>()
    for (const text of args) {
      const at = text.lastIndexOf('=')
      if (at <= 0) throw usageError(`invalid scale specifier "${text}": use SERVICE=REPLICAS`)
      wanted.set(text.slice(0, at), parseCount(text.slice(at + 1), 'replicas'))
    }
    const scaled: { readonly ref: string; readonly id: string }[] = []
    const scale = async (ref: string, replicas: number): Promise<void> => {
      const { id, reply } = await updateService(client, ref, async (spec) => {
        if (!hasReplicas(spec))
          throw refusal(`${ref}: scale can only be used with replicated or replicated-job mode`)
        return { spec: setReplicas(spec, replicas), headers: {} }
      })
      printNotes(world, { Warnings: textsAt(reply, 'Warnings') }, '')
      scaled.push({ ref, id })
      const output = { ID: id, Replicas: replicas }
      world.print(flags.has('json') ? JSON.stringify(output) : `${ref} scaled to ${replicas}`)
    }
    try {
      await forEachArgument([...wanted.keys()], (ref) => scale(ref, wanted.get(ref) ?? 0))
    } finally {
      for (const service of scaled) {
        if (flags.has('detach')) continue
        const { awaitServiceVerdict } = await import('../service/verdict.ts')
        await awaitServiceVerdict(
          { world, client },
          { ...service, isQuiet: flags.has('json'), skipsWatch: true },
        )
      }
    }
  },
}

const HEADINGS = {
  ID: 'ID',
  Name: 'NAME',
  Mode: 'MODE',
  Replicas: 'REPLICAS',
  Image: 'IMAGE',
  Ports: 'PORTS',
  Labels: 'LABELS',
  Label: (key: TemplateValue) => String(key),
}

const lsCommand: CommandSpec = {
  name: 'ls',
  aliases: ['list'],
  summary: 'List services',
  args: '',
  flags: [filterFlag('id, label, mode or name'), FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG],
  examples: [
    'tsswarm service ls',
    'tsswarm service ls --filter mode=global -q',
    "tsswarm service ls --format '{{.Name}}: {{.Replicas}}'",
  ],
  run: async ({ flags, world, client }) => {
    const query = { filters: encodeFilters(readFilters(flags)), status: 'true' }
    printServices(world, flags, listAt(await client.get('/services', query)))
  },
}

export function printServices(world: World, flags: Flags, found: readonly Json[]): void {
  const services = sortByName(found, 'Spec', 'Name')
  printListing(world, flags, {
    rows: services.map((service) => rowOf(service, flags.has('no-trunc'), world)),
    headings: HEADINGS,
    columns: [
      { cell: '{{.ID}}', weight: 1 },
      { cell: '{{.Name}}', weight: 6, widthMin: 16, cut: 'middle' },
      { cell: '{{.Mode}}', weight: 2 },
      { cell: '{{.Replicas}}', weight: 5, colourOf: colourOfReplicas },
      { cell: '{{.Image}}', weight: 3, widthMin: 16, cut: 'middle' },
      { cell: '{{.Ports}}', weight: 4, widthMin: 32 },
    ],
    quiet: '{{.ID}}',
    raw: {
      id: 'ID',
      name: 'Name',
      mode: 'Mode',
      replicas: 'Replicas',
      image: 'Image',
      ports: 'Ports',
    },
    configKey: 'servicesFormat',
    objects: services,
  })
}

function rowOf(service: Json, isFull: boolean, { columns }: World): TemplateObject {
  const ports = formatPortRanges(listAt(service, 'Endpoint', 'Ports'))
  const max = numberAt(service, 'Spec', 'TaskTemplate', 'Placement', 'MaxReplicas')
  const image = textAt(service, 'Spec', 'TaskTemplate', 'ContainerSpec', 'Image')
  const running = numberAt(service, 'ServiceStatus', 'RunningTasks')
  const desired = numberAt(service, 'ServiceStatus', 'DesiredTasks')
  const canaries = extensionsOf<'service'>(service).Canary?.Tasks ?? 0
  return {
    ID: isFull ? textAt(service, 'ID') : shortId(textAt(service, 'ID')),
    Name: textAt(service, 'Spec', 'Name'),
    Mode: modeName(service),
    Replicas: `${running}/${desired}${max > 0 ? ` (max ${max} per node)` : ''}${completions(service)}${canaries > 0 ? ` (+${canaries} canary)` : ''}`,
    Image: isFull ? image : withoutDigest(image),
    Ports: withClosedNote(ports, service, columns !== undefined),
    ...labelFields(labelsAt(service, 'Spec', 'Labels')),
  }
}

/**
 * Returns the colour for a replica count such as `2/3`, or undefined if no replicas are desired.
 */
function colourOfReplicas(text: string): Colour | undefined {
  const [running = 0, desired = 0] = text.split(/[/ ]/, 2).map(Number)
  if (desired === 0) return undefined
  if (running === 0) return 'red'
  return running < desired ? 'yellow' : 'green'
}

function modeName(service: Json): string {
  const names = [
    ['Global', 'global'],
    ['ReplicatedJob', 'replicated job'],
    ['GlobalJob', 'global job'],
  ] as const
  return (
    names.find(([mode]) => at(service, 'Spec', 'Mode', mode) !== undefined)?.[1] ?? 'replicated'
  )
}

/**
 * Returns a job's progress, such as ` (2/5 completed)`, or an empty string if the service is not a
 * job.
 */
function completions(service: Json): string {
  if (at(service, 'JobStatus') === undefined) return ''
  if (isScheduled(service)) return ` (${summarizeSchedule(service)})`
  const done = numberAt(service, 'ServiceStatus', 'CompletedTasks')
  const job = at(service, 'Spec', 'Mode', 'ReplicatedJob')
  const total =
    job === undefined
      ? numberAt(service, 'ServiceStatus', 'DesiredTasks') + done
      : numberAt(job, 'TotalCompletions')
  return ` (${done}/${total} completed)`
}

const psCommand: CommandSpec = {
  name: 'ps',
  summary: 'List the tasks of services',
  args: '<service...>',
  flags: [filterFlag('id, name, node or desired-state'), ...TASK_LIST_FLAGS],
  examples: [
    'tsswarm service ps web',
    'tsswarm service ps --filter desired-state=running --no-trunc web',
    "tsswarm service ps --format '{{.Name}} {{.Node}} {{.CurrentState}}' web",
  ],
  run: async ({ args, flags, world, client }) => {
    const filters = await withSelf(client, readFilters(flags))
    const tasks: Json[] = []
    const ids: string[] = []
    try {
      await forEachArgument(args, async (ref) => {
        const service = await findService(client, ref)
        ids.push(textAt(service, 'ID'))
        const query = { filters: encodeFilters({ ...filters, service: [textAt(service, 'ID')] }) }
        tasks.push(...listAt(await client.get('/tasks', query)))
      })
    } finally {
      if (ids.length > 0) {
        const names = await fetchNames(client)
        printTasks(world, flags, { tasks, names })
        warnOfWaits(world, tasks, names, ids)
        await noteBranches({ world, client }, tasks)
      }
    }
  },
}

async function withSelf(
  client: Client,
  filters: Readonly<Record<string, readonly string[]>>,
): Promise<Readonly<Record<string, readonly string[]>>> {
  const nodes = filters['node'] ?? []
  if (!nodes.includes('self')) return filters
  const own = textAt(await client.get('/info'), 'Swarm', 'NodeID')
  return { ...filters, node: nodes.map((node) => (node === 'self' ? own : node)) }
}

const inspectCommand: CommandSpec = {
  name: 'inspect',
  summary: 'Show details of services',
  args: '<service...>',
  flags: INSPECT_FLAGS,
  examples: [
    'tsswarm service inspect --pretty web',
    "tsswarm service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' web",
  ],
  run: async ({ args, flags, world, client }) => {
    const { formatService } = await import('../pretty/service.ts')
    const networks = flags.has('pretty') ? listAt(await client.get('/networks')) : []
    const names = new Map(networks.map((each) => [textAt(each, 'Id'), textAt(each, 'Name')]))
    await inspect(world, flags, {
      refs: args,
      find: (ref) => client.get(`/services/${encodeURIComponent(ref)}`, { insertDefaults: 'true' }),
      formatPretty: (service) => formatService(service, names),
      configKey: 'serviceInspectFormat',
    })
  },
}

const rmCommand: CommandSpec = {
  name: 'rm',
  aliases: ['remove'],
  summary: 'Remove services',
  args: '<service...>',
  flags: [],
  examples: ['tsswarm service rm web'],
  run: ({ args, flags, world, client }) =>
    forEachArgument(args, async (ref) => {
      const reply = await client.delete(`/services/${encodeURIComponent(ref)}`)
      for (const warning of textsAt(reply, 'Warnings')) world.warn(`warning: ${warning}`)
      world.print(flags.has('json') ? JSON.stringify({ ID: ref }) : ref)
    }),
}

const logsCommand: CommandSpec = {
  name: 'logs',
  summary: 'Show the logs of a service or task',
  args: '<service|task>',
  flags: [
    ...LOG_FLAGS,
    { flags: '--details', help: 'Show extra details from the log driver' },
    { flags: '--no-resolve', help: 'Show IDs instead of names' },
    { flags: '--no-task-ids', help: 'Do not show task IDs' },
    { flags: '--no-trunc', help: 'Do not truncate task IDs' },
    { flags: '--raw', help: 'Show log lines without formatting' },
    { flags: '--run <NUMBER>', help: 'Only show this run of a scheduled job, or last' },
  ],
  examples: [
    'tsswarm service logs -f web',
    'tsswarm service logs --tail 20 --since 10m web',
    "tsswarm service logs --grep 'order 4711' web",
  ],
  run: async (invocation) => {
    const { printLogs } = await import('../service/logs.ts')
    await printLogs(invocation)
  },
}

export const serviceCommands: readonly CommandSpec[] = [
  createCommand,
  ...withActions(serviceFollowCommand, 'service'),
  forwardCommand,
  newHistoryCommand('service', 'web'),
  inspectCommand,
  logsCommand,
  lsCommand,
  pauseCommand,
  promoteCommand,
  psCommand,
  resumeCommand,
  rmCommand,
  rollbackCommand,
  runCommand,
  runsCommand,
  scaleCommand,
  updateCommand,
]

/**
 * Throws a usage error if `--rollback` is combined with other flags, as Docker does. Flags that
 * only control waiting, such as `--detach`, are allowed.
 */
function checkRollbackFlags(flags: Flags): void {
  const others = UPDATE_FLAGS.filter((flag) => flag.flags !== '--rollback')
    .filter((flag) => !WAIT_FLAGS.includes(flag))
    .map((flag) => nameOfFlag(flag.flags))
    .filter((name) => flags.isGiven(name))
  if (others.length > 0)
    throw usageError(`other flags may not be combined with --rollback: --${others.join(', --')}`)
}

async function rollBack(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  ref: string,
  revision?: string,
): Promise<void> {
  if (revision !== undefined && !/^[1-9]\d*$/.test(revision))
    throw usageError(
      `invalid argument "${revision}" for "--revision": use a number from "tsswarm service history"`,
    )
  const { id, reply } = await updateService(client, ref, async (spec) => ({ spec, headers: {} }), {
    rollback: revision ?? 'previous',
  })
  printNotes(world, objectAt(reply), '')
  await finish({ flags, world, client }, { id, ref, output: { ID: id }, isRollback: true })
}

/** Prints the service's ID, and then its progress unless `--detach` was given. */
async function finish(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  done: {
    readonly id: string
    readonly ref: string
    readonly output: Json
    readonly isRollback?: boolean
    readonly skipsWatch?: boolean
    readonly before?: number | undefined
    readonly hasNewRoutes?: boolean
  },
): Promise<void> {
  world.print(flags.has('json') ? JSON.stringify(done.output) : done.ref)
  if (flags.has('detach')) return
  const { awaitServiceVerdict } = await import('../service/verdict.ts')
  const isQuiet = flags.has('quiet') || flags.has('json')
  await awaitServiceVerdict({ world, client }, { ...done, isQuiet })
  if (done.hasNewRoutes) await announceRoutes({ flags, world, client }, [done.id])
}

/** Returns the service's newest revision, by which the wait tells its own change from earlier ones. */
async function findRevision(
  { flags, client }: Pick<Invocation, 'flags' | 'client'>,
  id: string,
): Promise<number | undefined> {
  if (flags.has('detach')) return undefined
  return (await client.ask('GET /services/:id/history', { id }))[0]?.Revision
}

function getService(client: Client, ref: string): Promise<Json> {
  return client.get(`/services/${encodeURIComponent(ref)}`)
}

/**
 * Fetches a service by name or ID. If it does not exist, the error message matches that of `docker
 * service ps`.
 */
async function findService(client: Client, ref: string): Promise<Json> {
  try {
    return await getService(client, ref)
  } catch (error) {
    if (isCode(error, 'not-found'))
      throw new SwarmError('not-found', `no such service: ${ref}`, { cause: error })
    throw error
  }
}

async function planService(
  { flags, world, client }: Pick<Invocation, 'flags' | 'world' | 'client'>,
  body: Input<'POST /services/plan'>['body'],
  query: Query = {},
): Promise<void> {
  const { printPlan } = await import('../stack/print-plan.ts')
  const plan = await client.ask('POST /services/plan', { body }, { query })
  printPlan({ flags, world }, plan, 'service')
}

type Query = Readonly<Record<string, string>>

/** Returns the query that asks for a canary, or changes one. The managers check the values. */
function readCanary(flags: Flags): Query {
  const parts = {
    share: flags.text('canary'),
    promote: flags.text('promote'),
    observe: flags.text('promote-after'),
    requests: flags.text('promote-requests'),
  }
  if (parts.share === '') throw usageError('--canary needs a share of the requests, such as 10%')
  const canary = formatCanaryParts(parts)
  return canary === '' ? {} : { canary }
}

type Edit = (spec: Json) => Promise<{
  readonly spec: Json
  readonly headers: Readonly<Record<string, string>>
}>

function updateService(
  client: Client,
  ref: string,
  edit: Edit,
  query: Query = {},
): Promise<{ readonly id: string; readonly reply: Json }> {
  return retryOnConflict(async () => {
    const service = await getService(client, ref)
    const id = textAt(service, 'ID')
    const { spec, headers } = await edit(at(service, 'Spec'))
    const reply = await client.post(`/services/${encodeURIComponent(id)}/update`, {
      query: {
        version: String(numberAt(service, 'Version', 'Index')),
        registryAuthFrom: 'spec',
        ...query,
      },
      headers,
      body: spec,
    })
    return { id, reply }
  })
}

async function authHeaders(given: {
  readonly flags: Flags
  readonly image: string
  readonly env: Readonly<Record<string, string | undefined>>
}): Promise<Readonly<Record<string, string>>> {
  if (!given.flags.has('with-registry-auth')) return {}
  const { findRegistryAuth } = await import('../service/registry-auth.ts')
  const auth = findRegistryAuth(given.image, given.env)
  return auth === '' ? {} : { 'X-Registry-Auth': auth }
}
