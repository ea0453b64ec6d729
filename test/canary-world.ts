/**
 * Releases versions of one routed service, with the real handlers and control loops. The start of an
 * image's name says how its tasks behave: `crash` fails after 3 s, `stillborn` fails before it runs,
 * `unprepared` is rejected by its node, and `hang` never becomes healthy.
 */
import { defined } from '../lib/assert.ts'
import { STACK_LABEL } from '../lib/docker/labels.ts'
import { ROUTE_LABEL } from '../lib/docker/route-labels.ts'
import { handleWrite } from '../manager/handlers.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { getState } from '../manager/model/task.ts'
import {
  emptyCaller,
  emptyServiceUpdate,
  emptyStackDeploy,
  type WriteRequest,
} from '../proto/gen/control.ts'
import type { Service, Task } from '../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../proto/task-state.ts'
import { cluster, network, node, type Part, service, type World } from './build.ts'
import { Orchestration } from './orchestration.ts'

export const ROUTE = 'shop.test'

export type Release = {
  readonly replicas?: number
  readonly labels?: Readonly<Record<string, string | undefined>>
  readonly task?: Part<TaskSpec>
  readonly spec?: Part<ServiceSpec>
}

export class CanaryWorld {
  readonly world: Orchestration
  #release: Release

  constructor(release: Release = {}, more: World = {}) {
    this.#release = release
    this.world = new Orchestration({
      clusters: [cluster({ clusterVersion: CLUSTER_VERSION, spec: { taskHistoryLimit: 5 } })],
      nodes: ['n1', 'n2', 'n3'].map((id) => node({ id, status: { addr: `192.0.2.${id.at(-1)}` } })),
      networks: [
        network({ id: 'ingress', spec: { annotations: { name: 'ingress' }, ingress: true } }),
      ],
      ...more,
    })
    this.deploy('old').run(10)
  }

  get web(): Service {
    return defined([...this.world.view.services.by('name', 'shop_web')][0], 'the service')
  }

  get message(): string {
    return this.web.updateStatus?.message ?? ''
  }

  listUp(): readonly Task[] {
    return this.world.wantedOf(this.web.id).filter((task) => getState(task) === 'running')
  }

  /** Returns the numbers of running tasks by image. A canary's image ends with `?`. */
  count(): Readonly<Record<string, number>> {
    const groups = Map.groupBy(this.listUp(), (task) => imageOf(task) + (task.canary ? '?' : ''))
    return Object.fromEntries([...groups].map(([image, { length }]) => [image, length]))
  }

  /** Deploys the service as a stack. Later requests keep what `release` changes. */
  deploy(image: string, release: Release = {}): this {
    const services = [this.specOf(image, release)]
    const stackDeploy = { ...emptyStackDeploy, name: 'shop', services }
    return this.send({ kind: 'stackDeploy', stackDeploy })
  }

  update(image: string, canary?: string, release: Release = {}): this {
    const serviceUpdate = { ...this.#newUpdate(), spec: this.specOf(image, release), canary }
    return this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  rollBack(): this {
    const serviceUpdate = { ...this.#newUpdate(), rollback: true }
    return this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  promote(): this {
    return this.send({ kind: 'servicePromote', servicePromote: { id: this.web.id } })
  }

  send(body: WriteRequest['body']): this {
    const { view, now, wallMs, random } = this.world
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    this.world.write(handleWrite(view, { caller: emptyCaller, body }, context).changes)
    return this
  }

  run(seconds: number): this {
    for (let second = 0; second < seconds; second++) {
      this.world.advance(1_000)
      for (const { id } of [...this.world.view.tasks.list()]) {
        const task = this.world.view.tasks.get(id)
        const isHeard = this.world.view.nodes.get(task?.nodeId ?? '')?.status?.state === 'ready'
        if (task !== undefined && isHeard && !isTerminal(getState(task))) this.#obey(task)
      }
    }
    return this
  }

  specOf(image: string, release: Release = {}): ServiceSpec {
    this.#release = { ...this.#release, ...release }
    const { replicas = 4, labels, task, spec } = this.#release
    const all = Object.entries({ [STACK_LABEL]: 'shop', [ROUTE_LABEL]: `${ROUTE}:80`, ...labels })
    const given = all.flatMap(([key, value]) =>
      value === undefined ? [] : [[key, value] as const],
    )
    const made = service({
      spec: {
        annotations: { name: 'shop_web', labels: new Map(given) },
        mode: { kind: 'replicated', replicated: { replicas } },
        task: { ...task, container: { image, ...task?.container } },
        update: { parallelism: 1, monitorMs: 5_000 },
        ...spec,
      },
    })
    return defined(made.spec, 'the spec')
  }

  #newUpdate() {
    return { ...emptyServiceUpdate, id: this.web.id, version: this.web.meta?.version ?? 0 }
  }

  #obey(task: Task): void {
    const { world } = this
    const image = imageOf(task)
    if (!isWanted(task.desiredState)) world.report(task.id, 'shutdown')
    else if (image.startsWith('unprepared') && task.nodeId !== '')
      world.report(task.id, 'rejected', { error: 'port 8081/tcp is in use on this node' })
    else if (getState(task) === 'running') {
      if (image.startsWith('crash') && world.now >= task.runningClusterMs + 3_000)
        world.report(task.id, 'failed', { error: 'exit 1' })
    } else if (task.desiredState === 'running' && image.startsWith('stillborn'))
      world.report(task.id, 'failed', { error: 'no such program' })
    else if (task.desiredState === 'running')
      world.report(task.id, image.startsWith('hang') ? 'starting' : 'running')
  }
}

function imageOf({ spec }: Task): string {
  return spec?.container?.image ?? ''
}
