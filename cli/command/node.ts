/**
 * `tsswarm node …` manages the nodes of the swarm. As in Docker, `inspect` and `ps` accept `self`
 * as a node name. It means the node whose daemon the CLI calls.
 */

import {
  flagAt,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { type Client, encodeFilters, retryOnConflict } from '../client.ts'
import { type CommandSpec, forEachArgument, type World } from '../command.ts'
import { filterFlag, readFilters } from '../filters.ts'
import { INSPECT_FLAGS, inspect } from '../inspect.ts'
import { editLabels } from '../service/label.ts'
import type { Colour } from '../text/colour.ts'
import {
  FORMAT_FLAG,
  NO_TRUNC_FLAG,
  printListing,
  QUIET_IDS_FLAG,
  sortByName,
  TASK_LIST_FLAGS,
} from '../text/list.ts'
import { capitalize } from '../text/table.ts'
import type { TemplateObject } from '../text/template.ts'
import { parseChoice, parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { reservationsCommand } from './reservations.ts'

const HEADINGS = {
  ID: 'ID',
  Self: '',
  Hostname: 'HOSTNAME',
  Status: 'STATUS',
  Availability: 'AVAILABILITY',
  ManagerStatus: 'MANAGER STATUS',
  TLSStatus: 'TLS STATUS',
  EngineVersion: 'ENGINE VERSION',
}

const lsCommand: CommandSpec = {
  name: 'ls',
  aliases: ['list'],
  summary: 'List nodes',
  args: '',
  flags: [
    filterFlag('id, label, node.label, membership, name or role'),
    FORMAT_FLAG,
    NO_TRUNC_FLAG,
    QUIET_IDS_FLAG,
  ],
  examples: [
    'tsswarm node ls',
    'tsswarm node ls --filter role=manager -q',
    "tsswarm node ls --format '{{.Hostname}}: {{.Status}}'",
  ],
  run: async ({ flags, world, client }) => {
    const filters = encodeFilters(readFilters(flags))
    const [reply, info] = await Promise.all([
      client.get('/nodes', { filters }),
      client.get('/info'),
    ])
    const nodes = sortByName(listAt(reply), 'Description', 'Hostname')
    printListing(world, flags, {
      rows: nodes.map((node) => rowOf(node, info)),
      headings: HEADINGS,
      columns: [
        {
          cell: '{{.ID}} {{if eq .Self true}}*{{else}} {{end}}',
          weight: 2,
          widthMin: 14,
          cut: 'id',
        },
        { cell: '{{.Hostname}}', weight: 6, widthMin: 12, cut: 'middle' },
        { cell: '{{.Status}}', weight: 5, colourOf },
        { cell: '{{.Availability}}', weight: 3, colourOf },
        { cell: '{{.ManagerStatus}}', weight: 4, colourOf },
        { cell: '{{.EngineVersion}}', weight: 1 },
      ],
      quiet: '{{.ID}}',
      raw: {
        node_id: 'ID',
        hostname: 'Hostname',
        status: 'Status',
        availability: 'Availability',
        manager_status: 'ManagerStatus',
      },
      configKey: 'nodesFormat',
      objects: nodes,
    })
  },
}

function rowOf(node: Json, info: Json): TemplateObject {
  return {
    ID: textAt(node, 'ID'),
    Self: textAt(node, 'ID') === textAt(info, 'Swarm', 'NodeID'),
    Hostname: textAt(node, 'Description', 'Hostname'),
    Status: capitalize(textAt(node, 'Status', 'State')),
    Availability: capitalize(textAt(node, 'Spec', 'Availability')),
    ManagerStatus: flagAt(node, 'ManagerStatus', 'Leader')
      ? 'Leader'
      : capitalize(textAt(node, 'ManagerStatus', 'Reachability')),
    TLSStatus: tlsStatus(node, info),
    EngineVersion: textAt(node, 'Description', 'Engine', 'EngineVersion'),
  }
}

function colourOf(text: string): Colour | undefined {
  if (/^(?:down|unreachable)$/i.test(text)) return 'red'
  if (/^(?:ready|active|leader|reachable)$/i.test(text)) return 'green'
  return text === '' ? undefined : 'yellow'
}

function tlsStatus(node: Json, info: Json): string {
  const own = objectAt(node, 'Description', 'TLSInfo')
  const cluster = objectAt(info, 'Swarm', 'Cluster', 'TLSInfo')
  if (textAt(own, 'TrustRoot') === '' || textAt(cluster, 'TrustRoot') === '') return 'Unknown'
  const isSame = ['TrustRoot', 'CertIssuerSubject', 'CertIssuerPublicKey'].every(
    (name) => textAt(own, name) === textAt(cluster, name),
  )
  return isSame ? 'Ready' : 'Needs Rotation'
}

const inspectCommand: CommandSpec = {
  name: 'inspect',
  summary: 'Show details of nodes',
  args: '<node...>',
  flags: INSPECT_FLAGS,
  examples: [
    'tsswarm node inspect self --pretty',
    "tsswarm node inspect worker1 --format '{{.Status.Addr}}'",
  ],
  run: async ({ args, flags, world, client }) => {
    const { formatNode } = await import('../pretty/node.ts')
    await inspect(world, flags, {
      refs: args,
      find: async (ref) => getNode(client, await resolveSelf(client, ref)),
      formatPretty: formatNode,
    })
  },
}

const psCommand: CommandSpec = {
  name: 'ps',
  summary: 'List tasks on nodes (default: this node)',
  args: '[node...]',
  flags: [filterFlag('id, name, label or desired-state'), ...TASK_LIST_FLAGS],
  examples: ['tsswarm node ps', 'tsswarm node ps worker1 --filter desired-state=running'],
  run: async ({ args, flags, world, client }) => {
    const filters = readFilters(flags)
    const tasks: Json[] = []
    let hasFound = false
    try {
      await forEachArgument(args.length === 0 ? ['self'] : args, async (ref) => {
        const node = await getNode(client, await resolveSelf(client, ref))
        hasFound = true
        const query = { filters: encodeFilters({ ...filters, node: [textAt(node, 'ID')] }) }
        tasks.push(...listAt(await client.get('/tasks', query)))
      })
    } finally {
      const { fetchNames, printTasks } = await import('../task-table.ts')
      if (hasFound) printTasks(world, flags, { tasks, names: await fetchNames(client) })
    }
  },
}

const updateCommand: CommandSpec = {
  name: 'update',
  summary: 'Update a node',
  args: '<node>',
  flags: [
    { flags: '--availability <STATE>', help: 'Node availability: active, pause or drain' },
    {
      flags: '--drain-deadline <DURATION>',
      help: 'Time until a drain stops all remaining tasks (default 1h)',
    },
    { flags: '--role <ROLE>', help: 'Node role: worker or manager' },
    { flags: '--label-add <KEY=VALUE>', help: 'Add or change a label', isList: true },
    { flags: '--label-rm <KEY>', help: 'Remove a label', isList: true },
  ],
  examples: [
    'tsswarm node update --availability drain worker1',
    'tsswarm node update --availability drain --drain-deadline 10m worker1',
    'tsswarm node update --label-add zone=a worker1',
  ],
  run: async ({ args, flags, world, client }) => {
    const ref = args[0] ?? ''
    const availability = flags.text('availability')
    const role = flags.text('role')
    const deadline = flags.text('drain-deadline')
    const { reply } = await updateNode(client, ref, (spec) => ({
      ...spec,
      ...(availability === undefined
        ? {}
        : {
            Availability: parseChoice(availability, 'availability', ['active', 'pause', 'drain']),
          }),
      ...(deadline === undefined
        ? {}
        : { DrainDeadline: parseDuration(deadline, 'drain-deadline') }),
      ...(role === undefined ? {} : { Role: parseChoice(role, 'role', ['worker', 'manager']) }),
      Labels: editLabels(spec['Labels'], {
        add: flags.list('label-add'),
        remove: flags.list('label-rm'),
      }),
    }))
    if (availability === 'drain' || role !== undefined) printWarnings(world, reply)
    world.print(flags.has('json') ? JSON.stringify({ ID: ref }) : ref)
  },
}

function roleCommand(command: {
  readonly name: string
  readonly role: 'worker' | 'manager'
  readonly summary: string
  readonly done: (ref: string) => string
}): CommandSpec {
  return {
    name: command.name,
    summary: command.summary,
    args: '<node...>',
    flags: [],
    examples: [`tsswarm node ${command.name} node2 node3`],
    run: ({ args, flags, world, client }) =>
      forEachArgument(args, async (ref) => {
        const { id, isChanged, reply } = await updateNode(client, ref, (spec) =>
          textAt(spec, 'Role') === command.role ? undefined : { ...spec, Role: command.role },
        )
        printWarnings(world, reply)
        const text = isChanged ? command.done(ref) : `Node ${ref} is already a ${command.role}.`
        world.print(flags.has('json') ? JSON.stringify({ ID: id, Changed: isChanged }) : text)
      }),
  }
}

const rmCommand: CommandSpec = {
  name: 'rm',
  aliases: ['remove'],
  summary: 'Remove nodes from the swarm',
  args: '<node...>',
  flags: [
    {
      flags: '-f, --force',
      help: 'Remove a node that is up, and move its tasks and volumes first',
    },
  ],
  examples: ['tsswarm node rm worker1', 'tsswarm node rm --force worker1'],
  run: ({ args, flags, world, client }) =>
    forEachArgument(args, async (ref) => {
      const force = flags.has('force') ? '1' : undefined
      printWarnings(world, await client.delete(`/nodes/${encodeURIComponent(ref)}`, { force }))
      world.print(flags.has('json') ? JSON.stringify({ ID: ref }) : ref)
    }),
}

export const nodeCommands: readonly CommandSpec[] = [
  lsCommand,
  inspectCommand,
  psCommand,
  reservationsCommand,
  updateCommand,
  roleCommand({
    name: 'promote',
    role: 'manager',
    summary: 'Promote nodes to managers',
    done: (ref) => `Node ${ref} promoted to a manager in the swarm.`,
  }),
  roleCommand({
    name: 'demote',
    role: 'worker',
    summary: 'Demote managers to workers',
    done: (ref) => `Manager ${ref} demoted in the swarm.`,
  }),
  rmCommand,
]

function printWarnings(world: World, reply: Json): void {
  for (const warning of textsAt(reply, 'Warnings')) world.warn(warning)
}

async function resolveSelf(client: Client, ref: string): Promise<string> {
  if (ref !== 'self') return ref
  const id = textAt(await client.get('/info'), 'Swarm', 'NodeID')
  if (id === '') throw usageError('node "self": this node is not part of a swarm')
  return id
}

function getNode(client: Client, ref: string): Promise<Json> {
  return client.get(`/nodes/${encodeURIComponent(ref)}`)
}

/** Changes a node's spec with `edit`. If `edit` returns undefined, the spec stays unchanged. */
function updateNode(
  client: Client,
  ref: string,
  edit: (spec: JsonObject) => JsonObject | undefined,
): Promise<{ readonly id: string; readonly isChanged: boolean; readonly reply: Json }> {
  return retryOnConflict(async () => {
    const node = await getNode(client, ref)
    const id = textAt(node, 'ID')
    const spec = edit(objectAt(node, 'Spec'))
    const reply =
      spec &&
      (await client.post(`/nodes/${encodeURIComponent(id)}/update`, {
        query: { version: String(numberAt(node, 'Version', 'Index')) },
        body: spec,
      }))
    return { id, isChanged: spec !== undefined, reply }
  })
}
