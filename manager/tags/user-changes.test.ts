/** Tests what users' requests do to the following of a tag: pauses, redeployments and rights. */

import { describe, expect, test } from 'vitest'
import { AUTOSCALE_LABEL } from '../../lib/docker/autoscale-label.ts'
import { emptyCaller, emptyStackRollback } from '../../proto/gen/control.ts'
import { node } from '../../test/build.ts'
import { WALL_MS } from '../../test/orchestration.ts'
import { TagWorld, type Wanted } from '../../test/tag-world.ts'
import { MANAGERS } from '../model/history/service-history.ts'
import { handleStackRollback } from '../requests/stacks.ts'
import { sortOldNodes } from '../restore/old-nodes.ts'
import { listRestoreChanges } from '../restore/restored-state.ts'
import { withTagFollowings } from './user-changes.ts'

const RANGE = { follow: '^1.2,interval=10s' }

/** Returns a service that has followed its tag from the digest a1 over a2 to a3. */
function followTag(): TagWorld {
  const shop = new TagWorld({ prod: 'a1' }).deploy('app:prod@a1').run(10)
  return shop.push('prod', 'a2').run(50).push('prod', 'a3').run(50)
}

function followRange(): TagWorld {
  const shop = new TagWorld({ '1.2.0': 'a1' }).deploy('app:1.2.0@a1', RANGE).run(10)
  return shop.push('1.5.0', 'a5').run(50)
}

describe('pauses', () => {
  test('a paused following asks nothing, and catches up when it is resumed', () => {
    const shop = followTag().ask('pause').push('prod', 'a4')
    shop.asked.length = 0

    expect([shop.run(60).image, shop.asked]).toEqual(['app:prod@a3', []])
    expect(() => shop.ask('check')).toThrow('is paused: run "tsswarm service follow resume')
    expect(shop.deploy('app:prod@a3', { follow: 'tag' }).status.state).toBe('paused')

    expect(shop.ask('resume').run(3).image).toBe('app:prod@a4')
  })

  test('a manual rollback pauses, and only a retry brings that image back', () => {
    const shop = followTag().rollBack()
    expect(shop.warnings).toEqual([expect.stringContaining('service follow resume shop_web')])

    expect([shop.run(60).image, shop.status.state]).toEqual(['app:prod@a2', 'paused'])
    expect(shop.ask('resume').run(60).image).toBe('app:prod@a2')
    expect(shop.ask('retry').run(3).image).toBe('app:prod@a3')
  })

  test('a rollback to any revision pauses, and keeps the count of autoscaling', () => {
    const labels = { [AUTOSCALE_LABEL]: 'min=1,max=5,cpu=0.5' }
    const shop = new TagWorld({ prod: 'a1' }).deploy('app:prod@a1', { labels }).run(10)
    const { web } = shop
    const autoscaling = web.autoscaling && { ...web.autoscaling, replicas: 3 }
    shop.world.write([{ kind: 'update', table: 'services', object: { ...web, autoscaling } }])
    shop.push('prod', 'a2').run(30).push('prod', 'bad').run(60).push('prod', 'a3').run(30)
    expect(shop.listRunning()).toEqual(Array(3).fill('app:prod@a3'))

    shop.rollBack(1).run(60)

    expect(shop.listRunning()).toEqual(Array(3).fill('app:prod@a1'))
    expect(shop.status.state).toBe('paused')
  })

  test("a stack's rollback goes back, and pauses", () => {
    const shop = followRange()
    const stackRollback = { ...emptyStackRollback, name: 'shop', revision: 1 }

    shop.send({ kind: 'stackRollback', stackRollback }).run(60)

    expect([shop.image, shop.status.state]).toEqual(['app:1.2.0@a1', 'paused'])
  })

  test("the rollback of a failed commit neither pauses nor blames the following's image", () => {
    const shop = followRange()
    const { view, now, wallMs, random } = shop.world
    const stackRollback = { ...emptyStackRollback, name: 'shop', revision: 1 }
    const context = { now, wallMs, random, caller: emptyCaller, managers: [], author: MANAGERS }
    const request = { caller: emptyCaller, body: { kind: 'stackRollback', stackRollback } } as const
    const handled = handleStackRollback(view, stackRollback, context)

    shop.world.write(withTagFollowings(view, request, handled, context).changes)

    expect([shop.image, shop.run(60).image]).toEqual(['app:1.2.0@a1', 'app:1.5.0@a5'])
  })

  test('an update that names a lower version goes back, and pauses', () => {
    const shop = followRange().update('app:1.3.0@a3', { ...RANGE, written: 'app:1.2.0' })

    expect([shop.run(60).image, shop.status.state]).toEqual(['app:1.3.0@a3', 'paused'])
  })

  test('a restored swarm asks no registry', () => {
    const shop = followTag().push('prod', 'a4')
    const { view, wallMs } = shop.world
    const host = node({ id: 'new', description: { hostname: 'new' } })
    shop.world.write(listRestoreChanges(view, host, sortOldNodes(view, host, []), wallMs))
    shop.asked.length = 0

    expect([shop.changeLeader().run(30).status.state, shop.asked]).toEqual(['paused', []])
  })

  test('a rollback that brings the label back deploys nothing', () => {
    const shop = followTag().deploy('app:prod@a3', { follow: undefined })
    expect(shop.warnings).toEqual([expect.stringContaining('no longer follows a tag')])

    expect(shop.rollBack().status.state).toBe('paused')
  })
})

