/**
 * Tests what failed updates leave behind: the running tasks, the target of a rollback, and the
 * results in the history. Requests go through the real handlers.
 */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import {
  emptyCaller,
  emptyServiceUpdate,
  emptyStackDeploy,
  emptyStackRollback,
  type WriteRequest,
} from '../../proto/gen/control.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { applyTo, cluster, node, service } from '../../test/build.ts'
import { Orchestration } from '../../test/orchestration.ts'
import { handleWrite } from '../handlers.ts'
import { listRevisions } from '../model/stacks.ts'
import { getState } from '../model/task.ts'

/** Releases images of one service. The start of an image's name says how its tasks behave. */
class Releases {
  readonly world: Orchestration
  readonly lifetimesMs = new Map([
    ['bad', 1_000],
    ['late', 20_000],
  ])
  replicas = 2
  update: Partial<UpdateConfig> = {}

  constructor() {
    const clusters = [cluster({ spec: { taskHistoryLimit: 5 } })]
    this.world = new Orchestration({ clusters, nodes: [node({ id: 'n1' })] })
    this.deploy('good')
  }

  get web(): Service {
    return defined([...this.world.view.services.list()][0], 'the service')
  }

  get target(): string | undefined {
    return this.web.previousSpec?.task?.container?.image
  }

  listRunning(): readonly string[] {
    return this.world
      .wantedOf(this.web.id)
      .filter((task) => getState(task) === 'running')
      .map(imageOf)
  }

  deploy(image: string, seconds = 45): void {
    const stackDeploy = {
      ...emptyStackDeploy,
      name: 'shop',
      services: [this.#specOf(image)],
      keepsFailed: this.update.failureAction === 'rollback' ? [] : ['shop_web'],
    }
    this.#send({ kind: 'stackDeploy', stackDeploy }, seconds)
  }

  /** Updates the service without its stack. Without an image, it rolls the service back. */
  change(image?: string): void {
    const { id, meta } = this.web
    const request = { ...emptyServiceUpdate, id, version: meta?.version ?? 0 }
    const serviceUpdate =
      image === undefined
        ? { ...request, rollback: true }
        : { ...request, spec: this.#specOf(image) }
    this.#send({ kind: 'serviceUpdate', serviceUpdate }, 30)
  }

  rollBack(kind: string): void {
    if (kind === 'service') this.change()
    else
      this.#send(
        { kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } },
        30,
      )
  }

  run(seconds: number): void {
    for (let second = 0; second < seconds; second++) {
      this.world.advance(1_000)
      for (const { id } of this.world.tasksOf(this.web.id)) {
        const task = this.world.view.tasks.get(id)
        if (task !== undefined && task.nodeId !== '' && !isTerminal(getState(task)))
          this.#obey(task)
      }
    }
  }

  #obey(task: Task): void {
    const { world } = this
    const kind = imageOf(task).replace(/\d+$/, '')
    if (!isWanted(task.desiredState)) {
      if (world.now >= task.desiredClusterMs + 1_000) world.report(task.id, 'shutdown')
    } else if (getState(task) === 'running') {
      if (world.now >= task.runningClusterMs + (this.lifetimesMs.get(kind) ?? Infinity))
        world.report(task.id, 'failed')
    } else if (task.desiredState === 'running')
      world.report(task.id, kind === 'hanging' ? 'starting' : 'running')
  }

  #specOf(image: string) {
    const { spec } = service({
      id: 'web',
      spec: {
        annotations: { name: 'shop_web', labels: new Map([[STACK_LABEL, 'shop']]) },
        mode: { kind: 'replicated', replicated: { replicas: this.replicas } },
        task: { container: { image } },
        update: { parallelism: 1, monitorMs: 5_000, ...this.update },
      },
    })
    return defined(spec, 'the spec')
  }

  #send(body: WriteRequest['body'], seconds: number): void {
    const { view, now, wallMs, random, store } = this.world
    const context = { now, wallMs, random, caller: emptyCaller, managers: [] }
    applyTo(store, handleWrite(view, { caller: emptyCaller, body }, context).changes, now)
    this.world.changeLeader()
    this.world.settle()
    this.run(seconds)
  }
}

function imageOf({ spec }: Task): string {
  return spec?.container?.image ?? ''
}

