/**
 * Simulates a stack that follows a branch: the real followers of three managers, the real handlers
 * and control loops, and fakes of the Git server, the builds and the nodes. Leaders change without
 * knowing it, views lag, daemons restart, and writes get lost or arrive late.
 */
import { toHttpError } from '../../../api/errors.ts'
import { defined } from '../../../lib/assert.ts'
import { SECOND_MS } from '../../../lib/clock.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import { BranchFollower, type FollowerEffect } from '../../../manager/git/follower.ts'
import { handleWrite } from '../../../manager/handlers.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import { type Branch, findBranch } from '../../../manager/model/following/branches.ts'
import { asOwner } from '../../../manager/model/following/owner.ts'
import { getState } from '../../../manager/model/task.ts'
import { Reporter } from '../../../manager/notify/reporter.ts'
import { ProblemWatch } from '../../../manager/problems/problem-watch.ts'
import { type Change, changedId } from '../../../manager/store/change.ts'
import type { View } from '../../../manager/store/view.ts'
import { emptyToken } from '../../../proto/gen/access.ts'
import {
  type BranchAction,
  type BranchSettings,
  emptyCommitBuilt,
} from '../../../proto/gen/branches.ts'
import { emptyCaller, emptyStackDeploy, type WriteRequest } from '../../../proto/gen/control.ts'
import { emptyDestination, emptyDestinationSpec } from '../../../proto/gen/notify.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../../../proto/task-state.ts'
import { DEFAULT_BRANCH_SETTINGS } from '../../../rules/git-settings.ts'
import { cluster, node, type Part, service } from '../../build.ts'
import { Orchestration } from '../../orchestration.ts'

export const STACK = 'shop'
const STEP_MS = SECOND_MS
const OWNER = { tokenId: 'ci', narrowedTo: '', name: 'ci' }
const TOKEN = {
  ...emptyToken,
  id: 'ci',
  name: 'ci',
  role: 'deploy',
  stacks: [STACK],
  grants: ['git-server'],
}

const DESTINATION = {
  ...emptyDestination,
  id: 'chat',
  spec: { ...emptyDestinationSpec, name: 'chat' },
}

type Body = NonNullable<WriteRequest['body']>
/** A commit's services by name. Undefined if it does not build. */
export type Services = Readonly<Record<string, Part<ServiceSpec>>> | undefined
type Job = { readonly dueMs: number; readonly end: () => void }
type Manager = { follower: BranchFollower; view: View; isLeading: boolean; job?: Job | undefined }
type Write = { readonly body: Body; readonly done: (error?: SwarmError) => void }

/** Returns a spec. Tasks crash if the image's name begins with `broken`. */
export function running(image: string, part: Part<ServiceSpec> = {}): Part<ServiceSpec> {
  return { ...part, task: { ...part.task, container: { image } } }
}

export class BranchWorld extends Orchestration {
  faultPercent = 0
  isServerDown = false
  head = ''
  checks = 0
  /** The commits that were built, and those that were stored as deployments, in order. */
  readonly built: string[] = []
  readonly deployed: string[] = []
  readonly #commits = new Map<string, Services>()
  readonly #managers: readonly Manager[]
  readonly #problems = new ProblemWatch()
  readonly #reporter = new Reporter()
  #inFlight: Write[] = []
  #leader = 0
  #runners = 0

