/**
 * Completes the plan of a stack with the answers of both swarms. tsswarm's own dry run says what it
 * refuses and where tasks would start, so no second list of its rules exists here.
 */
import type { Json } from '../../lib/json/json.ts'
import type { StackChanges } from '../../rules/api/stacks.ts'
import { blocker, type Finding } from './finding.ts'
import { type ImagePlan, planImage } from './images.ts'
import { type ObjectCopy, planObjects } from './objects.ts'
import {
  chooseStep,
  listTrialSpecs,
  newDeployment,
  PLACEHOLDER,
  readTrial,
  type Step,
} from './plan.ts'
import { type Run, reasonOf } from './run.ts'
import { describeService } from './services.ts'
import { newSituation, type Situation } from './situation.ts'
import type { OldStack } from './stacks.ts'
import { nameOf } from './swarms.ts'
import { readTarget } from './target.ts'
import { type Forecast, planVolumes, type VolumePlan } from './volumes.ts'

export type Move = {
  readonly objects: readonly ObjectCopy[]
  /** The image of each service, by the service's name. */
  readonly images: ReadonlyMap<string, ImagePlan>
  readonly volumes: VolumePlan
  readonly forecast: Forecast
}

export type Plan = Step & {
  readonly stack: OldStack
  /** Undefined unless the action is `move`. */
  readonly move: Move | undefined
}

export async function readSituation({ docker, client, options }: Run): Promise<Situation> {
  const target = await readTarget(client)
  return newSituation(await docker.read(), target, options)
}

export async function planStack(run: Run, stack: OldStack, situation: Situation): Promise<Plan> {
  const step = chooseStep(stack, situation)
  if (step.action !== 'move') return { ...step, stack, move: undefined }
  const objects = planObjects(stack, situation)
  const specs = listTrialSpecs(stack, situation)
  const { reply, refusals } = await tryDeployment(run, stack, specs, objects.copies)
  const { forecast, findings } = readTrial(reply, stack, situation.target)
  const volumes = planVolumes(stack, situation, forecast)
  const images = new Map<string, ImagePlan>()
  for (const service of stack.services)
    images.set(service.name, await planImage(run, service, situation.source))
  return {
    action: 'move',
    stack,
    move: { objects: objects.copies, images, volumes, forecast },
    findings: [
      ...step.findings,
      ...stack.services.flatMap((service) => describeService(service, situation)),
      ...[...images.values()].flatMap((image) => image.findings),
      ...objects.findings,
      ...volumes.findings,
      ...findings,
      ...refusals,
    ],
  }
}

/** Makes a dry run. It ends at the first refusal, so each part is then tried alone to find all. */
export async function tryDeployment(
  { client }: Run,
  { name }: OldStack,
  specs: readonly Json[],
  copies: readonly ObjectCopy[],
): Promise<{ readonly reply: StackChanges | undefined; readonly refusals: readonly Finding[] }> {
  // A single service's name may be one character longer than a stack's.
  const stack = name.slice(0, 62)
  const send = (
    someSpecs: readonly Json[],
    someCopies: readonly ObjectCopy[],
  ): Promise<StackChanges> =>
    client.ask('POST /stacks/:name', {
      name: stack,
      body: newDeployment(stack, someSpecs, someCopies),
      plan: true,
    })
  try {
    return { reply: await send(specs, copies), refusals: [] }
  } catch (error) {
    const whole = blocker(`tsswarm refuses it: ${reasonOf(error)}`)
    const refusals: Finding[] = []
    const isAccepted = (what: string, sent: Promise<StackChanges>): Promise<boolean> =>
      sent.then(
        () => true,
        (cause: unknown) => {
          const reason = reasonOf(cause)
            .replace(`${what}: `, '')
            .replace(/^Services\[0\]\.Spec\./, '')
          refusals.push(blocker(`tsswarm refuses ${what}: ${reason}`))
          return false
        },
      )
    const usable: ObjectCopy[] = []
    for (const copy of copies) {
      // The services are tried with a harmless object in place of a refused one.
      const standIn = { Name: nameOf(copy.spec), Driver: 'overlay', Data: PLACEHOLDER }
      const isGood = await isAccepted(`${copy.kind} ${nameOf(copy.spec)}`, send([], [copy]))
      usable.push(isGood ? copy : { ...copy, spec: standIn })
    }
    for (const spec of specs) await isAccepted(`service ${nameOf(spec)}`, send([spec], usable))
    return { reply: undefined, refusals: refusals.length > 0 ? refusals : [whole] }
  }
}
