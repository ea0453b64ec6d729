/**
 * The `tsswarm stack …` commands. A stack is an application described by a Compose file.
 * `lib/compose` reads the files, and `rules/stack` converts them to cluster objects.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type Json, listAt } from '../../lib/json/json.ts'
import { encodeFilters } from '../client.ts'
import { type CommandSpec, type FlagSpec, type Flags, readFlag } from '../command.ts'
import { YES_FLAG } from '../confirm.ts'
import { filterFlag, readFilters } from '../filters.ts'
import { withActions } from '../follow/action-commands.ts'
import { noteBranches } from '../git/branches.ts'
import { stackFollowCommand } from '../git/command.ts'
import { inGroups } from '../help-groups.ts'
import { LOG_FLAGS } from '../log-flags.ts'
import { newHistoryCommand } from '../service/history.ts'
import { envCommands } from '../stack/env-commands.ts'
import { expireCommand, formatExpiry, keepCommand, passwordCommand } from '../stack/previews.ts'
import { PROJECT_FLAGS, readProject } from '../stack/project-flags.ts'
import { rmCommand } from '../stack/remove-command.ts'
import { STACK_ROUTE_FLAGS } from '../stack/route-flags.ts'
import { WAIT_FLAGS } from '../stack/wait-flags.ts'
import { fetchNames, printTasks, warnOfWaits } from '../task-table.ts'
import {
  FORMAT_FLAG,
  NO_TRUNC_FLAG,
  printListing,
  QUIET_IDS_FLAG,
  QUIET_NAMES_FLAG,
  sortByName,
  TASK_LIST_FLAGS,
} from '../text/list.ts'
import { parseCount } from '../text/units.ts'
import { AT_FLAG, newTimelineCommands } from '../timeline/commands.ts'
import { usageError } from '../usage-error.ts'

const PREVIEW_FLAGS = 'expires make-preview data-* allow-* public'

const DEPLOY_FLAGS: readonly FlagSpec[] = [
  ...STACK_ROUTE_FLAGS,
  { flags: '--rebuild', help: 'Build images even if their files have not changed' },
  { flags: '--no-build', help: 'Use existing images instead of building' },
  { flags: '--traefik', help: 'Turn Traefik labels into routes' },
  { flags: '--prune', help: 'Remove services that are no longer in the Compose files' },
  {
    flags: '--leave-volume <NAME>',
    help: 'Confirm that services start without the data of this volume',
    isList: true,
  },
  {
    flags: '--expires <DURATION>',
    help: 'Make a preview, which removes itself and its new volumes after this time, such as 3d',
  },
  {
    flags: '--data-from <STACK>',
    help: "Give a new preview copies of this stack's volumes, and no way to the outside",
  },
  {
    flags: '--data-at <TIME|POINT>',
    help: "Copy the data as it was then, such as '2 hours ago' (default: the newest point)",
  },
  { flags: '--allow-outbound', help: 'Let a new preview with data reach the outside' },
  { flags: '--allow-uncleaned', help: 'Let a new preview get copies that no cleaning job mounts' },
  { flags: '--allow-inconsistent', help: 'Let a new preview get copies from different instants' },
  { flags: '--allow-shared', help: 'Let a preview use external volumes, networks and secrets' },
  { flags: '--public', help: 'Let visitors see copied data without a password' },
  { flags: '--make-preview', help: 'Let --expires apply to a stack that exists' },
  {
    flags: '--expect <REVISION>',
    help: 'Fail unless the stack is at this revision (0: a new stack)',
  },
  {
    flags: '--resolve-image <WHEN>',
    help: 'When to look up image digests: always, changed or never',
  },
  {
    flags: '--with-registry-auth',
    help: 'Send registry credentials from docker login to the nodes',
  },
]

const configCommand: CommandSpec = {
  name: 'config',
  summary: 'Validate Compose files and print the merged result',
  args: '',
  flags: [
    ...PROJECT_FLAGS,
    { flags: '-p, --project-name <NAME>', help: 'Project name' },
    { flags: '--format <FORMAT>', help: 'Output format: yaml or json (default yaml)' },
    { flags: '-q, --quiet', help: 'Only validate the files' },
  ],
  refused: { 'skip-interpolation': 'variables are always replaced with their values' },
  examples: [
    'tsswarm stack config',
    'tsswarm stack config -f compose.yaml -f compose.prod.yaml --profile debug',
    'tsswarm stack config -f compose.yaml --format json',
  ],
  run: async ({ flags, world }) => {
    const format = flags.has('json') ? 'json' : (flags.text('format') ?? 'yaml')
    if (format !== 'json' && format !== 'yaml')
      throw usageError(`invalid argument "${format}" for "--format": use yaml or json`)
    const { project } = await readProject({ flags, world }, flags.text('project-name'))
    if (flags.has('quiet')) return
    const { formatModel } = await import('../../rules/stack/format-model.ts')
    world.print(formatModel(project.model, format))
  },
}

const deployCommand: CommandSpec = {
  name: 'deploy',
  aliases: ['up'],
  summary: 'Create or update a stack from Compose files',
  args: '[STACK]',
  flags: inGroups(
    { Routes: 'route* traefik', Previews: PREVIEW_FLAGS, Failures: 'atomic no-rollback timeout' },
    [
      ...PROJECT_FLAGS,
      ...DEPLOY_FLAGS,
      { flags: '--plan', help: 'Only show what would change, like tsswarm stack plan' },
      { flags: '--no-store-files', help: 'Do not store the Compose files with the revision' },
      {
        flags: '--atomic',
        help: 'Undo the deployment after any failure, and remove a new stack that fails',
      },
      { flags: '--no-rollback', help: 'Keep a failed deployment' },
      ...WAIT_FLAGS,
    ],
  ),
  examples: [
    'tsswarm stack deploy',
    'tsswarm stack deploy --route web=shop.example.com shop',
    'tsswarm stack deploy --expires 3d --route web=pr-42.preview.example.com shop-pr-42',
    'tsswarm stack deploy --expires 3d --data-from shop shop-pr-42',
    'tsswarm stack deploy -f compose.yaml --prune shop',
    'tsswarm stack deploy -f compose.yaml --timeout 10m --expect 3 shop',
    'tsswarm stack deploy -f compose.yaml --atomic --timeout 10m shop',
  ],
  run: async (invocation) => {
    const { deployStack } = await import('../stack/deploy.ts')
    await deployStack(invocation, { isPlan: invocation.flags.has('plan') })
  },
}

const planCommand: CommandSpec = {
  name: 'plan',
  summary: 'Show what a deployment would change (exit code 2 if there are changes)',
  args: '[STACK]',
  flags: inGroups({ Previews: PREVIEW_FLAGS }, [...PROJECT_FLAGS, ...DEPLOY_FLAGS]),
  examples: ['tsswarm stack plan', 'tsswarm stack plan -f compose.yaml --prune shop'],
  run: async (invocation) => {
    const { deployStack } = await import('../stack/deploy.ts')
    await deployStack(invocation, { isPlan: true })
  },
}

const rollbackCommand: CommandSpec = {
  name: 'rollback',
  summary: 'Redeploy an earlier revision of a stack, or go back with its data',
  args: '<stack>',
  flags: [
    {
      flags: '--revision <REVISION>',
      help: 'Revision to roll back to (default: the last one that worked)',
    },
    { flags: '--with-data', help: 'Return the volumes too, to just before the last deployment' },
    AT_FLAG,
    YES_FLAG,
    ...WAIT_FLAGS,
  ],
  examples: [
    'tsswarm stack rollback shop',
    'tsswarm stack rollback --revision 3 shop',
    'tsswarm stack rollback --with-data shop',
    "tsswarm stack rollback --with-data --at '10 minutes ago' shop",
  ],
  run: async (given) => {
    const { args, flags, world, client } = given
    const input = { name: args[0] ?? '', revision: readFlag(flags, 'revision', parseCount) }
    if (flags.has('with-data')) {
      const { goBack } = await import('../timeline/go-back.ts')
      return goBack(given, { kind: 'stack', name: input.name }, input.revision)
    }
    if (flags.isGiven('at')) throw usageError('--at needs --with-data: without it, use --revision')
    const { changeStack } = await import('../stack/change-stack.ts')
    const send = async () => {
      // The rollback itself reports a missing stack or permission.
      const history =
        input.revision === undefined
          ? await client.ask('GET /stacks/:name/history', { name: input.name }).catch(() => [])
          : []
      const at = history.findIndex(({ RollbackTarget }) => RollbackTarget)
      const { listDeployed } = await import('../stack/deployed-specs.ts')
      const { undoRolledBack } = await import('../stack/folders/merge-label.ts')
      const before = await listDeployed(client, input.name).catch(() => [])
      const reply = await client.ask('POST /stacks/:name/rollback', input)
      if (before.length > 0)
        await undoRolledBack(given, before, await listDeployed(client, input.name))
      const skipped = history
        .slice(1, Math.max(0, at))
        .map((each) => `${each.Revision} (${each.Result})`)
      if (skipped.length > 0)
        world.warn(
          `note: this returns to revision ${history[at]?.Revision}, and skips ${skipped.join(', ')}: --revision chooses another`,
        )
      return reply
    }
    await changeStack({ flags, world, client }, send, { isRollback: true })
  },
}

const exportCommand: CommandSpec = {
  name: 'export',
  summary: 'Print a Compose file for a running stack',
  args: '<stack>',
  flags: [
    { flags: '--original', help: 'Print the Compose files as they were deployed' },
    { flags: '--revision <REVISION>', help: 'Revision for --original (default: the newest)' },
  ],
  examples: [
    'tsswarm stack export shop > compose.yaml',
    'tsswarm stack export --original --revision 3 shop',
  ],
  run: async (invocation) => {
    const { exportStack } = await import('../stack/export.ts')
    await exportStack(invocation)
  },
}

const logsCommand: CommandSpec = {
  name: 'logs',
  summary: 'Show logs from all or selected services in a stack',
  args: '<stack> [service...]',
  flags: LOG_FLAGS,
  examples: [
    'tsswarm stack logs -f shop',
    'tsswarm stack logs --tail 20 --since 10m shop web db',
    'tsswarm stack logs --grep timeout --since 24h shop',
  ],
  run: async (invocation) => {
    const { printStackLogs } = await import('../stack/logs.ts')
    await printStackLogs(invocation)
  },
}

const lsCommand: CommandSpec = {
  name: 'ls',
  aliases: ['list'],
  summary: 'List stacks',
  args: '',
  flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_NAMES_FLAG],
  examples: ['tsswarm stack ls', "tsswarm stack ls --format '{{.Name}}: {{.Services}}'"],
  run: async ({ flags, world, client }) => {
    const stacks = sortByName(await client.ask('GET /stacks', {}), 'Name')
    printListing(world, flags, {
      rows: stacks.map((stack) => ({
        Name: stack.Name,
        Services: String(stack.Services),
        Revision: stack.Revision === 0 ? '' : String(stack.Revision),
        Expires: formatExpiry(stack.Preview, world.nowMs()),
      })),
      headings: { Name: 'NAME', Services: 'SERVICES', Revision: 'REVISION', Expires: 'EXPIRES' },
      columns: [
        { cell: '{{.Name}}', weight: 6, widthMin: 16, cut: 'middle' },
        { cell: '{{.Services}}', weight: 1 },
        { cell: '{{.Revision}}', weight: 1 },
        ...(stacks.some(({ Preview }) => Preview) ? [{ cell: '{{.Expires}}', weight: 2 }] : []),
      ],
      quiet: '{{.Name}}',
      raw: { name: 'Name', services: 'Services', revision: 'Revision' },
      configKey: 'stacksFormat',
      objects: stacks,
    })
  },
}

/** Returns the user's filters, limited to the objects of one stack. */
function encodeStackFilters(flags: Flags, [stack = '']: readonly string[]): string | undefined {
  const given = readFilters(flags)
  return encodeFilters({ ...given, label: [...(given['label'] ?? []), `${STACK_LABEL}=${stack}`] })
}

