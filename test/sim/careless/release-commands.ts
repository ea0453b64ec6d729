/** The careless operator deploys releases with migrations, and tries again after a failure. */
import { hasEnded } from '../../../manager/model/history/verification.ts'
import { listRevisions } from '../../../manager/model/stacks.ts'
import { emptyStackDeploy } from '../../../proto/gen/control.ts'
import type { Verification } from '../../../proto/gen/verification.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { disturbSoon, goBack, SHOP } from './checkpoint-commands.ts'
import { fillDisks } from './faults.ts'
import type { LongDeeds, Operator } from './operator.ts'
import { isDamaging, MIGRATION, newRelease, type Release } from './releases.ts'
import { STACK } from './shop.ts'

/** The operator interrupts a command that has no verdict after this time. */
const PATIENCE_MS = 60_000

export const RELEASE_COMMANDS: LongDeeds = {
  'stack deploy --with a migration': [12, (operator) => void release(operator)],
  'stack deploy --on full disks': [
    4,
    (operator) => {
      fillDisks(operator)
      release(operator)
    },
  ],
  'stack deploy --prune': [2, prune],
  'stack deploy --again after a failure': [12, retry],
}

/** Returns the verdict, unless the deployment was refused or takes too long. */
function release(
  operator: Operator,
  given: Release = drawRelease(operator, false),
  accepted: readonly string[] = [],
): Verification | undefined {
  const { swarm } = operator
  const { migration, services } = given
  const isPatient = isDamaging(migration) || operator.draw(true, true, true, false)
  const untilMs = swarm.schedule.nowMs + (isPatient ? PATIENCE_MS : 1_000)
  const before = listRevisions(operator.view, STACK)[0]?.id
  let id: string | undefined
  swarm.trace(`$ ${migration}`)
  const stackDeploy = { ...emptyStackDeploy, name: STACK, services }
  operator.send(
    { kind: 'stackDeploy', stackDeploy },
    () => {
      swarm.claims.deploys(migration)
      id = listRevisions(operator.view, STACK)[0]?.id
    },
    accepted,
  )
  if (operator.draw(true, false, false, false)) disturbSoon(operator)
  swarm.run(250)
  while (id !== undefined && id !== before && swarm.schedule.nowMs < untilMs) {
    const verification = operator.view.stacks.get(id)?.verification
    if (verification === undefined || hasEnded(verification)) {
      swarm.trace(`$ ${verification?.state} ${verification?.reason} ${verification?.obstacle}`)
      const more = operator.acceptLosses(verification?.reason ?? '', accepted)
      return more ? release(operator, given, more) : verification
    }
    swarm.run(250)
  }
  return undefined
}

function drawRelease(operator: Operator, damages: boolean): Release {
  return newRelease(operator.shop, operator.draw, ++operator.releases, damages)
}

/** The new file has no migration any more. */
function prune(operator: Operator): void {
  const services = drawRelease(operator, false)
    .services.filter((spec) => nameOfSpec(spec) !== MIGRATION)
    .map((spec) => ({ ...spec, dependencies: [] }))
  const stackDeploy = { ...emptyStackDeploy, name: STACK, services, prune: true }
  operator.send({ kind: 'stackDeploy', stackDeploy })
}

/** The managers roll each try back. The operator then runs the command that the last one prints. */
async function retry(operator: Operator): Promise<void> {
  const { swarm, draw } = operator
  const first = drawRelease(operator, true)
  const tries: string[] = []
  let notes: readonly string[] = []
  for (let left = draw(1, 2, 2, 2, 3); left > 0; left--) {
    const next = draw(first, first, drawRelease(operator, true))
    tries.push(next.migration)
    const verdict = release(operator, next)
    if (!verdict?.rollbackRevision) return
    notes = verdict.notes
    swarm.run(draw(250, 3_000, 15_000))
  }
  swarm.trace(`$ ${notes.join('; ')}`)
  const [, Point] =
    /data too, run: tsswarm stack rollback --with-data --at (\S+)/.exec(notes.join(' ')) ?? []
  if (Point !== undefined)
    await operator.perform('stack rollback --with-data --at as advised', () =>
      goBack(operator, SHOP, { Point }, tries),
    )
}
