/**
 * Lets services follow the tags of an invented registry, with the real follower, handlers and
 * control loops. A task fails after a second if its digest ends with `bad`, or if it has `BAD=1`.
 */
import { defined } from '../lib/assert.ts'
import { FOLLOW_LABEL } from '../lib/docker/follow-label.ts'
import { STACK_IMAGE_LABEL, STACK_LABEL } from '../lib/docker/labels.ts'
import { SwarmError } from '../lib/errors.ts'
import { handleWrite } from '../manager/handlers.ts'
import { CLUSTER_VERSION } from '../manager/model/cluster-version.ts'
import { asOwner } from '../manager/model/following/owner.ts'
import {
  findFollowed,
  getTagStatus,
  type TagStatus,
} from '../manager/model/following/tag-status.ts'
import { getState } from '../manager/model/task.ts'
import { TagFollower } from '../manager/tags/follower.ts'
import type { Question, Reply } from '../manager/tags/lookups.ts'
import { emptyToken, type Token } from '../proto/gen/access.ts'
import {
  emptyCaller,
  emptyServiceUpdate,
  emptyStackDeploy,
  type WriteRequest,
} from '../proto/gen/control.ts'
import type { ServiceFollow } from '../proto/gen/follow-tag.ts'
import type { Service, Task } from '../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../proto/task-state.ts'
import { cluster, network, node, type Part, service } from './build.ts'
import { Orchestration } from './orchestration.ts'

type Body = NonNullable<WriteRequest['body']>

export type Wanted = {
  /** Whether the deployment stays if it fails. */
  readonly isKept?: boolean
  readonly name?: string
  /** The value of the label. The default is `tag,interval=10s`. */
  readonly follow?: string | undefined
  /** The image as a Compose file has it. The default is the image without its digest. */
  readonly written?: string
  readonly labels?: Readonly<Record<string, string>>
  readonly task?: Part<TaskSpec>
  readonly spec?: Part<ServiceSpec>
}

/** Returns the digest that ends with these hexadecimal digits. */
export function digest(digits: string): string {
  return `sha256:${digits.padStart(64, '0')}`
}

/** Turns `app:1@a1` into an image with a full digest. */
export function pinned(image: string): string {
  return image.replace(/@(\w+)$/, (_, digits: string) => `@${digest(digits)}`)
}

function shorten(image: string): string {
  return image.replace(/@sha256:0*/, '@')
}

export class TagWorld {
  readonly world: Orchestration
  /** The last digits of each tag's digest. All repositories have the same tags. */
  readonly tags: Map<string, string>
  readonly asked: Question[] = []
  /** The images of all deployments that the follower has sent. */
  readonly deployed: string[] = []
  failure: Reply['failure']
  /** The token that sends the users' requests. Empty for the administrator. */
  sender = ''
  warnings: readonly string[] = []
  #follower = new TagFollower()

  constructor(tags: Readonly<Record<string, string>>, tokens: readonly Partial<Token>[] = []) {
    this.tags = new Map(Object.entries(tags))
    this.world = new Orchestration({
      clusters: [cluster({ clusterVersion: CLUSTER_VERSION, spec: { taskHistoryLimit: 5 } })],
      nodes: ['n1', 'n2'].map((id) => node({ id, status: { addr: `192.0.2.${id.at(-1)}` } })),
      networks: [
        network({ id: 'ingress', spec: { annotations: { name: 'ingress' }, ingress: true } }),
      ],
      tokens: tokens.map((each) => ({
        ...emptyToken,
        role: 'deploy',
        id: `${each.name}`,
        ...each,
      })),
    })
    this.world.isWallMoving = true
  }

  get web(): Service {
    return defined([...this.world.view.services.by('name', 'shop_web')][0], 'the service')
  }

  get image(): string {
    return shorten(this.web.spec?.task?.container?.image ?? '')
  }

  get status(): TagStatus {
    return getTagStatus(defined(findFollowed(this.web), 'the service follows a tag'))
  }

  listRunning(): readonly string[] {
    const tasks = this.world.wantedOf(this.web.id).filter((task) => getState(task) === 'running')
    return tasks.map((task) => shorten(task.spec?.container?.image ?? ''))
  }

  push(tag: string, digits: string): this {
    this.tags.set(tag, digits)
    return this
  }

  changeLeader(): this {
    this.#follower = new TagFollower()
    this.world.changeLeader()
    return this
  }

