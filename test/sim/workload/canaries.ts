/**
 * Releases versions of one routed service through canaries, and promotes or rolls back some of them.
 * Each manager has the real judge, which gets invented counts of requests. The service is a stack of
 * its own, so that the other simulated clients leave it alone. `checkers/canaries.ts` has the rules.
 */
import { CANARY_LABEL } from '../../../lib/docker/canary-label.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { ROUTE_LABEL } from '../../../lib/docker/route-labels.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { SeededRandom } from '../../../lib/random.ts'
import { localCaller, type Manager } from '../../../manager/manager.ts'
import { CanaryJudge } from '../../../manager/model/routes/canary-judge.ts'
import { listCheckedCounts } from '../../../manager/model/routes/route-counts.ts'
import type { View } from '../../../manager/store/view.ts'
import {
  emptyServiceUpdate,
  emptyStackDeploy,
  type WriteRequest,
} from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyRouteCount, type RouteUsage } from '../../../proto/gen/routes.ts'
import {
  emptyContainerSpec,
  emptyServiceSpec,
  emptyTaskSpec,
  emptyUpdateConfig,
  type ServiceSpec,
} from '../../../proto/gen/specs.ts'
import { isWanted, stateOf } from '../checkers/task-facts.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'
import { drawBy } from './draw.ts'
import { imageOf } from './stacks.ts'

const STACK = 'front'
const NAME = 'front_site'
const HOST = 'site.test'
/** The chance that a run has canaries is 1 in `CANARY_OF`. */
const CANARY_OF = 3
/** The average number of ordinary client requests for each request about the canary. */
const REQUEST_OF = 8
const AUTO = 'promote=auto,observe=2s,requests=20'

export class CanaryWorkload {
  readonly #world: World
  readonly #random: SeededRandom
  readonly #isUsed: boolean
  readonly #judges = new WeakMap<Manager, CanaryJudge>()
  #releases = 0

  constructor(world: World) {
    this.#world = world
    this.#random = world.random.split('canaries')
    this.#isUsed = this.#random.integer(CANARY_OF) === 0
  }

  next(): void {
    if (!this.#isUsed) return
    this.#judge()
    if (this.#random.integer(REQUEST_OF) > 0) return
    const site = findSite(this.#world.checkers.reference.view())
    const choice = this.#random.integer(6)
    if (site?.canary === undefined || choice === 0) this.#deploy(this.#drawImage())
    else if (choice < 3) this.#deploy(imageOf(site))
    else this.#end(site, choice < 5)
  }

  /** Ends the canary, because it would otherwise wait for its user forever. */
  settle(): void {
    const site = findSite(this.#world.checkers.reference.view())
    if (site?.canary !== undefined) this.#end(site, this.#random.integer(2) === 0)
  }

  /** An image whose name begins with `faulty` answers half of its requests with an error. */
  #drawImage(): string {
    return `${drawBy(this.#random)('site', 'site', 'faulty')}:${++this.#releases}`
  }

  #deploy(image: string): void {
    const draw = drawBy(this.#random)
    const labels = new Map([
      [STACK_LABEL, STACK],
      [ROUTE_LABEL, `${HOST}:80,http=only`],
      [CANARY_LABEL, draw('0%', '10%', '100%', `10%,${AUTO}`, `50%,${AUTO}`)],
    ])
    const spec: ServiceSpec = {
      ...emptyServiceSpec,
      annotations: { name: NAME, labels },
      mode: { kind: 'replicated', replicated: { replicas: draw(1, 2, 3) } },
      task: { ...emptyTaskSpec, container: { ...emptyContainerSpec, image } },
      update: { ...emptyUpdateConfig, parallelism: 1, monitorMs: 500 },
    }
    const stackDeploy = { ...emptyStackDeploy, name: STACK, services: [spec] }
    this.#send(this.#pickManager(), { kind: 'stackDeploy', stackDeploy })
  }

  #end({ id, meta }: Service, isPromoted: boolean): void {
    const serviceUpdate = { ...emptyServiceUpdate, id, version: meta?.version ?? 0, rollback: true }
    this.#send(
      this.#pickManager(),
      isPromoted
        ? { kind: 'servicePromote', servicePromote: { id } }
        : { kind: 'serviceUpdate', serviceUpdate },
    )
  }

  #judge(): void {
    const usage = inventUsage(this.#world.checkers.reference.view())
    for (const at of this.#world.listManagers()) {
      const { manager } = at
      if (manager === undefined) continue
      const judge = this.#judges.get(manager) ?? new CanaryJudge()
      this.#judges.set(manager, judge)
      judge.add(listCheckedCounts(manager.view(), usage))
      const verdicts = judge.judge(manager.view(), this.#world.schedule.nowMs)
      for (const canaryVerdict of manager.status().isLeading ? verdicts : [])
        this.#send(at, { kind: 'canaryVerdict', canaryVerdict })
    }
  }

  #pickManager(): SimNode | undefined {
    const managers = this.#world.listManagers()
    return managers[this.#random.integer(Math.max(1, managers.length))]
  }

  #send(at: SimNode | undefined, body: NonNullable<WriteRequest['body']>): void {
    if (at === undefined) return
    this.#world.trace(`client sends ${body.kind} about ${NAME} to ${at.id}`)
    at.write({ caller: localCaller, body }, false, (outcome) => {
      if (outcome instanceof SwarmError) return
      if (body.kind === 'servicePromote') this.#world.reached('canaries promoted')
      if (body.kind === 'canaryVerdict') this.#world.reached('canaries judged')
    })
  }
}

function findSite(view: View): Service | undefined {
  return [...view.services.by('name', NAME)][0]
}

function inventUsage(view: View): RouteUsage {
  const counts = [...view.tasks.by('service', findSite(view)?.id ?? '')]
    .filter((task) => isWanted(task) && stateOf(task) === 'running')
    .map(({ id, serviceId, spec }) => ({
      ...emptyRouteCount,
      serviceId,
      route: HOST,
      taskId: id,
      requests: 10,
      errors: spec?.container?.image.startsWith('faulty') ? 5 : 0,
    }))
  return { periodMs: 2_000, counts }
}