describe.each(['deploy', 'update'] as const)('a redeployment with %s', (send) => {
  const env = { container: { env: ['A=1'] } }

  test.each<[string, string, Wanted, string]>([
    ['the first version', 'app:1.2.0@a1', RANGE, 'app:1.5.0@a5'],
    ['a version that was not looked up', 'app:1.2.0', RANGE, 'app:1.5.0@a5'],
    ['a version between', 'app:1.3.0@a3', RANGE, 'app:1.5.0@a5'],
    ['a higher version', 'app:1.6.0@a6', RANGE, 'app:1.6.0@a6'],
    ['a range that ends below', 'app:1.2.0@a1', { follow: '~1.2' }, 'app:1.2.0@a1'],
    ['another variant', 'app:1.2.0-alpine@a7', RANGE, 'app:1.2.0-alpine@a7'],
    ['another repository', 'other:1.2.0@a1', RANGE, 'other:1.2.0@a1'],
    ['no following', 'app:1.2.0@a1', { follow: undefined }, 'app:1.2.0@a1'],
  ])('of a range and %s', (_, image, wanted, expected) => {
    const shop = followRange()[send](image, { ...wanted, task: env })

    expect([shop.image, shop.web.spec?.task?.container?.env]).toEqual([expected, ['A=1']])
    expect(shop.warnings.join().includes('keeps image app:1.5.0')).toBe(image !== expected)
    expect(shop.web.following?.pause).toBe('none')
  })

  test.each<[string, string, Wanted, string]>([
    ['a digest in the file', 'app:prod@a1', { written: 'app:prod@a1' }, 'app:prod@a3'],
    ['no digest', 'app:prod', {}, 'app:prod@a3'],
    ['a digest from just before the last push', 'app:prod@a2', {}, 'app:prod@a3'],
    ['a newer push', 'app:prod@a4', {}, 'app:prod@a4'],
    ['another tag', 'app:test@a1', {}, 'app:test@a1'],
  ])('of a tag and %s', (_, image, wanted, expected) => {
    expect(followTag()[send](image, wanted).image).toBe(expected)
  })

  test('does not bring a digest that has failed, and changes nothing', () => {
    const shop = followTag().deploy('app:prod@a3', { task: { placement: {} } })
    shop.push('prod', 'bad').run(120)
    const { specVersion } = shop.web
    const platforms = [{ os: 'linux', architecture: 's390x' }]

    shop[send]('app:prod@bad', { task: { placement: { platforms } } })

    expect([shop.image, shop.web.specVersion]).toEqual(['app:prod@a3', specVersion])
    expect(shop.warnings).toEqual([expect.stringContaining('follow resume --retry shop_web')])
  })
})

