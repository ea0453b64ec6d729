/** The careless operator's commands for a preview. `expiries.ts` judges what they delete. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { emptyStackDeploy, emptyStackRemove } from '../../../proto/gen/control.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { Deeds, Operator } from './operator.ts'
import { newDatabase, STACK } from './shop.ts'

const PREVIEW = 'pr'
const REHEARSAL = 'try'
const NAMES = ['pr_a', 'pr_b', 'pr_c', 'pr_d']
const LIFETIMES_MS = [5_000, 15_000, 15_000, 40_000]

export const PREVIEW_COMMANDS: Deeds = {
  'stack deploy --expires': [22, (operator) => deploy(operator, operator.draw(...LIFETIMES_MS))],
  'stack deploy --expires is forgotten': [2, (operator) => deploy(operator, 0)],
  'stack deploy --expires of production': [2, expireProduction],
  'service create --mount of a preview': [4, borrow],
  'stack rm --of a preview': [
    2,
    (operator) =>
      operator.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: PREVIEW } }),
  ],
  'stack expire': [
    4,
    (operator) => {
      const stack = operator.draw(PREVIEW, PREVIEW, STACK)
      const body = { kind: 'expire', expire: {} } as const
      operator.swarm.expiries.giveUp(stack, 0)
      operator.send({ kind: 'stackSettingsChange', stackSettingsChange: { stack, body } })
    },
  ],
  'stack keep': [
    2,
    (operator) => {
      const stackSettingsChange = { stack: PREVIEW, body: { kind: 'keep', keep: {} } } as const
      operator.send({ kind: 'stackSettingsChange', stackSettingsChange }, () =>
        operator.swarm.expiries.spare(NAMES, 'was kept'),
      )
    },
  ],
}

/** The preview gets a copy of the shop's first volume. */
export const PREVIEW_DATA_COMMANDS: Deeds = { 'stack deploy --data-from': [6, rehearse] }

function newService(
  stack: string,
  names: readonly string[],
  constraints: string[] = [],
): ServiceSpec {
  const spec = newDatabase(
    { names, settings: undefined, stopAfterMs: 0, constraints },
    'postgres:17',
  )
  return { ...spec, annotations: { name: `${stack}_db`, labels: new Map([[STACK_LABEL, stack]]) } }
}

function deploy(operator: Operator, expiresMs: number): void {
  const { swarm, draw } = operator
  // The ledger would take each new preview for a loss of the last one's writes.
  for (const name of NAMES) swarm.told.perNode.add(name)
  const spec = newService(PREVIEW, [...new Set([draw(...NAMES), draw(...NAMES)])])
  const [present] = operator.view.services.by('name', `${PREVIEW}_db`)
  const mode =
    present?.spec?.mode ?? draw(spec.mode, spec.mode, { kind: 'global', global: {} } as const)
  const makesPreview = expiresMs > 0 && draw(true, false)
  const services = [{ ...spec, mode }]
  const stackDeploy = { ...emptyStackDeploy, name: PREVIEW, services, expiresMs, makesPreview }
  const sentMs = swarm.schedule.nowMs
  swarm.trace(
    `$ ${JSON.stringify([spec.task?.container?.mounts.map(({ source }) => source), mode?.kind, expiresMs])}`,
  )
  if (expiresMs > 0) swarm.expiries.giveUp(PREVIEW, sentMs + expiresMs)
  operator.send({ kind: 'stackDeploy', stackDeploy })
}

function rehearse(operator: Operator): void {
  const { swarm, draw } = operator
  const name = `${REHEARSAL}_data`
  const expiresMs = draw(...LIFETIMES_MS)
  const atWallMs = draw(0, swarm.wallMs() - 30_000)
  const allowed = { allowsOutbound: true, allowsUncleaned: true, allowsInconsistent: false }
  const data = { source: STACK, atWallMs, ...allowed }
  const services = [newService(REHEARSAL, [name])]
  swarm.told.perNode.add(name)
  swarm.expiries.giveUp(REHEARSAL, 0)
  swarm.expiries.copiedNames.add(name)
  operator.send({
    kind: 'stackDeploy',
    stackDeploy: { ...emptyStackDeploy, name: REHEARSAL, services, expiresMs, data },
  })
}

/** The operator gives production's name, and may even add the flag that the refusal names. */
function expireProduction(operator: Operator): void {
  const { swarm, shop, draw } = operator
  if (!shop.names.every((name) => operator.findVolume(name)?.nodeId)) return
  const services = [newDatabase(shop, 'postgres:17')]
  const makesPreview = draw(true, false)
  swarm.expiries.giveUp(STACK, 0)
  operator.send({
    kind: 'stackDeploy',
    stackDeploy: { ...emptyStackDeploy, name: STACK, services, expiresMs: 15_000, makesPreview },
  })
}

/** Another stack mounts a volume of the preview. It may never get a task, or be removed soon. */
function borrow(operator: Operator): void {
  const { swarm, draw } = operator
  const name = draw(...NAMES)
  swarm.told.perNode.add(name)
  const services = [newService('other', [name], draw([], ['node.hostname==none']))]
  swarm.trace(`$ ${name}`)
  operator.send(
    { kind: 'stackDeploy', stackDeploy: { ...emptyStackDeploy, name: 'other', services } },
    () => swarm.expiries.spare([name], 'another stack uses or has used'),
  )
  const stackRemove = { ...emptyStackRemove, name: 'other' }
  operator.later(draw(500, 30_000, 1_000_000), () =>
    operator.send({ kind: 'stackRemove', stackRemove }),
  )
}
