/**
 * Carries out the plan of one stack, and takes a stack back to Docker. Everything slow happens
 * before the stack stops. It never runs in both swarms, and its volumes in Docker are only read.
 */
import { isEqual } from '../../lib/equal.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import { copyObjects } from './copy-objects.ts'
import { copyVolume, removeVolume, untilReported } from './copy-volume.ts'
import { listTexts } from './finding.ts'
import { bringImage } from './images.ts'
import { deployNew, removeNew, untilHealthy } from './new-stack.ts'
import { markOld, startOld, stopOld } from './old-stack.ts'
import { readTrial } from './plan.ts'
import { ignoreMissing, type Run } from './run.ts'
import { translateService } from './services.ts'
import type { Situation } from './situation.ts'
import { listStacks, type OldStack, titleOf } from './stacks.ts'
import { type Move, tryDeployment } from './survey.ts'
import { nameOfNode, ownNodeOf, type Source, swarmIdOf, unique } from './swarms.ts'
import { type VolumeCopy, withExternalVolumes } from './volumes.ts'

/** Moves the stack, and returns for how long it was down. After a failure it runs in Docker again. */
export async function moveStack(
  given: Run,
  stack: OldStack,
  move: Move,
  situation: Situation,
): Promise<number> {
  const { world, progress } = given
  const { source, target } = situation
  const swarmId = swarmIdOf(target)
  let reached: 'prepared' | 'stopped' | 'deployed' = stack.mark ? 'stopped' : 'prepared'
  let stoppedMs = 0
  const created: VolumeCopy[] = []
  try {
    await interruptibly(given, async (run) => {
      const specs = await prepare(run, stack, move, situation)
      reached = 'stopped'
      stoppedMs = world.nowMs()
      const copying = unique(move.volumes.copies.map(({ name }) => name))
      await progress.during(stack.name, 'stopping in Docker', () =>
        stopOld(run, stack, { phase: 'stopped', swarmId, copying }),
      )
      for (const copy of move.volumes.copies) {
        const step = `copying volume ${copy.name} to ${nameOfNode(target, copy.toId)}`
        // The managers may not list a volume that the node has, and an undo must leave it alone.
        const path = `/volumes/${copy.name}`
        const known = await run.client.atNode(copy.toId).get(path).catch(ignoreMissing)
        if (known === undefined) created.push(copy)
        await progress.during(stack.name, step, (show) => copyVolume(run, copy, show))
      }
      await untilReported(run, move.volumes.copies)
      await markOld(run, stack, { phase: 'starting', swarmId })
      run.signal.throwIfAborted()
      reached = 'deployed'
      await progress.during(stack.name, 'starting in tsswarm', async () => {
        await deployNew(run, stack, specs)
        await untilHealthy(run, stack)
      })
    })
  } catch (cause) {
    progress.say(stack.name, 'the move has failed')
    const outcome = await undo(given, { stack, created, source, swarmId, reached })
    throw new SwarmError('aborted', `${messageOf(cause)}\n${titleOf(stack)} ${outcome}`, { cause })
  }
  await markOld(given, stack, { phase: 'moved', swarmId })
  return world.nowMs() - stoppedMs
}

/** Finishes the move of a stack that is deployed. It may have taken writes, so a failure leaves it. */
export async function finishMove(run: Run, stack: OldStack, swarmId: string): Promise<void> {
  await run.progress
    .during(stack.name, 'starting in tsswarm', () => untilHealthy(run, stack))
    .catch((cause: unknown) => {
      const advice = `repair it and run the command again, or go back with --back ${stack.name}`
      throw new SwarmError('aborted', `${messageOf(cause)}\n${advice}`, { cause })
    })
  await markOld(run, stack, { phase: 'moved', swarmId })
}