const psCommand: CommandSpec = {
  name: 'ps',
  summary: 'List the tasks in a stack',
  args: '<stack>',
  flags: [filterFlag('id, label, name, node or desired-state'), ...TASK_LIST_FLAGS],
  examples: ['tsswarm stack ps shop', 'tsswarm stack ps --filter desired-state=running shop'],
  run: async ({ args, flags, world, client }) => {
    const tasks = listAt(await client.get('/tasks', { filters: encodeStackFilters(flags, args) }))
    if (tasks.length === 0) throw nothingFound(args[0])
    const names = await fetchNames(client)
    printTasks(world, flags, { tasks, names })
    warnOfWaits(world, tasks, names)
    await noteBranches({ world, client }, tasks)
  },
}

const servicesCommand: CommandSpec = {
  name: 'services',
  summary: 'List the services in a stack',
  args: '<stack>',
  flags: [filterFlag('id, label or name'), FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG],
  examples: ['tsswarm stack services shop'],
  run: async ({ args, flags, world, client }) => {
    const { printServices } = await import('./service.ts')
    const filters = encodeStackFilters(flags, args)
    const services: readonly Json[] = listAt(
      await client.get('/services', { filters, status: 'true' }),
    )
    if (services.length === 0) throw nothingFound(args[0])
    printServices(world, flags, services)
  },
}

export const stackCommands: readonly CommandSpec[] = [
  configCommand,
  deployCommand,
  expireCommand,
  exportCommand,
  ...withActions(stackFollowCommand, 'stack'),
  newHistoryCommand('stack', 'shop'),
  keepCommand,
  passwordCommand,
  logsCommand,
  lsCommand,
  planCommand,
  psCommand,
  rmCommand,
  rollbackCommand,
  servicesCommand,
  ...newTimelineCommands('stack', 'shop'),
  ...envCommands,
]

function nothingFound(name = ''): Error {
  return new Error(`nothing found in stack: ${name}`)
}
