/** The careless operator's commands for services, stacks, tasks and secrets. */
import {
  emptySecretRemove,
  emptyServiceUpdate,
  emptyStackDeploy,
  emptyStackRemove,
  emptyStackRollback,
} from '../../../proto/gen/control.ts'
import {
  emptyAnnotations,
  emptyDisconnect,
  emptyPlacement,
  emptySecretSpec,
  emptyTaskSpec,
  emptyUpdateConfig,
  type ServiceSpec,
  type TaskSpec,
} from '../../../proto/gen/specs.ts'
import type { Deeds, Operator } from './operator.ts'
import { MIGRATION } from './releases.ts'
import { newDatabase, newNeighbour, SECRET, type Shop, STACK } from './shop.ts'

export const SERVICE_COMMANDS: Deeds = {
  'stack deploy': [6, deployAnyhow],
  'stack rollback': [
    2,
    (operator) =>
      operator.send({
        kind: 'stackRollback',
        stackRollback: { ...emptyStackRollback, name: STACK },
      }),
  ],
  'stack rm': [
    2,
    (operator) =>
      operator.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: STACK } }),
  ],
  'service create': [
    2,
    (operator) =>
      operator.send({
        kind: 'serviceCreate',
        serviceCreate: { spec: newNeighbour(operator.shop, operator.draw) },
      }),
  ],
  'service update': [4, update],
  'service scale': [3, scale],
  'service rollback': [1, (operator) => edit(operator, () => undefined)],
  'service rm': [
    1,
    (operator) => operator.send({ kind: 'serviceRemove', serviceRemove: { id: pickId(operator) } }),
  ],
  'service pause': [1, (operator) => pause(operator, true)],
  'service resume': [1, (operator) => pause(operator, false)],
  'service promote': [
    1,
    (operator) =>
      operator.send({ kind: 'servicePromote', servicePromote: { id: pickId(operator) } }),
  ],
  'service run': [
    2,
    (operator) => operator.send({ kind: 'serviceRun', serviceRun: { id: pickId(operator) } }),
  ],
  'task kill': [1, killTask],
  'secret create': [1, createSecret],
  'secret rm': [
    1,
    (operator) =>
      operator.send({
        kind: 'secretRemove',
        secretRemove: { ...emptySecretRemove, id: operator.pick(operator.view.secrets.list()).id },
      }),
  ],
}

export function deploy(operator: Operator, shop: Shop = operator.shop): void {
  const services = [newDatabase(shop, `postgres:${operator.draw(16, 17)}`)]
  operator.swarm.trace(`$ ${JSON.stringify(shop)}`)
  operator.send({
    kind: 'stackDeploy',
    stackDeploy: { ...emptyStackDeploy, name: STACK, services },
  })
}

export function createSecret(operator: Operator): void {
  const annotations = { ...emptyAnnotations, name: SECRET }
  const spec = { ...emptySecretSpec, annotations, data: Uint8Array.of(1) }
  operator.send({ kind: 'secretCreate', secretCreate: { spec } })
}

function deployAnyhow(operator: Operator): void {
  const { shop, draw } = operator
  const forgetful = { ...shop, settings: undefined, stopAfterMs: 0 }
  deploy(operator, draw(shop, shop, forgetful, { ...shop, names: shop.names.slice(0, 1) }))
}

function pickId(operator: Operator): string {
  return operator.pick(operator.view.services.list()).id
}

/** Rolls the service back if `change` returns no spec. */
function edit(operator: Operator, change: (spec: ServiceSpec) => ServiceSpec | undefined): void {
  const { id, meta, spec: stored } = operator.pick(operator.view.services.list())
  const spec = stored && change(stored)
  const { mode, task, update, annotations } = spec ?? {}
  operator.swarm.trace(
    `$ ${JSON.stringify([annotations?.name, mode, task?.disconnect, task?.placement?.constraints, update?.order])}`,
  )
  const serviceUpdate = {
    ...emptyServiceUpdate,
    id,
    version: meta?.version ?? 0,
    spec,
    rollback: spec === undefined,
  }
  operator.send({ kind: 'serviceUpdate', serviceUpdate }, () => {
    // An update runs a migration again, once for each replica.
    if (annotations?.name === MIGRATION && mode?.kind === 'replicated')
      operator.swarm.claims.allowRuns(task?.container?.image ?? '', mode.replicated.replicas)
  })
}

function update(operator: Operator): void {
  const { draw } = operator
  edit(operator, (spec) => {
    const { task = emptyTaskSpec } = spec
    const constraints = [`node.hostname${draw('==', '!=', '!=')}${operator.pickHost().name}`]
    const change = draw<Partial<TaskSpec>>(
      { forceUpdate: task.forceUpdate + 1 },
      { placement: { ...emptyPlacement, constraints } },
      { disconnect: draw(undefined, { ...emptyDisconnect, stopAfterMs: draw(10_000, 90_000) }) },
    )
    const eager = { ...emptyUpdateConfig, parallelism: 1, order: 'start-first' } as const
    return { ...spec, update: draw(spec.update, spec.update, eager), task: { ...task, ...change } }
  })
}

function scale(operator: Operator): void {
  const replicas = operator.draw(0, 1, 2, 2)
  edit(operator, (spec) => ({ ...spec, mode: { kind: 'replicated', replicated: { replicas } } }))
}

function pause(operator: Operator, isPaused: boolean): void {
  operator.send({ kind: 'servicePause', servicePause: { id: pickId(operator), isPaused } })
}

function killTask(operator: Operator): void {
  const { runtime } = operator.pickHost()
  const { id } = operator.pick(runtime.listRunning())
  operator.note(id)
  runtime.kill(id)
}
