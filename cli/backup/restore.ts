/**
 * `tsswarm backup restore` sends the file twice: once to list what a restore would do, and after the
 * user's answer to restore it. The daemon keeps nothing in between. It then waits for the volumes.
 */

import { assert } from '../../lib/assert.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { isCode } from '../../lib/errors.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import type { BackupReportJson } from '../../rules/api/backups.ts'
import type { Input } from '../../rules/api/operations.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import type { Invocation } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { Prompt } from '../prompt.ts'
import { newDisplay } from '../service/wait.ts'
import { canRedraw } from '../text/colour.ts'
import { usageError } from '../usage-error.ts'
import { describeBytes, describeStep, describeSuccess } from '../volume/phrases.ts'
import { readPassword } from './password.ts'
import { OLD_KEYS } from './paused-tokens.ts'
import { printReport, upload } from './report.ts'
import { isUnsettled, judgeRestoredData } from './restored-data.ts'

const POLL_INTERVAL_MS = 250
/** A volume that has a reason to wait for this long needs the user. */
const HINDERED_MS = 45 * SECOND_MS

/** `addresses` are the parameters for this host's addresses and availability. */
export async function restoreSwarm(
  given: Invocation,
  path: string,
  addresses: Input<'POST /backup/restore'>,
): Promise<void> {
  const { flags, world, client } = given
  const isJson = flags.has('json')
  if (isJson && !flags.has('yes')) throw usageError('--json cannot ask for confirmation: add --yes')
  const prompt = new Prompt(world)
  const password = await readPassword(world, prompt)
  const query = { ...addresses, survivor: flags.list('survivor') }
  const send = (plan: boolean, verb: string) =>
    upload(given, 'POST /backup/restore', { ...query, plan }, { path, password, verb })
  const plan = await send(true, 'Reading')
  assert('Nodes' in plan, 'a plan gets a report')
  if (!isJson) printReport(world, plan)
  if (!flags.has('yes')) await confirmRestore(given, prompt)
  if (!isJson) world.print('\nLoading the images and starting the manager.')
  const restored = await send(false, 'Sending')
  assert('NodeID' in restored, 'a restore gets the ID of the node')
  const nodeId = restored.NodeID
  const survivors = listNames(plan, 'Nodes', 'survives').join(', ')
  if (isJson) world.print(JSON.stringify({ NodeID: nodeId, Plan: plan }))
  else {
    world.print(`Swarm restored: current node (${nodeId}) is now its only manager.`)
    const [own] = listAt(await client.get('/info'), 'Swarm', 'RemoteManagers')
    if (survivors !== '')
      world.print(`Run this on ${survivors}: tsswarm swarm reconnect ${textAt(own, 'Addr')}`)
    const key = textAt(await client.get('/swarm/unlockkey'), 'UnlockKey')
    if (key !== '') world.print(`After a restart, this manager needs the unlock key ${key}`)
    world.print(OLD_KEYS)
    if (plan.Tokens > 0) world.print("The tokens are paused: see 'tsswarm token resume --help'.")
  }
  if (survivors !== '') {
    if (!isJson)
      world.print(
        "Volumes wait until all survivors have reconnected, because one may have newer data. Then see 'tsswarm volume status' and 'tsswarm doctor'.",
      )
    return
  }
  const awaited = ['backup', 'standby'].flatMap((fate) => listNames(plan, 'Volumes', fate))
  await untilInterrupted(world, (signal) => waitForVolumes(given, awaited, signal))
  await untilInterrupted(world, (signal) => waitForCopies(given, signal))
  const { notes, failures } = judgeRestoredData(await client.ask('GET /volumes', {}))
  for (const note of notes) world.warn(note)
  if (failures.length > 0)
    throw new Error(['the swarm is restored, but:', ...failures].join('\n  '))
  if (!isJson)
    world.print("The services are starting: see 'tsswarm service ls' and 'tsswarm doctor'.")
}