export async function goBack(
  run: Run,
  stack: OldStack,
  way: { readonly source: Source; readonly swarmId: string; readonly isDeployed: boolean },
): Promise<void> {
  const { source, swarmId, isDeployed } = way
  const { progress } = run
  await markOld(run, stack, { phase: 'returning', swarmId })
  if (isDeployed)
    await progress.during(stack.name, 'stopping in tsswarm', () => removeNew(run, stack))
  await progress.during(stack.name, 'starting in Docker', () =>
    startOld(run, stack, source, swarmId),
  )
}

/** Does all that can happen while the stack runs, and returns the specs to deploy. */
async function prepare(
  run: Run,
  stack: OldStack,
  move: Move,
  situation: Situation,
): Promise<readonly Json[]> {
  const { progress } = run
  const { source, target } = situation
  const specs: Json[] = []
  const external: Json[] = []
  for (const service of stack.services) {
    const image = move.images.get(service.name)
    if (image === undefined) continue
    const nodeIds = unique(move.forecast.get(service.name) ?? [])
    const spec = await progress.during(stack.name, `fetching the image of ${service.name}`, () =>
      bringImage(run, translateService(service, situation), image, nodeIds, ownNodeOf(target)),
    )
    if (service.isOneOff) continue
    specs.push(spec)
    external.push(withExternalVolumes(spec, service, move.volumes, situation))
  }
  if (move.objects.length > 0)
    await progress.during(stack.name, 'copying networks, secrets and configs', () =>
      copyObjects(run, move.objects, source),
    )
  // The platforms of copied images are known only now.
  const { reply, refusals } = await tryDeployment(run, stack, specs, [])
  const blockers = listTexts([...refusals, ...readTrial(reply, stack, target).findings], 'blocker')
  if (blockers.length > 0) throw new SwarmError('failed-precondition', blockers.join('\n'))
  checkUnchanged(stack, await run.docker.read())
  for (const name of move.volumes.replaced) await removeVolume(run, name)
  run.signal.throwIfAborted()
  return external
}

/** A task that has changed nodes since the plan has left its data elsewhere. */
function checkUnchanged(stack: OldStack, now: Source): void {
  const stateOf = (each: OldStack | undefined): unknown =>
    each?.services.map(({ id, spec, places }) => ({ id, spec, places }))
  const current = listStacks(now).find((each) => titleOf(each) === titleOf(stack))
  if (!isEqual(stateOf(current), stateOf(stack)))
    throw new SwarmError('aborted', 'the stack has changed in Docker since the plan: try again')
}

/** Returns the stack to Docker after a failure, and describes the outcome. */
async function undo(
  run: Run,
  failed: {
    readonly stack: OldStack
    readonly created: readonly VolumeCopy[]
    readonly source: Source
    readonly swarmId: string
    readonly reached: 'prepared' | 'stopped' | 'deployed'
  },
): Promise<string> {
  const { stack, created, source, swarmId, reached } = failed
  if (reached === 'prepared') return 'was not stopped, and runs in Docker'
  try {
    await goBack(run, stack, { source, swarmId, isDeployed: reached === 'deployed' })
  } catch (error) {
    return `could not be started in Docker again (${messageOf(error)}): repeat that with --back ${stack.name}`
  }
  const names = unique(created.map(({ name }) => name))
  // Only copies that no task has used are removed. If that fails, the next plan names them.
  if (reached === 'stopped')
    for (const { name, toId } of created)
      await run.client
        .atNode(toId)
        .delete(`/volumes/${name}`)
        .catch(() => undefined)
  const kept = reached === 'deployed' && names.length > 0
  return `runs in Docker again${kept ? `, and tsswarm keeps its copies of ${names.join(', ')}` : ''}`
}

/** Lets the first Ctrl-C or hang-up abort `work`. A second one ends the process. */
async function interruptibly(run: Run, work: (run: Run) => Promise<void>): Promise<void> {
  const stop = new AbortController()
  const release = run.world.onSignal(() => {
    stop.abort()
    release()
  })
  try {
    await work({ ...run, signal: stop.signal })
  } catch (cause) {
    throw stop.signal.aborted ? new SwarmError('cancelled', 'the move was interrupted') : cause
  } finally {
    release()
  }
}
