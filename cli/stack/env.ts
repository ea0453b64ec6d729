/** Lists, changes and deploys the stored variables of a stack. No command prints a value. */
import { refusal } from '../../lib/errors.ts'
import { compact } from '../../lib/json/json.ts'
import { decodeText } from '../../lib/text-file.ts'
import { splitVariable } from '../../lib/variable.ts'
import type { EnvResult } from '../../rules/api/stack-settings.ts'
import { type Invocation, readFlag } from '../command.ts'
import { confirmLoss } from '../confirm.ts'
import { readAll } from '../read-all.ts'
import { printListing } from '../text/list.ts'
import { parseCount, parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { changeStack } from './change-stack.ts'
import { printNotes } from './print-notes.ts'
import { newFileReader } from './read-files.ts'

export async function listVariables({ args, flags, world, client }: Invocation): Promise<void> {
  const [name = ''] = args
  const settings = await client.ask('GET /stacks/:name/settings', { name })
  printListing(world, flags, {
    rows: settings.Variables.map((each) => ({ ...each, Tokens: each.Tokens?.join(', ') ?? '' })),
    headings: { Name: 'NAME', File: 'FILE', Tokens: 'RIGHTS OF' },
    columns: [
      { cell: '{{.Name}}', weight: 6 },
      { cell: '{{.File}}', weight: 3 },
      ...(settings.Variables.some(({ Tokens }) => Tokens)
        ? [{ cell: '{{.Tokens}}', weight: 2 }]
        : []),
    ],
    quiet: '{{.Name}}',
    raw: { name: 'Name', file: 'File' },
    configKey: 'variablesFormat',
    objects: settings.Variables,
  })
  const isPending = settings.Services.length > 0 && settings.Revision !== settings.DeployedRevision
  if (isPending && !flags.has('json') && !flags.has('quiet'))
    world.warn(`note: revision ${settings.Revision} of the variables is not deployed`)
}

export async function listRevisions({ args, flags, world, client }: Invocation): Promise<void> {
  const [name = ''] = args
  const { History, DeployedRevision } = await client.ask('GET /stacks/:name/settings', { name })
  const objects = History.map((each) => ({ ...each, Deployed: each.Revision === DeployedRevision }))
  printListing(world, flags, {
    rows: objects.map((each) => ({
      Revision: String(each.Revision),
      CreatedAt: each.CreatedAt.replace(/\.\d+Z$/, 'Z'),
      Author: each.Author,
      Deployed: each.Deployed ? 'yes' : '',
      Changes: each.Changes.join('; '),
    })),
    columns: [
      { cell: '{{.Revision}}', weight: 6 },
      { cell: '{{.CreatedAt}}', heading: 'CREATED', weight: 2 },
      { cell: '{{.Author}}', weight: 1 },
      { cell: '{{.Deployed}}', weight: 5 },
      { cell: '{{.Changes}}', weight: 4, widthMin: 16 },
    ],
    quiet: '{{.Revision}}',
    configKey: 'variableRevisionsFormat',
    objects,
  })
}

export async function updateVariables(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const [name = '', ...variables] = args
  const from = flags.text('from')
  if (from === undefined && variables.length === 0)
    throw usageError('there is nothing to store: add NAME=VALUE or --from FILE')
  if (from === undefined && flags.has('raw')) throw usageError('--raw needs --from')
  const values = variables.map((text) => {
    if (text.includes('=')) return splitVariable(text)
    const value = world.env[text]
    if (typeof value === 'string') return [text, value] as const
    throw usageError('a name without a value is not set in the shell: write NAME=VALUE')
  })
  const body = compact({
    File: flags.text('file'),
    Text: from === undefined ? undefined : await readEnvFile(given, from),
    Raw: flags.has('raw'),
    Replace: flags.has('replace'),
    Set: Object.fromEntries(values),
    Expect: readFlag(flags, 'expect', parseCount),
  })
  printResult(given, await given.client.ask('POST /stacks/:name/env', { name, body }))
}

export async function removeVariables(given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const [name = '', ...Remove] = args
  const File = flags.text('file')
  if (!flags.has('all')) {
    if (Remove.length === 0) throw usageError('name the variables to remove, or add --all')
    const body = compact({ File, Remove })
    return printResult(given, await given.client.ask('POST /stacks/:name/env', { name, body }))
  }
  if (Remove.length > 0 || File !== undefined)
    throw usageError('--all removes everything, so it takes neither names nor --file')
  await confirmLoss(world, flags, {
    command: 'stack env rm',
    warning: `This removes all stored variables of stack ${name}, and their revisions.`,
  })
  await given.client.ask('DELETE /stacks/:name/env', { name })
  world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
}

export async function rollBackVariables(given: Invocation): Promise<void> {
  const input = {
    name: given.args[0] ?? '',
    revision: readFlag(given.flags, 'revision', parseCount),
  }
  printResult(given, await given.client.ask('POST /stacks/:name/env/rollback', input))
}

export async function deployVariables(given: Invocation): Promise<void> {
  // An invalid flag must be refused before anything is deployed.
  readFlag(given.flags, 'timeout', parseDuration)
  const name = given.args[0] ?? ''
  const result = await given.client.ask('POST /stacks/:name/env/deploy', { name })
  const { Deployment } = result
  if (result.Effect === 'later') throw refusal(result.Message, 'failed-precondition')
  if (Deployment === undefined) return printResult(given, result)
  await changeStack(given, async () => Deployment)
}

async function readEnvFile({ world }: Invocation, path: string): Promise<string> {
  const bytes = newFileReader(path === '-' ? await readAll(world.stdin) : undefined)(path)
  if (bytes === undefined) throw refusal(`${path}: there is no such file`, 'not-found')
  return decodeText(bytes, path)
}

function printResult({ args, flags, world }: Invocation, result: EnvResult): void {
  if (flags.has('json')) world.print(JSON.stringify(result))
  else world.print(`stack ${args[0]}: variables at revision ${result.Revision}\n${result.Message}`)
  printNotes(world, result)
}
