/** Tests what the leader asks registries, what it deploys, and what it does about failures. */

import { describe, expect, test } from 'vitest'
import { CANARY_LABEL } from '../../lib/docker/canary-label.ts'
import { FOLLOW_LABEL } from '../../lib/docker/follow-label.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { ROUTE_LABEL } from '../../lib/docker/route-labels.ts'
import { emptyCommitRun, emptyFollowedBranch } from '../../proto/gen/branches.ts'
import {
  emptyLoginCredentials,
  emptyLoginSpec,
  emptyRegistryLogin,
} from '../../proto/gen/logins.ts'
import { emptyMount, emptyUpdateConfig } from '../../proto/gen/specs.ts'
import { pinned, TagWorld, type Wanted } from '../../test/tag-world.ts'
import { findFollowedTagProblems } from '../problems/followed-tags.ts'

function follow(wanted: Wanted = {}): TagWorld {
  return new TagWorld({ prod: 'a1' }).deploy('app:prod@a1', wanted).run(40)
}

function listProblems({ world }: TagWorld) {
  return findFollowedTagProblems({ view: world.view })
}

describe('a tag', () => {
  test('a good image is deployed, a broken one is rolled back once, and the next is deployed', () => {
    const shop = follow()
    expect(shop.web.spec?.update).toBeUndefined()

    expect(shop.push('prod', 'a2').run(30).listRunning()).toEqual(['app:prod@a2', 'app:prod@a2'])
    expect(shop.web.history[0]?.changes[0]).toBe('followed')
    shop.push('prod', 'bad').run(60).changeLeader().run(60)
    expect(shop.listRunning()).toEqual(['app:prod@a2', 'app:prod@a2'])
    expect(shop.status).toMatchObject({
      state: 'following',
      message: expect.stringMatching(/not tried again: .*exit 1/),
    })
    expect(listProblems(shop)).toEqual([])
    expect(shop.push('prod', 'a3').run(30).listRunning()).toEqual(['app:prod@a3', 'app:prod@a3'])

    expect(shop.deployed).toEqual(['app:prod@a2', 'app:prod@bad', 'app:prod@a3'])
    expect(shop.status.message).toBe('')
  })

  test('a new image does not run a one-time service again', () => {
    const shop = follow({ task: { restart: { condition: 'none' } } })
    for (const { id } of shop.world.wantedOf(shop.web.id)) shop.world.report(id, 'complete')

    shop.run(10).push('prod', 'a2').run(60)

    expect([shop.deployed, shop.status.message]).toEqual([
      [],
      expect.stringContaining('run it again'),
    ])
  })

  test('services with one image share one request, and an idle following writes nothing', () => {
    const shop = follow()
    for (const name of ['shop_a', 'shop_b'])
      shop.deploy('docker.io/library/app:prod@a1', { name }).run(40)
    const { index } = shop.world.view
    shop.asked.length = 0

    shop.run(100)

    expect(shop.asked.map(({ kind }) => kind)).toEqual(Array(10).fill('digest'))
    expect(shop.world.view.index).toBe(index)
  })

  test('a service does not learn what the credentials of another one may see', () => {
    const shop = follow({ task: { container: { registryAuth: 'e30=' } } })
    shop.deploy('app:prod@a1', { name: 'shop_a' }).run(10)

    expect(new Set(shop.asked.map(({ registryAuth }) => registryAuth)).size).toBe(2)
  })

  test("a check uses the swarm's login as soon as there is one", () => {
    const shop = follow()
    const spec = { ...emptyLoginSpec, registry: 'docker.io', stack: 'shop' }
    const credentials = { ...emptyLoginCredentials, username: 'ada', password: 'word' }
    const object = { ...emptyRegistryLogin, id: 'login', spec, credentials }

    shop.world.write([{ kind: 'create', table: 'logins', object }])

    expect(parseRegistryAuth(shop.run(1).asked.at(-1)?.registryAuth ?? '')?.username).toBe('ada')
  })

  test('an answer from before a deployment by hand does not undo it', () => {
    const shop = follow({ follow: 'tag,interval=1h' })

    shop.push('prod', 'a2').deploy('app:prod@a2', { follow: 'tag,interval=1h' }).run(60)

    expect([shop.image, shop.deployed]).toEqual(['app:prod@a2', []])
  })

  test('an image without a digest is pinned', () => {
    const shop = new TagWorld({ latest: 'a1' }).deploy('app').run(30)

    expect(shop.deployed).toEqual(['app:latest@a1'])
  })

  test('a new image waits for an update that is under way or that a user has paused', () => {
    const update = { ...emptyUpdateConfig, parallelism: 1, delayMs: 60_000 }
    const shop = follow({ spec: { update } }).push('prod', 'a2').run(15)
    expect(shop.status.state).toBe('deploying')
    shop.push('prod', 'a3').run(15)
    const pause = (isPaused: boolean) =>
      shop.send({ kind: 'servicePause', servicePause: { id: shop.web.id, isPaused } })

    pause(true).run(300)
    expect([shop.image, shop.status.message]).toEqual([
      'app:prod@a2',
      expect.stringMatching(/waits/),
    ])

    expect(pause(false).run(300).image).toBe('app:prod@a3')
  })

  test('a canary comes first, and one that fails is not tried again', () => {
    const labels = { [ROUTE_LABEL]: 'shop.test:80', [CANARY_LABEL]: '10%' }
    const shop = follow({ labels }).push('prod', 'bad').run(60)
    expect([shop.image, shop.deployed]).toEqual(['app:prod@a1', ['app:prod@bad']])

    shop.push('prod', 'a2').run(60)

    expect(shop.web.canary?.isReady).toBe(true)
    expect(shop.listRunning().toSorted()).toEqual(['app:prod@a1', 'app:prod@a1', 'app:prod@a2'])
  })

  test('with rollback=false, a broken image pauses its update until the next image comes', () => {
    const shop = follow({ follow: 'tag,interval=10s,rollback=false' }).push('prod', 'bad').run(60)
    expect(shop.web.updateStatus?.state).toBe('paused')

    shop.push('prod', 'a2').run(60).push('prod', 'bad').run(60)

    expect(shop.listRunning()).toEqual(['app:prod@a2', 'app:prod@a2'])
  })

  test("a user's own broken update is rolled back as in any service", () => {
    const shop = follow().push('prod', 'a2').run(60).push('prod', 'bad')

    shop.deploy('app:prod@bad').run(60)

    expect(shop.image).toBe('app:prod@a2')
  })

  test('a rollback to a spec from before the label keeps the following', () => {
    const shop = follow({ follow: undefined })
      .push('prod', '1bad')
      .deploy('app:prod@1bad', { isKept: true })
      .run(30)

    shop.push('prod', '2bad').run(60)

    expect([shop.image, shop.status.state]).toEqual(['app:prod@a1', 'following'])
  })
})

