/**
 * The commands `tsswarm config …` and `tsswarm secret …`. Configs and secrets use the same code,
 * with different API paths. The value of a secret is never shown.
 */

import { labelsAt, listAt, numberAt, objectAt, textAt, timeAt } from '../../lib/json/json.ts'
import { encodeFilters, retryOnConflict } from '../client.ts'
import { type CommandSpec, forEachArgument, type World } from '../command.ts'
import { confirmIfInteractive, listPresent, YES_FLAG } from '../confirm.ts'
import { filterFlag, readFilters } from '../filters.ts'
import { INSPECT_FLAGS, inspect } from '../inspect.ts'
import { readAll } from '../read-all.ts'
import { editLabels, parseLabels } from '../service/label.ts'
import { formatAgo } from '../text/ago.ts'
import {
  FORMAT_FLAG,
  labelFields,
  NO_TRUNC_FLAG,
  printListing,
  QUIET_IDS_FLAG,
  sortByName,
} from '../text/list.ts'
import { readBytes } from '../text/read-text.ts'
import type { TemplateValue } from '../text/template.ts'
import { usageError } from '../usage-error.ts'

type Kind = 'config' | 'secret'

const NO_DRIVERS = 'secret plugins are not available'

const HEADINGS = {
  ID: 'ID',
  Name: 'NAME',
  CreatedAt: 'CREATED',
  UpdatedAt: 'UPDATED',
  Labels: 'LABELS',
  Label: (key: TemplateValue) => String(key),
}

export const configCommands: readonly CommandSpec[] = commandsOf('config')
export const secretCommands: readonly CommandSpec[] = commandsOf('secret')

function commandsOf(kind: Kind): readonly CommandSpec[] {
  return [
    createCommand(kind),
    updateCommand(kind),
    lsCommand(kind),
    inspectCommand(kind),
    rmCommand(kind),
  ]
}

function createCommand(kind: Kind): CommandSpec {
  return {
    name: 'create',
    summary: `Create a ${kind} from a file or standard input`,
    args: kind === 'secret' ? '<name> [file]' : '<name> <file>',
    flags: [
      { flags: '-l, --label <KEY=VALUE>', help: `Set a label on the ${kind}`, isList: true },
      {
        flags: '--template-driver <KIND>',
        help: 'Template driver: golang renders the data as a Go template for each task',
      },
    ],
    refused: kind === 'secret' ? { driver: NO_DRIVERS, '-d': NO_DRIVERS } : {},
    examples: [
      `tsswarm ${kind} create app.conf ./app.conf`,
      `printf %s "$VALUE" | tsswarm ${kind} create app.conf -`,
    ],
    run: async ({ args, flags, world, client }) => {
      const [name = '', file = '-'] = args
      const data = await readData(world, file)
      const kindOfTemplate = flags.text('template-driver')
      const reply = await client.post(`/${kind}s/create`, {
        body: {
          Name: name,
          Labels: parseLabels(flags.list('label'), 'label'),
          Data: data.toString('base64'),
          ...(kindOfTemplate !== undefined && { Templating: { Name: kindOfTemplate } }),
        },
      })
      world.print(flags.has('json') ? JSON.stringify(reply) : textAt(reply, 'ID'))
    },
  }
}

/**
 * Returns the `update` command, which changes data and labels. Docker has no such command, and its
 * API can change only labels.
 */
function updateCommand(kind: Kind): CommandSpec {
  return {
    name: 'update',
    summary: `Update a ${kind} and the services that use it`,
    args: `<${kind}> [file]`,
    flags: [
      { flags: '--label-add <KEY=VALUE>', help: 'Add or change a label', isList: true },
      { flags: '--label-rm <KEY>', help: 'Remove a label', isList: true },
      {
        flags: '--template-driver <KIND>',
        help: 'Template driver: golang for a Go template, or "" for none (default: unchanged)',
      },
    ],
    examples: [
      `tsswarm ${kind} update app.conf ./app.conf`,
      `printf %s "$VALUE" | tsswarm ${kind} update app.conf -`,
      `tsswarm ${kind} update --label-add stage=test app.conf`,
    ],
    run: async ({ args, flags, world, client }) => {
      const [ref = '', file] = args
      const labels = { add: flags.list('label-add'), remove: flags.list('label-rm') }
      const driver = flags.text('template-driver')
      if (file === undefined && driver !== undefined)
        throw usageError('--template-driver needs a file, or - for standard input')
      if (file === undefined && labels.add.length + labels.remove.length === 0)
        throw usageError(`nothing to change: specify a file, - for standard input, or a label`)
      const data = file === undefined ? undefined : await readData(world, file)
      const id = await retryOnConflict(async () => {
        const object = await client.get(`/${kind}s/${encodeURIComponent(ref)}`)
        const spec = objectAt(object, 'Spec')
        const templating = driver === undefined ? spec['Templating'] : { Name: driver }
        const version = String(numberAt(object, 'Version', 'Index'))
        const reply = await client.post(`/${kind}s/${textAt(object, 'ID')}/update`, {
          query: { version, ...(data !== undefined && { replaceData: '1' }) },
          body: {
            Name: textAt(spec, 'Name'),
            Labels: editLabels(spec['Labels'], labels),
            ...(data !== undefined && {
              Data: data.toString('base64'),
              ...(templating !== undefined && { Templating: templating }),
            }),
          },
        })
        return data === undefined ? textAt(object, 'ID') : textAt(reply, 'ID')
      })
      world.print(flags.has('json') ? JSON.stringify({ ID: id }) : id)
    },
  }
}

