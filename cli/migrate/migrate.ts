/**
 * Runs `tsswarm migrate` (docs/move-from-docker-swarm.md): it shows the plan, asks, and moves one
 * stack after the other. It is a client of both swarms, and keeps no state of its own.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { messageOf, refusal, SwarmError } from '../../lib/errors.ts'
import type { Invocation } from '../command.ts'
import { confirmLoss } from '../confirm.ts'
import { Progress } from '../machine/progress.ts'
import { exitWith, usageError } from '../usage-error.ts'
import { copyNodeLabels } from './copy-objects.ts'
import { removeVolume } from './copy-volume.ts'
import { Docker } from './docker.ts'
import { type Finding, listTexts } from './finding.ts'
import { finishMove, goBack, moveStack } from './move.ts'
import { describeNodes } from './nodes.ts'
import { describeUnused } from './objects.ts'
import { readOptions } from './options.ts'
import { planToJson, printPlan } from './print-plan.ts'
import type { Run } from './run.ts'
import type { Situation } from './situation.ts'
import { findReturnObstacle, listStacks, type OldStack, selectStacks, titleOf } from './stacks.ts'
import { type Plan, planStack, readSituation } from './survey.ts'
import { swarmIdOf } from './swarms.ts'
import { readTarget } from './target.ts'
import { listVolumeNames } from './volumes.ts'

export async function migrate(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const options = readOptions(flags)
  if (flags.has('back') && args.length === 0)
    throw usageError('name the stacks that are to go back')
  const docker = new Docker(flags, world)
  const progress = new Progress(world, flags)
  const run = { world, docker, client, options, progress, signal: new AbortController().signal }
  try {
    await docker.open()
    await (flags.has('back') ? moveBack(run, given) : moveForward(run, given))
  } finally {
    await docker.close()
  }
}

async function moveForward(run: Run, given: Invocation): Promise<void> {
  const { args, flags, world } = given
  const { general, plans, situation } = await run.progress.during(
    'plan',
    'reading both swarms',
    () => planAll(run, args),
  )
  const blockers = plans.flatMap(listBlockers)
  const isJson = flags.has('json')
  if (!isJson) printPlan(world, general, plans)
  else if (flags.has('plan')) world.print(JSON.stringify(planToJson(general, plans)))
  if (blockers.length > 0 && isJson && flags.has('plan')) throw exitWith(1)
  if (blockers.length > 0) {
    const names = plans.filter((plan) => listBlockers(plan).length > 0).map((p) => p.stack.name)
    const summary = `nothing was changed, because the plan blocks ${names.join(', ')}: remove the causes, or name only other stacks`
    throw refusal([summary, ...(isJson ? blockers : [])].join('\n'), 'failed-precondition')
  }
  if (flags.has('plan')) return
  const due = plans.filter(({ action }) => action !== 'none')
  if (due.length > 0) {
    const secrets = due.some(({ move }) => move?.objects.some(({ kind }) => kind === 'secret'))
    const reading = secrets ? ` A task of ${run.options.readerImage} will read the secrets.` : ''
    const names = due.map(({ stack }) => stack.name).join(', ')
    await ask(given, `These will move, and each will be down for a while: ${names}.${reading}`)
    await copyNodeLabels(run, situation.pairs)
  } else if (!isJson) world.print('Nothing is left to move.')
  for (const { stack } of due) await moveNext(run, stack, isJson)
  if (isJson) world.print(JSON.stringify(planToJson(general, plans)))
}

async function planAll(
  run: Run,
  names: readonly string[],
): Promise<{ general: readonly Finding[]; plans: readonly Plan[]; situation: Situation }> {
  const situation = await readSituation(run)
  const stacks = selectStacks(situation.stacks, names)
  checkVolumeFlags(situation)
  const plans: Plan[] = []
  for (const stack of stacks) plans.push(await planStack(run, stack, situation))
  const unused = names.length === 0 ? describeUnused(situation) : []
  return {
    general: [...describeNodes(situation.source, situation.pairs), ...unused],
    plans,
    situation,
  }
}

/** Plans the stack again, because the earlier moves have changed both swarms. */
async function moveNext(run: Run, planned: OldStack, isQuiet: boolean): Promise<void> {
  const title = titleOf(planned)
  const situation = await readSituation(run)
  const stack = situation.stacks.find((each) => titleOf(each) === title)
  if (stack === undefined) throw refusal(`${title} is gone from Docker`, 'not-found')
  const plan = await planStack(run, stack, situation)
  if (listBlockers(plan).length > 0)
    throw refusal(listBlockers(plan).join('\n'), 'failed-precondition')
  if (plan.action === 'wait') await finishMove(run, stack, swarmIdOf(situation.target))
  const downMs = plan.move && (await moveStack(run, stack, plan.move, situation))
  // A stack whose move was interrupted has been down for longer.
  const down =
    downMs === undefined || stack.mark
      ? ''
      : ` It was down for at most ${Math.ceil(downMs / SECOND_MS)} s.`
  if (!isQuiet) run.world.print(`The ${title} runs in tsswarm.${down}`)
}

