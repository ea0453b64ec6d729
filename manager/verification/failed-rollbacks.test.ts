/** Tests the advice after a rollback whose older image may refuse the data that the newer one has written. */
import { expect, test } from 'vitest'
import { findVerificationJson } from '../../api/stacks/verification-json.ts'
import { planRewind } from '../../api/timeline/rewind-plan.ts'
import { getSubject } from '../../api/timeline/subject.ts'
import { defined } from '../../lib/assert.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyServiceUpdate } from '../../proto/gen/control.ts'
import { CheckpointSwarm } from '../../test/checkpoint-swarm.ts'
import { listOwnVerifications } from '../model/history/verification.ts'
import { listRevisions } from '../model/stacks.ts'

const SHOP = {
  web: {},
  migrate: { mode: 'job', mounts: [], task: { restart: { condition: 'none' } } },
} as const

function crash(swarm: CheckpointSwarm, image: string): void {
  for (let crashes = 0; crashes < 20; crashes++) {
    if (swarm.running('shop_web')[0]?.spec?.container?.image === image) swarm.exit('shop_web')
    swarm.pass(6_000)
  }
}

test('a rollback that crashes names the way forward, and that way works', () => {
  const swarm = new CheckpointSwarm().protect().open(SHOP)
  swarm.exit('shop_migrate', 'complete')
  swarm.pass(MINUTE_MS)
  swarm.deploy('v2', SHOP)
  swarm.pass(10_000)
  swarm.exit('shop_migrate')
  crash(swarm, 'v1')

  const failed = listRevisions(swarm.view, 'shop').find(({ revision }) => revision === 2)
  const at = { view: swarm.view, now: swarm.now }
  const json = failed && findVerificationJson(at, failed, failed.verification)
  expect(json?.Rollback?.State).toBe('failed')
  expect(json?.Notes.slice(-2)).toEqual([
    expect.stringContaining('to return the data too, run: tsswarm stack rollback --with-data --at'),
    'service shop_web may refuse the data that v2 has written: to go forward to that image, run: tsswarm service rollback --revision 2 shop_web',
  ])

  const { id, meta } = swarm.service('shop_web')
  const asked = { id, version: meta?.version ?? 0, rollback: true, revision: 2 }
  swarm.send({ kind: 'serviceUpdate', serviceUpdate: { ...emptyServiceUpdate, ...asked } })
  swarm.pass(MINUTE_MS)

  expect(swarm.starts.at(-1)).toMatch(/^web v2/)
})

test('after failed updates of one service, the way back leads behind the first of them', async () => {
  const swarm = new CheckpointSwarm().protect().open({ web: {} })
  const advised = ['v2', 'v3'].map((image) => {
    const { spec } = swarm.service('shop_web')
    swarm.update('shop_web', { image, spec: { annotations: defined(spec?.annotations, 'a name') } })
    crash(swarm, image)
    const [, failed] = listOwnVerifications(swarm.service('shop_web')).values()
    const command =
      /^to return the data too, run: tsswarm stack rollback --with-data --at (\w+) shop$/
    return swarm.read(command.exec(failed?.notes.at(-1) ?? '')?.[1])
  })

  expect(advised).toEqual(['v1', 'v1'])
  const at = { view: swarm.view, wallMs: swarm.wallMs }
  const backend = { listBackups: () => Promise.reject(new Error('no backup is needed')) }
  await expect(planRewind(backend, at, getSubject(at.view, 'stack', 'shop'), {})).rejects.toThrow(
    'failed before the last one',
  )
})