function lsCommand(kind: Kind): CommandSpec {
  return {
    name: 'ls',
    aliases: ['list'],
    summary: `List ${kind}s`,
    args: '',
    flags: [filterFlag('id, label, name or replaced'), FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG],
    examples: [`tsswarm ${kind} ls`, `tsswarm ${kind} ls --filter label=app=web -q`],
    run: async ({ flags, world, client }) => {
      const reply = await client.get(`/${kind}s`, { filters: encodeFilters(readFilters(flags)) })
      const objects = sortByName(listAt(reply), 'Spec', 'Name')
      const nowMs = world.nowMs()
      const isSecret = kind === 'secret'
      printListing(world, flags, {
        rows: objects.map((object) => ({
          ID: textAt(object, 'ID'),
          Name: textAt(object, 'Spec', 'Name'),
          ...(isSecret && { Driver: textAt(object, 'Spec', 'Driver', 'Name') }),
          CreatedAt: formatAgo(timeAt(object, 'CreatedAt'), nowMs),
          UpdatedAt: formatAgo(timeAt(object, 'UpdatedAt'), nowMs),
          ...labelFields(labelsAt(object, 'Spec', 'Labels')),
        })),
        headings: isSecret ? { ...HEADINGS, Driver: 'DRIVER' } : HEADINGS,
        columns: [
          { cell: '{{.ID}}', weight: 1, widthMin: 12, cut: 'id' },
          { cell: '{{.Name}}', weight: 5, widthMin: 16, cut: 'middle' },
          ...(isSecret ? [{ cell: '{{.Driver}}', weight: 2 }] : []),
          { cell: '{{.CreatedAt}}', weight: 3 },
          { cell: '{{.UpdatedAt}}', weight: 4 },
        ],
        quiet: '{{.ID}}',
        raw: { id: 'ID', name: 'Name', created_at: 'CreatedAt', updated_at: 'UpdatedAt' },
        configKey: `${kind}Format`,
        objects,
      })
    },
  }
}

function inspectCommand(kind: Kind): CommandSpec {
  return {
    name: 'inspect',
    summary: `Show details of ${kind}s`,
    args: `<${kind}...>`,
    flags: INSPECT_FLAGS,
    examples: [`tsswarm ${kind} inspect --pretty app.conf`],
    run: async ({ args, flags, world, client }) => {
      const { formatSecret } = await import('../pretty/secret.ts')
      await inspect(world, flags, {
        refs: args,
        find: (ref) => client.get(`/${kind}s/${encodeURIComponent(ref)}`),
        formatPretty: formatSecret,
      })
    },
  }
}

function rmCommand(kind: Kind): CommandSpec {
  return {
    name: 'rm',
    aliases: ['remove'],
    summary: `Remove ${kind}s`,
    args: `<${kind}...>`,
    flags: kind === 'secret' ? [YES_FLAG] : [],
    examples: [`tsswarm ${kind} rm app.conf`],
    run: async ({ args, flags, world, client }) => {
      // Removing a secret needs confirmation, but removing a config does not. A user can read a
      // config and back it up first, which is impossible for a secret.
      const lost =
        kind === 'secret' && world.isStdinTty ? await listPresent(client, '/secrets', args) : []
      if (lost.length > 0)
        await confirmIfInteractive(world, flags, {
          command: 'secret rm',
          warning: `This will permanently delete ${lost.join(', ')}.`,
        })
      await forEachArgument(args, async (ref) => {
        await client.delete(`/${kind}s/${encodeURIComponent(ref)}`)
        world.print(flags.has('json') ? JSON.stringify({ ID: ref }) : ref)
      })
    },
  }
}

async function readData(world: World, file: string): Promise<Buffer> {
  if (file !== '-') return readBytes(file, `file ${file}`)
  if (world.isStdinTty)
    throw usageError('standard input is a terminal: specify a file, or pipe the data')
  return readAll(world.stdin)
}