describe('rights', () => {
  const privileged = { task: { container: { privileged: true } } }
  const start = (wanted: Wanted = {}): TagWorld => {
    const shop = new TagWorld({ prod: 'a1' }, [
      { name: 'ci', stacks: ['shop'], expiresMs: WALL_MS + 100_000 },
      { name: 'ada' },
      { name: 'blog', stacks: ['blog'] },
    ])
    shop.sender = wanted.task === undefined ? 'ci' : ''
    return shop.deploy('app:prod@a1', wanted).run(10)
  }

  test('the owner is the author, until the token expires and somebody takes over', () => {
    const shop = start().push('prod', 'a2').run(100)
    expect([shop.image, shop.web.history[0]?.author]).toEqual(['app:prod@a2', 'ci'])
    shop.asked.length = 0

    shop.push('prod', 'a3').run(60)
    expect([shop.image, shop.asked, shop.status.state]).toEqual(['app:prod@a2', [], 'denied'])

    shop.sender = 'ada'
    shop.ask('resume').run(3)
    expect([shop.image, shop.web.history[0]?.author]).toEqual(['app:prod@a3', 'ada'])
  })

  test('only a change of what is followed changes the owner', () => {
    const shop = start()
    shop.sender = ''

    shop.deploy('app:prod@a1', { task: { container: { env: ['A=1'] } } })
    expect(shop.web.following?.owner?.name).toBe('ci')
    expect(shop.deploy('other:prod@a1').web.following?.owner?.name).toBe('local')
  })

  test.each([
    ['another repository', 'other:prod@bad', []],
    ['another repository with the same digest', 'other:prod@a1', ['BAD=1']],
    ['another tag', 'app:test@bad', []],
  ])("an automatic rollback from %s does not keep the new owner's rights", (_, image, env) => {
    const shop = start()
    shop.sender = ''
    const spec = {
      update: { parallelism: 1, monitorMs: 5_000, failureAction: 'rollback' as const },
    }
    const end = image.split('@')[1] ?? ''

    shop
      .push('prod', end)
      .push('test', end)
      .deploy(image, { spec, task: { container: { env } } })
    shop.run(30).push('prod', 'a2').run(30)

    expect([shop.image, shop.status.state]).toEqual(['app:prod@a1', 'denied'])
  })

  test("an administrator's privileged setting is not lent to the owner", () => {
    const shop = start()
    shop.sender = ''

    shop.deploy('app:prod@a1', privileged).push('prod', 'a2').run(60)

    expect([shop.image, shop.status.state]).toEqual(['app:prod@a1', 'denied'])
  })

  test("a caller without the service's grants can neither set up nor take over", () => {
    const shop = start({ ...privileged, follow: undefined })
    shop.sender = 'ada'
    expect(() => shop.update('app:prod@a1', privileged)).toThrow('--grant privileged')

    shop.sender = ''
    shop.update('app:prod@a1', privileged).sender = 'ada'
    expect(() => shop.ask('retry')).toThrow('--grant privileged')
    expect(shop.ask('pause').status.state).toBe('paused')
  })

  test.each(['pause', 'resume', 'check'] as const)('another scope cannot %s', (action) => {
    const shop = start()
    shop.sender = 'blog'

    expect(() => shop.ask(action)).toThrow('token blog (role deploy) may')
  })
})

test.each<[string, Wanted, string]>([
  ['app:prod', { follow: 'prod' }, 'invalid range "prod": use "tag" to follow'],
  ['app:prod', { follow: '' }, 'invalid range ""'],
  ['app:alpine', { follow: '^1' }, 'the tag "alpine" is none'],
  ['app@a1', {}, 'has no tag to follow'],
  ['app:1', { follow: 'tag,interval=1s' }, 'invalid interval "1s": use a duration from 5s to 7d'],
  ['app:1', { follow: 'tag,every=1m' }, 'invalid option "every=1m"'],
  ['app:1', { follow: 'tag,rollback=no' }, 'use true or false'],
  ['app:1', { follow: '1 '.repeat(200) }, 'longer than 200 characters'],
  ['app:1', { spec: { mode: { kind: 'globalJob', globalJob: {} } } }, 'a job cannot follow'],
])('%s with %j is refused', (image, wanted, message) => {
  expect(() => new TagWorld({}).deploy(image, wanted)).toThrow(message)
})