describe('a range', () => {
  const range = { follow: '^1.2,interval=10s' }
  const start = () => new TagWorld({ '1.2.0': 'a1' }).deploy('app:1.2.0@a1', range).run(10)

  test('the highest tag in the range is deployed, and so is a new push to it', () => {
    const shop = start().push('1.9.0', 'a2').push('1.10.0', 'a3').push('2.0.0', 'a4').run(30)
    shop.push('1.10.0', 'a5').run(40)

    expect(shop.deployed).toEqual(['app:1.10.0@a3', 'app:1.10.0@a5'])
  })

  test('a fix below a broken tag is deployed, and the broken digest under no other tag', () => {
    const shop = start().push('1.4.0', 'bad').run(40)
    shop.push('1.4', 'bad').push('1.2.1', 'a2').run(60)

    expect(shop.deployed).toEqual(['app:1.4.0@bad', 'app:1.2.1@a2'])
  })

  test.each(['app:latest@a1', 'other:1.0.0@a1'])('a rollback to %s does not follow it', (old) => {
    const shop = new TagWorld({ '1.2.0': '1bad' }).deploy(old, { follow: undefined }).run(40)

    shop
      .deploy('app:1.2.0@1bad', { ...range, isKept: true })
      .run(30)
      .push('1.3.0', '2bad')
      .run(60)

    expect([shop.image, shop.web.spec?.annotations?.labels.has(FOLLOW_LABEL)]).toEqual([old, false])
  })

  test('a new image waits until the commit that changed the service has a result', () => {
    const shop = start()
    const putBranch = (kind: 'create' | 'update', specVersions: Map<string, number>) => {
      const commits = [{ ...emptyCommitRun, state: 'deploying', specVersions } as const]
      const object = { ...emptyFollowedBranch, id: 'branch', stack: 'shop', commits }
      shop.world.write([{ kind, table: 'branches', object }])
    }

    putBranch('create', new Map([[shop.web.id, 1]]))
    expect(shop.push('1.3.0', 'a3').run(60).status.message).toMatch(/waits/)

    putBranch('update', new Map([['another service', 1]]))
    expect(shop.run(3).image).toBe('app:1.3.0@a3')
  })

  test('a tag that is deleted takes the service to no lower one', () => {
    const shop = start().push('1.3.0', 'a2').run(30)
    shop.tags.delete('1.3.0')

    expect(shop.run(30).image).toBe('app:1.3.0@a2')
    expect(shop.status.message).toBe('no tag of app ^1.2 can replace 1.3.0')
  })
})

