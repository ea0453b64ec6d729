/** Tests that the way back is named after a failed deployment, and outlasts later ones. */

import { describe, expect, test } from 'vitest'
import { planRewind } from '../../api/timeline/rewind-plan.ts'
import { getSubject } from '../../api/timeline/subject.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyStackRollback } from '../../proto/gen/control.ts'
import { UNDO_POINTS_MAX } from '../../rules/data/checkpoints.ts'
import { CheckpointSwarm, type Services } from '../../test/checkpoint-swarm.ts'
import { getDeployedWallMs } from '../model/checkpoints/revisions.ts'
import { getMethod } from '../model/checkpoints/sets.ts'
import { listStackHistory } from '../model/history/stack-history.ts'
import { listRevisions } from '../model/stacks.ts'

const SHOP = { web: { mounts: [] }, migrate: { mode: 'job' } } as const

test('an automatic rollback leaves the data, and names the command that returns it', () => {
  const swarm = new CheckpointSwarm().protect().open(SHOP)
  swarm.exit('shop_migrate', 'complete')
  swarm.pass(MINUTE_MS)

  swarm.deploy('v2', SHOP)
  swarm.pass(1_000)
  swarm.exit('shop_migrate', 'complete')
  const isNew = (): boolean => swarm.service('shop_web').spec?.task?.container?.image === 'v2'
  for (let crashes = 0; crashes < 20 && isNew(); crashes++) {
    swarm.exit('shop_web')
    swarm.pass(6_000)
  }
  swarm.pass(MINUTE_MS)

  const failed = listRevisions(swarm.view, 'shop').find(({ revision }) => revision === 2)
  expect(failed?.verification?.notes).toEqual([
    'job shop_migrate has run, and its changes to the data stay',
    `to return the data too, run: tsswarm stack rollback --with-data --at ${swarm.state().deployedPointId} shop`,
  ])
  expect(swarm.data.get('data')).toBe('v2')

  swarm.rewind()
  swarm.pass(MINUTE_MS)

  expect(swarm.data.get('data')).toBe('v1')
})

/** Lets `web` crash until the managers have rolled back. Returns the data of the advised point. */
function failDeployment(swarm: CheckpointSwarm, services: Services): string | undefined {
  swarm.deploy('v2', services)
  swarm.pass(1_000)
  if ('migrate' in services) swarm.exit('shop_migrate', 'complete')
  const isNew = (): boolean => swarm.service('shop_web').spec?.task?.container?.image === 'v2'
  for (let crashes = 0; crashes < 20 && isNew(); crashes++) {
    swarm.exit('shop_web')
    swarm.pass(6_000)
  }
  swarm.pass(MINUTE_MS)
  const advice = listRevisions(swarm.view, 'shop')[1]?.verification?.notes.at(-1)
  return swarm.read(/--at (\w+)/.exec(advice ?? '')?.[1])
}

test('after retries, the advised point is the one before the first try', async () => {
  const swarm = new CheckpointSwarm().protect().open(SHOP)
  swarm.exit('shop_migrate', 'complete')
  swarm.pass(MINUTE_MS)

  expect([1, 2, 3].map(() => failDeployment(swarm, SHOP))).toEqual(['v1', 'v1', 'v1'])

  const at = { view: swarm.view, wallMs: getDeployedWallMs(swarm.view, 'shop') + MINUTE_MS }
  const backend = { listBackups: () => Promise.reject(new Error('no backup is needed')) }
  await expect(planRewind(backend, at, getSubject(at.view, 'stack', 'shop'), {})).rejects.toThrow(
    /failed before the last one.*add '--at \w+' for the data of .*, or '--at \w+'/,
  )
})

test('a job that is retried without end fails its deployment, and is not run by the rollback', () => {
  const services = {
    ...SHOP,
    migrate: { mode: 'job', task: { restart: { condition: 'any' } } },
  } as const
  const swarm = new CheckpointSwarm().protect().open(services)
  swarm.exit('shop_migrate', 'complete')
  swarm.pass(MINUTE_MS)

  swarm.deploy('v2', services)
  for (let seconds = 0; seconds < 400; seconds += 10) {
    swarm.pass(10_000)
    const [job] = swarm.view.services.by('name', 'shop_migrate')
    if (job && swarm.running('shop_migrate').length > 0) swarm.exit('shop_migrate')
  }

  expect(listRevisions(swarm.view, 'shop')[1]?.verification?.reason).toContain('keeps failing')
  expect(swarm.starts.filter((each) => each.startsWith('migrate v1'))).toEqual([])
})

test('the way back is named after any new image has written to a volume', () => {
  const swarm = new CheckpointSwarm().protect().open({ web: {} })

  expect(failDeployment(swarm, { web: {} })).toBe('v1')
})