describe.each(['service', 'stack'])('the rollback of a %s', (kind) => {
  test.each<[string, string, Partial<UpdateConfig>]>([
    ['were paused', 'bad', {}],
    ['went on after failures', 'bad', { failureAction: 'continue' }],
    ['never became healthy', 'hanging', {}],
    ['crashed after the monitor period', 'late', {}],
  ])('skips updates that %s', (_what, image, update) => {
    const releases = new Releases()
    releases.update = update
    releases.deploy(`${image}1`, 40)
    releases.deploy(`${image}2`, 40)

    releases.rollBack(kind)

    expect(releases.listRunning()).toEqual(['good', 'good'])
  })

  test('finds the good version after more failures than the history holds, and stays there', () => {
    const releases = new Releases()
    for (let number = 1; number <= 12; number++) releases.deploy(`bad${number}`, 8)
    expect(listRevisions(releases.world.view, 'shop')).toHaveLength(11)
    expect(releases.web.history).toHaveLength(10)

    releases.rollBack(kind)
    releases.rollBack(kind)

    expect(releases.listRunning()).toEqual(['good', 'good'])
  })

  test('is undone by another one if both versions worked', () => {
    const releases = new Releases()
    releases.deploy('good2')
    releases.rollBack(kind)
    expect(releases.listRunning()).toEqual(['good', 'good'])

    releases.rollBack(kind)

    expect(releases.listRunning()).toEqual(['good2', 'good2'])
  })

  test('undoes a failed update of the service alone', () => {
    const releases = new Releases()
    releases.deploy('good2')
    releases.change('bad')

    releases.rollBack(kind)

    expect(releases.listRunning()).toEqual(['good2', 'good2'])
  })
})

describe('an update after a failed one', () => {
  test.each(
    [0, 1, 2, 3, 4, 5].flatMap((seconds) => ['bad1', 'bad2'].map((image) => ({ seconds, image }))),
  )('to $image keeps the good tasks, $seconds s into a restart', ({ seconds, image }) => {
    const releases = new Releases()
    releases.replicas = 4
    releases.deploy('good')
    releases.deploy('bad1', 10 + seconds)
    const good = releases.listRunning().filter((each) => each === 'good')

    releases.deploy(image)

    expect(good.length).toBeGreaterThan(0)
    expect(releases.listRunning().filter((each) => each === 'good')).toEqual(good)
    expect(releases.web.updateStatus?.state).toBe('paused')
  })

  test.each(['stop-first', 'start-first'] as const)(
    'replaces all tasks if it works, with %s',
    (order) => {
      const releases = new Releases()
      releases.deploy('hanging')
      releases.update = { order }

      releases.deploy('good2')

      expect(releases.listRunning()).toEqual(['good2', 'good2'])
      expect(releases.web.updateStatus?.state).toBe('completed')
    },
  )

  test('rolls back to the good version by itself, and the histories say so', () => {
    const releases = new Releases()
    releases.deploy('bad1')
    releases.update = { failureAction: 'rollback' }
    releases.deploy('bad2')
    expect(releases.listRunning()).toEqual(['good', 'good'])

    releases.deploy('good2')

    const [stack] = listRevisions(releases.world.view, 'shop')
    for (const history of [releases.web.history, stack?.history ?? []])
      expect(history.slice(1).map(({ author, result }) => [author, result])).toEqual([
        ['', 'succeeded'],
        ['local', 'failed'],
        ['local', 'failed'],
        ['local', 'succeeded'],
      ])
  })
})

describe('the rollback target', () => {
  test('is not a version that has been crashing since its first minutes, even after scaling', () => {
    const releases = new Releases()
    releases.deploy('late', 1_000)
    releases.replicas = 0
    releases.deploy('late')
    releases.replicas = 3
    releases.deploy('late', 0)

    releases.deploy('bad')

    expect(releases.target).toBe('good')
    expect(releases.web.previousSpec?.mode).toEqual(releases.web.spec?.mode)
  })

  test.each(['good2', 'bad'])('is %s, which worked for a while before an outage', (image) => {
    const releases = new Releases()
    releases.replicas = 1
    releases.deploy(image)
    releases.lifetimesMs.clear()
    releases.run(700)
    releases.lifetimesMs.set('good', 1_000).set('bad', 1_000)
    releases.run(60)

    releases.deploy('other')

    expect(releases.target).toBe(image)
  })
})