describe('a registry that fails', () => {
  test('is asked less and less often, and is one problem for all services while it lasts', () => {
    const shop = follow().deploy('app:prod@a1', { name: 'shop_a' }).run(10)
    shop.failure = { message: 'connection refused' }
    shop.asked.length = 0
    expect(shop.run(20).status.state).toBe('following')

    shop.run(580)
    expect(shop.asked).toHaveLength(6)
    expect(shop.status).toMatchObject({ state: 'failing', message: 'connection refused' })
    const [first, second] = listProblems(shop)
    expect([first?.follows, second?.follows]).toEqual([[], [first?.key]])
    expect(shop.changeLeader().run(5).status.state).toBe('failing')

    shop.failure = undefined
    expect(shop.ask('check').run(3).status).toMatchObject({ state: 'following', isChecking: false })
    expect(listProblems(shop)).toEqual([])
  })

  test('is left alone for as long as its 429 says, for all images and also for a check', () => {
    const shop = follow().push('next', 'a2').deploy('app:next@a2', { name: 'shop_a' }).run(10)
    shop.failure = { message: 'too many requests', retryAfterMs: 600_000 }
    shop.run(11)
    shop.failure = undefined
    shop.asked.length = 0

    shop.ask('check').run(580)
    expect([shop.asked, shop.status]).toMatchObject([[], { state: 'failing', isChecking: false }])

    expect(shop.run(30).status.state).toBe('following')
  })

  test('is reported at once for a new following', () => {
    const shop = new TagWorld({}).deploy('app:typo').run(2)

    expect(shop.status.message).toBe('no such image: docker.io/library/app:typo')
  })
})

test('a deployment that is refused is a problem, and is repeated less and less often', () => {
  const mounts = [{ ...emptyMount, type: 'bind' as const, source: '/data', target: '/data' }]
  const labels = { [ROUTE_LABEL]: 'shop.test:80', [CANARY_LABEL]: '10%' }
  const mode = { kind: 'replicated', replicated: { replicas: 1 } } as const
  const shop = follow({ labels, spec: { mode }, task: { container: { mounts } } })

  shop.push('prod', 'a2').run(200)

  expect(shop.deployed).toHaveLength(5)
  expect(listProblems(shop)).toMatchObject([
    { cause: expect.stringMatching(/was refused: .*cannot have a canary/) },
  ])
})

test('a deployment that arrives after another change is refused', () => {
  const shop = follow()
  const { id, specVersion } = shop.web
  const deploy = { specVersion, image: pinned('app:prod@a2'), checksDone: 0 }
  const send = () =>
    shop.write({ kind: 'serviceFollow', serviceFollow: { id, body: { kind: 'deploy', deploy } } })

  shop.ask('pause')
  expect(send).toThrow('has changed since')
  shop.ask('resume').push('prod', 'a3').deploy('app:prod@a3').run(30)
  expect(send).toThrow('has changed since')
})
