/** `swarm update` prints its plan for mirrors and backups, asks, and takes the steps in `production.ts`. */
import { messageOf } from '../../lib/errors.ts'
import { type Json, listAt, textAt } from '../../lib/json/json.ts'
import type { ProductionPlanJson } from '../../rules/api/production.ts'
import { findRepositoryKind } from '../../rules/volume-settings.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { Progress } from '../machine/progress.ts'
import { Prompt, withPromptOnStderr } from '../prompt.ts'
import { usageError } from '../usage-error.ts'
import { findKeySource } from './keys.ts'
import { checkFile, listPlanLines, probe, readWish, secure, toSettings } from './production.ts'
import { BACKUP_NAMES } from './production-flags.ts'
import { getContextName, getSwarmId } from './recovery-file.ts'

/** A plan only needs to know that there will be keys. */
const ANY_KEYS = btoa('keys')
const PROBES_AT_ONCE = 8

export async function updateProduction(given: Invocation): Promise<void> {
  const { flags, world, client } = given
  const prompt = new Prompt(withPromptOnStderr(world))
  if (!flags.has('production') && !BACKUP_NAMES.some(flags.isGiven)) return turnOff(given, prompt)
  const wish = readWish(flags, world, getContextName(given))
  const readKeys = flags.has('plan') ? undefined : findKeySource(flags, world)
  const present = await client.ask('GET /production', {})
  const settings = toSettings(wish, present)
  const place = wish.backupTo ?? present.BackupTo
  const isFolder = findRepositoryKind(place ?? '') === 'folder'
  const hasNewKeys = flags.isGiven('credentials-file') || (wish.backupTo !== undefined && !isFolder)
  const body = { ...settings, Credentials: hasNewKeys ? ANY_KEYS : '' }
  const plan = await client.ask('POST /production', { plan: true, body })
  if (readKeys === undefined) return printPlan(given, plan)
  const { Settings } = await client.ask('GET /backup-schedule', {})
  const hasBackups = Settings !== undefined || place !== undefined
  checkFile(wish, getSwarmId(await client.get('/info')), hasBackups)
  await confirmPlan(given, plan, prompt)

  const progress = new Progress(world, flags)
  const Credentials = await readKeys(prompt, (text) => progress.say('destination', text))
  const failures =
    place !== undefined && (Credentials !== '' || isFolder)
      ? await progress.during('destination', 'testing', () =>
          probeNodes(client, place, Credentials),
        )
      : []
  for (const failure of failures) progress.say('destination', `WARNING: ${failure}`)
  const done = await client.ask('POST /production', { body: { ...settings, Credentials } })
  const RecoveryFile = await secure({ client, world, progress }, wish.file)
  const Warnings = [...done.Warnings, ...failures]
  const json = JSON.stringify({ ...done, Warnings, RecoveryFile })
  world.print(flags.has('json') ? json : 'Swarm updated.')
}

async function turnOff(given: Invocation, prompt: Prompt): Promise<void> {
  const { flags, world, client } = given
  const plan = await client.ask('DELETE /production', { plan: true })
  if (flags.has('plan')) return printPlan(given, plan)
  await confirmPlan(given, plan, prompt)
  const done = await client.ask('DELETE /production', {})
  world.print(flags.has('json') ? JSON.stringify(done) : 'Swarm updated.')
}

function printPlan({ flags, world }: Invocation, plan: ProductionPlanJson): void {
  const text = listPlanLines(plan).join('\n') || 'Nothing changes.'
  world.print(flags.has('json') ? JSON.stringify(plan) : text)
}

async function confirmPlan(
  given: Invocation,
  plan: ProductionPlanJson,
  prompt: Prompt,
): Promise<void> {
  const { flags, world } = given
  if (!flags.has('json')) printPlan(given, plan)
  if (flags.has('yes')) return
  if (flags.has('json')) throw usageError('--json cannot ask for confirmation: add --yes or --plan')
  if (!world.isStdinTty)
    throw usageError('nothing was changed, because there is no terminal to ask: add --yes')
  if (!/^\s*y(?:es)?\s*$/i.test(await prompt.ask('Make these changes? [y/N] ')))
    throw new Error('the update has been cancelled, and nothing was changed')
}

/**
 * Tests the destination from each node that is up. Any manager may have to back up the swarm, so its
 * failure throws. Those of workers are returned, because a worker may never get a volume.
 */
async function probeNodes(client: Client, place: string, keys: string): Promise<readonly string[]> {
  const isManager = (node: Json): boolean => textAt(node, 'Spec', 'Role') === 'manager'
  const [info, nodes] = [await client.get('/info'), listAt(await client.get('/nodes'))]
  const ownId = textAt(info, 'Swarm', 'NodeID')
  const failures: string[] = []
  const probeAt = (node: Json): Promise<void> => {
    const id = textAt(node, 'ID')
    return probe(id === ownId ? client : client.atNode(id), place, keys).catch((error: unknown) => {
      const failure = `${textAt(node, 'Description', 'Hostname')}: ${messageOf(error)}`
      if (isManager(node)) throw new Error(`${failure}\nNothing was changed.`)
      failures.push(failure)
    })
  }
  const own = nodes.filter((node) => textAt(node, 'ID') === ownId)
  const others = nodes.filter(
    (node) => !own.includes(node) && textAt(node, 'Status', 'State') === 'ready',
  )
  // The first test creates a repository, which two nodes must not do at once.
  for (const node of own) await probeAt(node)
  for (let at = 0; at < others.length; at += PROBES_AT_ONCE)
    await Promise.all(others.slice(at, at + PROBES_AT_ONCE).map(probeAt))
  return failures
}