async function confirmRestore({ world }: Invocation, prompt: Prompt): Promise<void> {
  if (!world.isStdinTty)
    throw usageError('nothing was changed, because there is no terminal to ask: add --yes')
  world.print(
    '\nThe volumes of a lost node go back to their backups. If it still exists, name it with --survivor.',
  )
  if (!/^\s*y(?:es)?\s*$/i.test(await prompt.ask('Restore the swarm on this host? [y/N] ')))
    throw new Error('the restore has been cancelled, and nothing was changed')
}

function listNames(
  plan: BackupReportJson,
  kind: 'Nodes' | 'Volumes',
  fate: string,
): readonly string[] {
  return plan[kind].filter((row) => row.Fate === fate).map((row) => row.Name)
}

/** Waits until each volume is back, has failed once, or cannot begin. Throws unless all are back. */
async function waitForVolumes(
  { flags, world, client }: Invocation,
  names: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const show = flags.has('json') ? () => undefined : newDisplay(world)
  const sinceMs = world.nowMs()
  const failures: string[] = []
  for (const open = new Set(names); open.size > 0; await world.sleep(POLL_INTERVAL_MS, signal)) {
    const volumes = await client.ask('GET /volumes', {}).catch(ignoreUnavailable)
    const lines = new Map<string, string>()
    const ends: string[] = []
    for (const name of volumes === undefined ? [] : open) {
      const volume = volumes?.find((each) => each.Name === name)
      const end = findEnd(volume, world.nowMs() - sinceMs > HINDERED_MS)
      if (end === undefined) {
        const step =
          volume?.Operation === undefined ? volume?.Hindrance || 'waiting' : describeStep(volume)
        lines.set(
          name,
          [name, step, canRedraw(world) && volume && describeBytes(volume)]
            .filter(Boolean)
            .join(': '),
        )
        continue
      }
      open.delete(name)
      if (end.isFailure) failures.push(`  ${name}: ${end.text}`)
      else if (end.text !== '' && !flags.has('json')) ends.push(`Volume ${name} ${end.text}.`)
    }
    show(ends.length > 0 ? new Map() : lines)
    for (const line of ends) world.print(line)
  }
  if (failures.length > 0)
    throw new Error(
      [
        "the swarm is restored, but these volumes are not, and their services wait. Remove the cause, and the manager tries again. See 'tsswarm volume status'",
        ...failures,
      ].join('\n'),
    )
}

/** The copies that this host has kept can be judged only when the managers have chosen among them. */
async function waitForCopies({ world, client }: Invocation, signal: AbortSignal): Promise<void> {
  const untilMs = world.nowMs() + HINDERED_MS
  while (world.nowMs() < untilMs) {
    const volumes = await client.ask('GET /volumes', {}).catch(ignoreUnavailable)
    if (volumes !== undefined && !volumes.some(isUnsettled)) return
    await world.sleep(POLL_INTERVAL_MS, signal)
  }
}

function ignoreUnavailable(error: unknown): undefined {
  if (!isCode(error, 'unavailable')) throw error
  return undefined
}

function findEnd(
  volume: VolumeStatus | undefined,
  isLate: boolean,
): { readonly isFailure: boolean; readonly text: string } | undefined {
  const outcome = volume?.Outcomes.at(-1)
  const error = outcome?.Error ?? ''
  const hindrance = volume?.Hindrance ?? ''
  if ((volume?.Users ?? []).length === 0) return { isFailure: false, text: '' }
  if (outcome !== undefined && error === '')
    return { isFailure: false, text: describeSuccess(outcome) }
  if (['ready', 'setting-up'].includes(volume?.State ?? ''))
    return { isFailure: false, text: `stays on ${volume?.Home?.Node ?? ''}, which is back` }
  const isHindered = isLate && volume?.Operation === undefined
  return error !== '' || isHindered ? { isFailure: true, text: error || hindrance } : undefined
}