async function moveBack(run: Run, given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const source = await run.docker.read()
  const isForced = flags.has('force')
  const target = isForced
    ? undefined
    : await readTarget(client).catch((cause: unknown) => {
        const advice = 'if tsswarm is gone and its tasks have ended, go back with --force'
        throw new SwarmError('unavailable', `${messageOf(cause)}\n${advice}`, { cause })
      })
  const stacks = selectStacks(listStacks(source), args)
  const moved = stacks.flatMap((stack) => (stack.mark ? { stack, mark: stack.mark } : []))
  const foreign = moved.find(({ mark }) => target && mark.swarmId !== swarmIdOf(target))
  if (foreign !== undefined)
    throw refusal(
      `${titleOf(foreign.stack)} has moved to another swarm: use the context of that one`,
      'failed-precondition',
    )
  const obstacles = moved.flatMap(({ stack }) =>
    stack.services.flatMap((service) => findReturnObstacle(service, source) ?? []),
  )
  if (obstacles.length > 0) throw refusal(obstacles.join('\n'), 'failed-precondition')
  const names = moved.map(({ stack }) => stack.name)
  const stop = isForced ? 'tsswarm will not be told to stop' : 'tsswarm will stop'
  if (moved.length > 0)
    await ask(
      given,
      `${stop} ${names.join(', ')}. Docker will start with its data from before the move.`,
    )
  const say = (text: string): void => void (flags.has('json') || world.print(text))
  for (const stack of stacks.filter(({ mark }) => mark === undefined))
    say(`The ${titleOf(stack)} is not stopped in Docker, so nothing changes.`)
  for (const { stack, mark } of moved) {
    await goBack(run, stack, { source, swarmId: mark.swarmId, isDeployed: !isForced })
    // A move that was killed may have left half of a volume, which no deployment must find.
    for (const name of isForced ? [] : (mark.copying ?? [])) await removeVolume(run, name)
    say(
      `The ${titleOf(stack)} runs in Docker again, with its data from before the move. What it has written since stays in tsswarm's volumes.`,
    )
  }
  if (flags.has('json')) world.print(JSON.stringify({ Returned: names }))
}

async function ask({ world, flags }: Invocation, warning: string): Promise<void> {
  await confirmLoss(world, flags, { command: 'migrate', warning })
}

function listBlockers({ stack, findings }: Plan): readonly string[] {
  return listTexts(findings, 'blocker').map((text) => `${titleOf(stack)}: ${text}`)
}

/** An anonymous volume is gone once its service has stopped, so only that service is checked. */
function checkVolumeFlags(situation: Situation): void {
  const { options, stacks } = situation
  const known = listVolumeNames(situation)
  const services = stacks.flatMap((stack) => stack.services.map(({ name }) => name))
  const isAnonymous = (text: string): boolean =>
    services.some((name) => text.startsWith(`${name}:`))
  const unknown = [
    ...options.skipped.filter((text) => !isAnonymous(text)),
    ...options.replaced,
  ].find((name) => !known.includes(name))
  if (unknown !== undefined) throw usageError(`no service in Docker mounts a volume ${unknown}`)
}