  constructor(seed = 1, settings: Partial<BranchSettings> = {}) {
    const clusters = [cluster({ clusterVersion: CLUSTER_VERSION })]
    super(
      { clusters, nodes: [node({ id: 'n1' })], tokens: [TOKEN], destinations: [DESTINATION] },
      seed,
    )
    this.isWallMoving = true
    this.advance(STEP_MS)
    const repository = 'https://git.example.com/shop.git'
    const follow = { ...DEFAULT_BRANCH_SETTINGS, repository, everyMs: 10 * SECOND_MS, ...settings }
    const branchChange = { stack: STACK, body: { kind: 'follow', follow } } as const
    this.send(asOwner(OWNER, { kind: 'branchChange', branchChange }))
    const { view } = this
    this.#managers = [0, 1, 2].map(() => ({
      follower: this.#newFollower(),
      view,
      isLeading: false,
    }))
  }

  get branch(): Branch {
    return defined(findBranch(this.view, STACK), 'the stack follows a branch')
  }

  /** The images of the running tasks. */
  get images(): readonly string[] {
    const tasks = [...this.view.tasks.list()].filter((task) => getState(task) === 'running')
    return tasks.map(({ spec }) => spec?.container?.image ?? '').sort()
  }

  /** The notifications so far. Nothing delivers them, so they stay in the queue. */
  get messages(): readonly string[] {
    const { queue = [] } = this.view.destinations.get(DESTINATION.id) ?? {}
    return queue.map(({ status, title }) => `${status}: ${title}`)
  }

  push(commit: string, services: Services): void {
    this.#commits.set(commit, services)
    this.head = commit
  }

  /** Asks as the administrator. */
  ask(action: BranchAction): void {
    this.send({
      kind: 'branchChange',
      branchChange: { stack: STACK, body: { kind: 'action', action } },
    })
  }

  send(body: Body): void {
    const { view, now, wallMs, random } = this
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    const { changes } = handleWrite(view, { caller: emptyCaller, body }, context)
    this.write(mergeChanges(changes))
  }

  elect(): void {
    this.#leader = (this.#leader + 1) % this.#managers.length
    this.changeLeader()
  }

  run(ms: number, until: () => boolean = () => false): void {
    for (const endMs = this.now + ms; this.now < endMs && !until(); this.advance(STEP_MS)) {
      if (this.#isFaulty(10)) this.elect()
      for (const manager of this.#managers) this.#step(manager)
      const writes = this.#inFlight
      this.#inFlight = writes.filter(() => this.#isFaulty(0.3))
      for (const write of writes) if (!this.#inFlight.includes(write)) this.#deliver(write)
      this.#runTasks()
      if (this.faultPercent === 0) this.#notify()
    }
  }

  #step(manager: Manager): void {
    if (this.#isFaulty(20))
      Object.assign(manager, { follower: this.#newFollower(), job: undefined })
    if (!this.#isFaulty(0.3))
      Object.assign(manager, {
        view: this.view,
        isLeading: manager === this.#managers[this.#leader],
      })
    const { job, follower, view, isLeading } = manager
    if (job !== undefined && job.dueMs <= this.now) {
      manager.job = undefined
      job.end()
    }
    const time = { monotonicMs: this.now, wallMs: this.wallMs }
    for (const effect of follower.tick(view, isLeading, time)) this.#perform(manager, effect)
  }

  #perform(manager: Manager, effect: FollowerEffect): void {
    const { follower } = manager
    const { id, following } = effect.branch
    const owned = (body: Body): Body => asOwner(defined(following.owner, 'it has one'), body)
    const isCurrent = (job: Job): boolean => manager.job === job
    const after = (ms: number, end: () => void): void => {
      if (manager.job !== undefined) throw new Error('a branch has two jobs at once')
      manager.job = { dueMs: this.now + ms, end }
    }
    switch (effect.kind) {
      case 'abort':
        manager.job = undefined
        return
      case 'check': {
        this.checks += 1
        const isDown = this.isServerDown || this.#isFaulty()
        const result = isDown ? { error: `no answer after ${this.now} ms` } : { head: this.head }
        after(this.#isFaulty() ? 8 * STEP_MS : 0, () => follower.checked(id, result))
        return
      }
      case 'build': {
        const { commit, id: commitRunId } = effect.run
        const end = (error: string, isRefused = false): void =>
          follower.built(id, { ...emptyCommitBuilt, error, isRefused, log: 'output' })
        after(3 * STEP_MS, () => {
          const services = this.#commits.get(commit)
          if (this.isServerDown || this.#isFaulty()) return end('no answer')
          this.built.push(commit)
          if (services === undefined) return end('it does not build', true)
          const stackDeploy = {
            ...emptyStackDeploy,
            name: STACK,
            services: toSpecs(services),
            commitRunId,
          }
          const job = { dueMs: Infinity, end: () => undefined }
          manager.job = job
          const done = (error?: SwarmError): void => {
            if (error === undefined) this.deployed.push(commit)
            if (!isCurrent(job)) return
            manager.job = undefined
            // The program sees only the HTTP status.
            end(error?.message ?? '', error && toHttpError(error, silentLog).status !== 503)
          }
          this.#inFlight.push({ body: owned({ kind: 'stackDeploy', stackDeploy }), done })
        })
        return
      }
      case 'report': {
        const body = { kind: 'branchReport', branchReport: effect.report } as const
        this.#inFlight.push({ body, done: () => follower.written(id) })
        return
      }
      default:
        effect satisfies never
    }
  }

  #deliver({ body, done }: Write): void {
    try {
      if (this.#isFaulty()) throw new SwarmError('unavailable', 'the write is lost')
      this.send(body)
      done()
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      done(error)
    }
  }

  /** Each task takes one step. A job ends at once, and a broken task crashes after its start. */
  #runTasks(): void {
    for (const { id } of [...this.view.tasks.list()]) {
      const task = this.view.tasks.get(id)
      if (task === undefined || task.nodeId === '' || isTerminal(getState(task))) continue
      const isRunning = getState(task) === 'running'
      if (!isWanted(task.desiredState)) this.report(id, 'shutdown')
      else if (!isRunning && task.desiredState !== 'ready') this.report(id, 'running')
      else if (isRunning && task.spec?.container?.image.startsWith('broken'))
        this.report(id, 'failed', { error: 'exit code 1' })
      else if (isRunning && task.jobIteration) this.report(id, 'complete')
    }
  }

  #notify(): void {
    const { view, now, wallMs } = this
    this.#problems.applied(undefined)
    this.#problems.search(view, { monotonicMs: now, wallMs })
    const { listed: problems, isComplete } = this.#problems
    const updates = this.#reporter.tick({ view, now, problems, isComplete }, now)
    const notifyChange = { body: { kind: 'report', report: { updates } } } as const
    if (updates.length > 0) this.send({ kind: 'notifyChange', notifyChange })
  }

  #newFollower(): BranchFollower {
    return new BranchFollower(`runner${++this.#runners}`)
  }

  /** The fault is `rarity` times rarer than the others. */
  #isFaulty(rarity = 1): boolean {
    return this.random.integer(Math.round(100 * rarity)) < this.faultPercent
  }
}

export function toSpecs(services: NonNullable<Services>): readonly ServiceSpec[] {
  const labels = new Map([[STACK_LABEL, STACK]])
  return Object.entries(services).flatMap(([key, part]) => {
    const annotations = { name: `${STACK}_${key}`, labels }
    return service({ spec: { ...part, annotations } }).spec ?? []
  })
}

/** `Orchestration` wants one change for each object. */
function mergeChanges(changes: readonly Change[]): readonly Change[] {
  return [...Map.groupBy(changes, changedId).values()].map((all) => {
    const last = defined(all.at(-1), 'a group is not empty')
    return last.kind === 'update' && all[0]?.kind === 'create' ? { ...last, kind: 'create' } : last
  })
}