describe.each(['none', 'on-failure'] as const)(
  'a service with the restart condition %s',
  (condition) => {
    const once = { task: { restart: { condition } } } as const
    const services = { web: { mounts: [] }, migrate: once } as const
    const listRuns = ({ starts }: CheckpointSwarm) =>
      starts.filter((each) => each.startsWith('migrate')).map((each) => each.split(' ')[1])
    const finish = (swarm: CheckpointSwarm): void => {
      swarm.pass(1_000)
      swarm.exit('shop_migrate', 'complete')
      swarm.pass(MINUTE_MS)
    }
    const open = (): CheckpointSwarm => {
      const swarm = new CheckpointSwarm().protect().open(services)
      finish(swarm)
      return swarm
    }
    const rollBack = (swarm: CheckpointSwarm): void => {
      swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
      swarm.pass(MINUTE_MS)
    }

    test('that has finished runs at each deployment, and at no rollback', () => {
      const swarm = open()
      failDeployment(swarm, services)
      swarm.deploy('v2', services)
      finish(swarm)
      rollBack(swarm)
      swarm.deploy('v3', services)
      finish(swarm)

      swarm.rewind()
      swarm.pass(MINUTE_MS)

      expect(listRuns(swarm)).toEqual(['v2', 'v2', 'v3'])
      expect(listRevisions(swarm.view, 'shop')[0]?.verification?.state).toBe('passed')
    })

    test('passes an update, however fast it ends', () => {
      const swarm = open()
      swarm.deploy('v2', services)
      finish(swarm)

      expect(listRevisions(swarm.view, 'shop')[0]).toMatchObject({
        revision: 2,
        verification: { state: 'passed' },
      })
    })

    test('runs no more after a failure, nor if the restored file is deployed', () => {
      const swarm = open()
      swarm.deploy('v2', services)
      swarm.pass(1_000)
      swarm.exit('shop_migrate')
      swarm.pass(MINUTE_MS)
      swarm.deploy('v1', services)
      swarm.pass(MINUTE_MS)

      expect(listRuns(swarm)).toEqual(['v2'])
      expect(listStackHistory(swarm, 'shop')[0]?.result).toBe('succeeded')
      expect(swarm.service('shop_web').spec?.task?.container?.image).toBe('v1')
    })

    test.each([
      ['has finished', []],
      // A program that is restarted after a failure may well be a server.
      ['may be in its first run', condition === 'none' ? [] : ['v1']],
      ['listens', ['v1']],
    ])('comes back after its removal only as a server (it %s)', (state, runs) => {
      const swarm =
        state === 'has finished' ? open() : new CheckpointSwarm().protect().open(services)
      if (state === 'listens') swarm.listen('shop_migrate')
      swarm.deploy('v2', { web: services.web })
      swarm.pass(MINUTE_MS)

      rollBack(swarm)

      expect(listRuns(swarm)).toEqual(runs)
    })

    test('that is a server runs again, even if its new version has ended with 0', () => {
      const swarm = new CheckpointSwarm().protect().open(services)
      swarm.listen('shop_migrate')
      swarm.deploy('v2', services)
      finish(swarm)
      if (swarm.service('shop_migrate').spec?.task?.container?.image === 'v2') rollBack(swarm)

      expect(listRuns(swarm)).toEqual(['v2', 'v1'])
    })
  },
)

test('a search for the right point keeps its first undo point, or is refused', () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)
  const listUndos = () => swarm.state().points.filter(({ cause }) => cause === 'rewind')
  for (let tries = 0; tries < UNDO_POINTS_MAX; tries++) {
    swarm.rewind()
    swarm.pass(10_000)
  }

  expect(() => swarm.rewind()).toThrow('has gone back 40 times')
  swarm.rewind(listUndos()[0]?.asOfWallMs)
  swarm.pass(MINUTE_MS)

  expect(swarm.starts.at(-1)).toBe('db v2 on v2')
})

test('a rewind can be undone after more deployments than a stack keeps revisions for', () => {
  const swarm = new CheckpointSwarm().protect().open()
  const deploy = (image: string): void => {
    swarm.deploy(image)
    swarm.pass(MINUTE_MS)
  }
  deploy('v2')
  swarm.rewind()
  swarm.pass(MINUTE_MS)
  const undo = swarm.state().points.find(({ cause }) => cause === 'rewind')
  for (let number = 3; number < 15; number++) deploy(`v${number}`)

  swarm.rewind(undo?.asOfWallMs)
  swarm.pass(MINUTE_MS)

  expect(swarm.starts.at(-1)).toBe('db v2 on v2')
})

test('a request tries a checkpoint again after backups have taken its place', () => {
  const swarm = new CheckpointSwarm().protect()
  swarm.broken.add('prepare')
  swarm.open().pass(10 * MINUTE_MS)
  expect(getMethod(swarm.view, swarm.volume())).toBe('backup')
  swarm.mend()

  swarm.take()
  swarm.pass(1_000)

  expect(swarm.state().points.at(-1)).toMatchObject({ cause: 'request', backupId: '' })
})

test('a stack cannot be removed while it goes back', () => {
  const swarm = new CheckpointSwarm().protect().open()
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)
  swarm.slow.add('verify')
  swarm.rewind()
  const stackRemove = { name: 'shop', expectedRevision: undefined }

  expect(() => swarm.send({ kind: 'stackRemove', stackRemove })).toThrow(
    /is going back.*'tsswarm volume cancel data'/,
  )
})