  /** Deploys the service as `tsswarm stack deploy` does. */
  deploy(image: string, wanted: Wanted = {}): this {
    const services = [specOf(image, wanted)]
    const keepsFailed = wanted.isKept ? ['shop_web'] : []
    const stackDeploy = { ...emptyStackDeploy, name: 'shop', services, keepsFailed }
    return this.send({ kind: 'stackDeploy', stackDeploy })
  }

  /** Updates the service as `docker stack deploy` does, or as `service update` with `written`. */
  update(image: string, wanted: Wanted = {}): this {
    const serviceUpdate = { ...this.#newUpdate(), spec: specOf(image, wanted) }
    return this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  rollBack(revision = 0): this {
    const serviceUpdate = { ...this.#newUpdate(), rollback: true, revision }
    return this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  ask(action: 'pause' | 'resume' | 'retry' | 'check'): this {
    const body: ServiceFollow['body'] =
      action === 'pause'
        ? { kind: action, pause: {} }
        : action === 'check'
          ? { kind: action, check: {} }
          : { kind: 'resume', resume: { retry: action === 'retry' } }
    return this.send({ kind: 'serviceFollow', serviceFollow: { id: this.web.id, body } })
  }

  send(body: Body): this {
    const owner = { tokenId: this.sender, narrowedTo: '', name: '' }
    this.warnings = this.write(this.sender === '' ? body : asOwner(owner, body))
    return this
  }

  /** Handles a request, and returns its warnings. */
  write(body: Body): readonly string[] {
    const { view, now, wallMs, random } = this.world
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    const { changes, reply } = handleWrite(view, { caller: emptyCaller, body }, context)
    this.world.write(changes)
    return reply.warnings ?? []
  }

  run(seconds: number): this {
    for (let second = 0; second < seconds; second++) {
      this.world.advance(1_000)
      this.#tick()
      for (const { id } of [...this.world.view.tasks.list()]) {
        const task = this.world.view.tasks.get(id)
        if (task !== undefined && !isTerminal(getState(task))) this.#obey(task)
      }
    }
    return this
  }

  #tick(): void {
    const { view, now, wallMs } = this.world
    for (const effect of this.#follower.tick(view, true, { monotonicMs: now, wallMs })) {
      if (effect.kind === 'ask') {
        this.asked.push(effect.ask)
        this.#follower.answered(effect.ask.id, this.#answer(effect.ask), now)
        continue
      }
      const { request } = effect
      const body = { kind: 'serviceFollow', serviceFollow: request } as const
      if (request.body?.kind === 'deploy') this.deployed.push(shorten(request.body.deploy.image))
      try {
        this.write(effect.kind === 'deploy' ? asOwner(effect.owner, body) : body)
        this.#follower.written(request.id, undefined, now)
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        this.#follower.written(request.id, error, now)
      }
    }
  }

  #answer({ kind, image }: Question): Reply {
    if (this.failure !== undefined) return { failure: this.failure }
    if (kind === 'tags') return { tags: [...this.tags.keys()] }
    const digits = this.tags.get(image.split(':')[1] ?? '')
    return digits ? { digest: digest(digits) } : { failure: { message: `no such image: ${image}` } }
  }

  #newUpdate() {
    return { ...emptyServiceUpdate, id: this.web.id, version: this.web.meta?.version ?? 0 }
  }

  #obey(task: Task): void {
    const { world } = this
    if (!isWanted(task.desiredState)) world.report(task.id, 'shutdown')
    else if (getState(task) !== 'running') {
      if (task.desiredState === 'running' && task.nodeId !== '') world.report(task.id, 'running')
    } else if (isBroken(task)) world.report(task.id, 'failed', { error: 'exit 1' })
  }
}

function isBroken({ spec }: Task): boolean {
  const { image = '', env = [] } = spec?.container ?? {}
  return image.endsWith('bad') || env.includes('BAD=1')
}

function specOf(image: string, wanted: Wanted): ServiceSpec {
  const { name = 'shop_web', written = image.split('@')[0] ?? '', task, spec } = wanted
  const follow = 'follow' in wanted ? wanted.follow : 'tag,interval=10s'
  const labels = new Map(
    Object.entries({
      [STACK_LABEL]: 'shop',
      [STACK_IMAGE_LABEL]: pinned(written),
      ...(follow !== undefined && { [FOLLOW_LABEL]: follow }),
      ...wanted.labels,
    }),
  )
  const made = service({
    spec: {
      annotations: { name, labels },
      mode: { kind: 'replicated', replicated: { replicas: 2 } },
      task: { ...task, container: { ...task?.container, image: pinned(image) } },
      ...spec,
    },
  })
  return defined(made.spec, 'the spec')
}
