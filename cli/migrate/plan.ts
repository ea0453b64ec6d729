/**
 * Makes the pure part of a stack's plan: whether it moves, what it consists of, and the dry run that
 * asks tsswarm about it. `survey.ts` sends the questions and completes the plan.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { IMAGE } from '../../lib/docker/spec-paths.ts'
import { at, type Json, setAt, textsAt } from '../../lib/json/json.ts'
import type { ChangeJson, DeploymentBody, StackChanges } from '../../rules/api/stacks.ts'
import { blocker, type Finding, note, warning } from './finding.ts'
import { anticipateLabels } from './nodes.ts'
import type { Kind, ObjectCopy } from './objects.ts'
import { withConstraints } from './record.ts'
import { translateService } from './services.ts'
import type { Situation } from './situation.ts'
import { listMoving, listNewServices, listRunning, type OldStack } from './stacks.ts'
import {
  CONSTRAINTS,
  hostnameOf,
  idOf,
  listMounts,
  MOUNTS,
  nameOf,
  REPLICAS,
  swarmIdOf,
  type Target,
} from './swarms.ts'
import type { Forecast } from './volumes.ts'

/** The data of a secret in a dry run. */
export const PLACEHOLDER = 'eA=='

export type Step = {
  /** `wait` finishes a move that was interrupted after the stack had been deployed. */
  readonly action: 'move' | 'wait' | 'none'
  readonly findings: readonly Finding[]
}

/** Decides what is left to do for a stack. */
export function chooseStep(stack: OldStack, { target }: Situation): Step {
  const { mark, name } = stack
  const skip = (...findings: readonly Finding[]): Step => ({ action: 'none', findings })
  const isDeployed = listNewServices(stack, target).length > 0
  if (mark !== undefined && mark.swarmId !== swarmIdOf(target))
    return skip(blocker('it has moved to another swarm: go back with the context of that swarm'))
  if (mark?.phase === 'returning')
    return skip(blocker(`it is on its way back to Docker: finish that with --back ${name}`))
  if (mark?.phase === 'moved') {
    const twice = listMoving(stack).filter(({ tasks }) => listRunning(tasks).length > 0)
    return skip(
      note('it has moved already'),
      ...twice.map((service) => warning(`${service.name} runs in Docker all the same`)),
    )
  }
  if (mark?.phase === 'starting' && isDeployed)
    return { action: 'wait', findings: [note('it is deployed, and only has to become healthy')] }
  if (listMoving(stack).length === 0) return skip(note('it has only jobs, so it stays behind'))
  if (isDeployed) return skip(blocker('it exists in tsswarm already: remove it there first'))
  const resumed = mark === undefined ? [] : [note('it is stopped in Docker, and its move goes on')]
  return { action: 'move', findings: resumed }
}

/** Returns the specs for a dry run. A service without tasks gets one, to find its volumes a node. */
export function listTrialSpecs(stack: OldStack, situation: Situation): readonly Json[] {
  const { target, pairs } = situation
  return stack.services.flatMap((service): readonly Json[] => {
    const spec = translateService(service, situation)
    const volumes = listMounts(spec, 'volume')
    if (service.isOneOff && volumes.length === 0) return []
    const bare = setAt(setAt({ Name: service.name }, IMAGE, at(spec, ...IMAGE)), MOUNTS, volumes)
    const isIdle = at(spec, ...REPLICAS) === 0 && volumes.length > 0
    const trial = service.isOneOff ? bare : isIdle ? setAt(spec, REPLICAS, 1) : spec
    const constraints = textsAt(spec, ...CONSTRAINTS).flatMap((text) =>
      anticipateLabels(text, target, pairs),
    )
    return [withConstraints(trial, constraints)]
  })
}

/** Returns the body of a deployment. It makes a single service a stack, which a dry run needs. */
export function newDeployment(
  stack: string,
  specs: readonly Json[],
  copies: readonly ObjectCopy[],
): DeploymentBody {
  const of = (kind: Kind): readonly Json[] =>
    copies.filter((copy) => copy.kind === kind).map(({ spec }) => spec)
  return {
    Networks: of('network'),
    Secrets: of('secret').map((spec) => setAt(spec, ['Data'], PLACEHOLDER)),
    Configs: of('config'),
    Services: specs.map((spec) => ({ Spec: setAt(spec, ['Labels', STACK_LABEL], stack) })),
  }
}

/** Reads from the reply to a dry run where the tasks would start, and why some could not. */
export function readTrial(
  reply: StackChanges | undefined,
  stack: OldStack,
  target: Target,
): { readonly forecast: Forecast; readonly findings: readonly Finding[] } {
  const changes = (reply?.Changes ?? []).filter((each) => each.Kind === 'service')
  const nodesOf = (change: ChangeJson): readonly string[] =>
    (change.Placement ?? []).flatMap((place) => {
      const node = target.nodes.find((each) => hostnameOf(each) === place.Node)
      return Array.from({ length: place.Tasks }, () => idOf(node) || place.Node)
    })
  const findings = listMoving(stack).flatMap(({ name, spec, places }) => {
    const change = changes.find((each) => nameOf(each) === name)
    const reason = change?.Waiting?.[0]?.Reason ?? ''
    if (change === undefined || places.length === 0) return []
    if (reason === '' && nodesOf(change).length > 0) return []
    const constraints = textsAt(spec, ...CONSTRAINTS).join(', ')
    const hint = constraints && `; its constraints are ${constraints}, see --map-node`
    return blocker(`${name} cannot start in tsswarm: ${reason || 'no node suits it'}${hint}`)
  })
  return {
    forecast: new Map(changes.map((change) => [nameOf(change), nodesOf(change)])),
    findings: [...findings, ...(reply?.Warnings ?? []).map(warning)],
  }
}
