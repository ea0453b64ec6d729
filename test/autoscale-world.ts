/**
 * Puts load on one routed service, with the real autoscaler, handlers and control loops. Routers and
 * nodes report at their real periods. A task uses 10 millicores for each request per second that it
 * gets, and a whole CPU more during its first 8 s.
 */
import { AUTOSCALE_LABEL } from '../lib/docker/autoscale-label.ts'
import { newSeededRandom } from '../lib/random.ts'
import { Autoscaler } from '../manager/autoscaling/autoscaler.ts'
import { listCheckedCounts } from '../manager/model/routes/route-counts.ts'
import type { Task } from '../proto/gen/objects.ts'
import { emptyRouteCount } from '../proto/gen/routes.ts'
import { node } from './build.ts'
import { CanaryWorld, type Release, ROUTE } from './canary-world.ts'

const NODES = ['n1', 'n2', 'n3']
const START_MS = 8_000

export class AutoscaleWorld {
  readonly shop: CanaryWorld
  /** The requests per second that clients send. */
  rate = 0
  /** Each report differs from the rate by up to this share. */
  noise = 0
  /** The nodes whose reports do not arrive. */
  silent: readonly string[] = []
  /** Each number of replicas that the service has had, in order. */
  readonly counts: number[] = []
  /** The fewest tasks that have served at any time. */
  fewestUp: number = Infinity
  #autoscaler = new Autoscaler()
  readonly #random = newSeededRandom('load')

  constructor(settings: string, release: Release = {}) {
    const nodes = NODES.map((id) =>
      node({ id, description: { hostname: id, router: { error: '' } } }),
    )
    const labels = { [AUTOSCALE_LABEL]: settings }
    this.shop = new CanaryWorld({ replicas: 1, labels, ...release }, { nodes }).run(31)
    this.counts.push(this.replicas)
  }

  get replicas(): number {
    return this.shop.web.autoscaling?.replicas ?? 0
  }

  changeLeader(): this {
    this.#autoscaler = new Autoscaler()
    this.shop.world.changeLeader()
    return this
  }

  run(seconds: number, rate: number = this.rate): this {
    this.rate = rate
    for (let second = 0; second < seconds; second++) this.#step()
    return this
  }

  /** Runs until the condition holds, and returns the seconds that it took. */
  runUntil(isDone: () => boolean): number {
    for (let second = 0; second < 3_600; second++) {
      if (isDone()) return second
      this.#step()
    }
    throw new Error(`the condition does not hold after an hour, with ${this.counts.join(' ')}`)
  }

  #step(): void {
    const { shop } = this
    const { now } = shop.run(1).world
    const up = shop.listUp()
    this.fewestUp = Math.min(this.fewestUp, up.length)
    if (now % 2_000 > 0) return
    for (const nodeId of NODES.filter((id) => !this.silent.includes(id))) this.#report(nodeId, up)
    for (const scaleVerdict of this.#autoscaler.tick(shop.world.view, true, now))
      shop.send({ kind: 'scaleVerdict', scaleVerdict })
    if (this.counts.at(-1) !== this.replicas) this.counts.push(this.replicas)
  }

  #report(nodeId: string, up: readonly Task[]): void {
    const { view, now } = this.shop.world
    const { figures } = this.#autoscaler
    const rate = this.rate * (1 + this.noise * (this.#random.integer(201) / 100 - 1))
    const requests = (2 * rate) / NODES.length / up.length
    const sent = up.map(({ id, serviceId }) => ({
      ...emptyRouteCount,
      serviceId,
      route: ROUTE,
      taskId: id,
      requests,
    }))
    const counts = listCheckedCounts(view, { periodMs: 2_000, counts: sent })
    figures.addRequests(nodeId, { counts, periodMs: 2_000 }, now)
    if (now % 10_000 > 0) return
    const usage = up
      .filter((task) => task.nodeId === nodeId)
      .map(({ id, runningClusterMs }) => ({
        taskId: id,
        // A report covers the last 10 s.
        millicores:
          (10 * rate) / up.length + (now - runningClusterMs < START_MS + 10_000 ? 1_000 : 0),
        memoryBytes: 80 * 2 ** 20,
      }))
    figures.addUsage(nodeId, usage, now)
  }
}
