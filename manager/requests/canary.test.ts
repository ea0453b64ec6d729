/** Tests which requests begin, keep, change and end a canary, and which are refused. */

import { describe, expect, test } from 'vitest'
import { CANARY_LABEL } from '../../lib/docker/canary-label.ts'
import { ROUTE_LABEL } from '../../lib/docker/route-labels.ts'
import { emptyToken } from '../../proto/gen/access.ts'
import { emptyCanaryVerdict, emptyStackRollback } from '../../proto/gen/control.ts'
import { emptyFileReference, emptyMount, emptyNetworkAttachment } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { network, secret } from '../../test/build.ts'
import { CanaryWorld, type Release } from '../../test/canary-world.ts'
import { ADMIN } from '../model/access/access.ts'
import { checkQuota } from '../model/access/quota.ts'

const labelled = (text: string): Release => ({ labels: { [CANARY_LABEL]: text } })
const mounting = (source: string, readOnly = false): Release => ({
  task: {
    container: { mounts: [{ ...emptyMount, type: 'volume', source, target: '/data', readOnly }] },
  },
})
const newCanary = (text = '10%'): CanaryWorld => new CanaryWorld().update('new', text).run(2)

describe('an update that says nothing about a running canary', () => {
  test.each([
    ['keeps it if nothing changes', 'new', { old: 4, 'new?': 1 }],
    ['makes another version the canary', 'newer', { old: 4, 'newer?': 1 }],
    ['ends it with the old version', 'old', { old: 4 }],
  ])('%s', (_, image, tasks) => {
    const shop = newCanary().update(image).run(30)

    expect(shop.count()).toEqual(tasks)
    expect(shop.web.previousSpec?.task?.container?.image).toBe('old')
  })
})

test('a change of one setting keeps the others', () => {
  const shop = newCanary('10%,promote=auto,observe=5m').update('new', '50%')

  expect(shop.update('new', 'requests=7').web.canary?.settings).toEqual({
    percent: 50,
    isAutomatic: true,
    observeMs: 300_000,
    requests: 7,
  })
})

test('the request for a canary applies to one release only', () => {
  const shop = newCanary().promote().run(30)

  expect(shop.update('newer').run(30).count()).toEqual({ newer: 4 })
})

describe('the label', () => {
  test('begins a canary for each new version, but not for the first or for scaling', () => {
    const shop = new CanaryWorld(labelled('25%'))
    expect(shop.deploy('old', { replicas: 2 }).run(5).count()).toEqual({ old: 2 })

    expect(shop.deploy('new').run(5).count()).toEqual({ old: 2, 'new?': 1 })
    expect(shop.deploy('new', labelled('100%')).run(5).count()).toEqual({ old: 2, 'new?': 2 })
    expect(shop.promote().run(10).deploy('newer').run(5).count()).toEqual({ new: 2, 'newer?': 2 })
  })

  test('does not promote a canary by going away', () => {
    const shop = new CanaryWorld(labelled('25%')).deploy('new').run(2)

    expect(shop.deploy('new', { labels: {} }).run(30).count()).toEqual({ old: 4, 'new?': 1 })
  })

  test('begins no canary for "off", or for the rollback of a stack', () => {
    const shop = new CanaryWorld(labelled('25%'))
    const stackRollback = { ...emptyStackRollback, name: 'shop', revision: 1 }

    expect(shop.update('new', 'off').run(30).count()).toEqual({ new: 4 })
    expect(shop.send({ kind: 'stackRollback', stackRollback }).run(30).count()).toEqual({ old: 4 })
  })

  test('begins no canary for the repair of a version that does not run', () => {
    const task = { container: { image: 'hang' } }
    const shop = new CanaryWorld({ ...labelled('25%,promote=auto'), task })

    expect(shop.deploy('new', { task: {} }).run(30).count()).toEqual({ new: 4 })
  })

  test.each<[Release, string]>([
    [labelled('ten'), 'label tsswarm.canary: invalid share "ten"'],
    [{ labels: { [CANARY_LABEL]: '5%', [ROUTE_LABEL]: undefined } }, 'no route sends requests'],
  ])('is checked when a service is created: %j', (release, cause) => {
    expect(() => new CanaryWorld(release)).toThrow(cause)
  })
})

test.each<[string, Release, Release]>([
  ['no route sends requests', { labels: { [ROUTE_LABEL]: undefined } }, {}],
  ['its running version has no route', { labels: { [ROUTE_LABEL]: undefined } }, { labels: {} }],
  ['it is global', { spec: { mode: { kind: 'global', global: {} } } }, {}],
  [
    'it is a job',
    {
      labels: { [ROUTE_LABEL]: undefined },
      spec: { mode: { kind: 'globalJob', globalJob: {} }, update: undefined },
    },
    {},
  ],
  ['it has no running version', { replicas: 0 }, { replicas: 2 }],
  ['one task is the only writer of data', { replicas: 1, ...mounting('data') }, {}],
  ['one task is the only writer of data{{.Task.Slot}}', mounting('data{{.Task.Slot}}'), {}],
  ['--disconnect-stop-after', {}, { task: { disconnect: { stopAfterMs: 60_000 } } }],
  [
    'the update changes its published ports',
    {},
    { spec: { endpoint: { ports: [{ ...emptyPortConfig, targetPort: 80 }] } } },
  ],
  ['the update changes the port or scheme', {}, { labels: { [ROUTE_LABEL]: 'shop.test:81' } }],
])('a canary is refused because %s', (cause, before, after) => {
  const shop = new CanaryWorld(before)

  expect(() => shop.update('new', '10%', after)).toThrow(`cannot have a canary, because ${cause}`)
})

test.each<[string, Release]>([
  ['no route sends requests', { labels: { [ROUTE_LABEL]: undefined } }],
  ['one task is the only writer', { replicas: 1 }],
])('a canary that goes on despite "off" is still refused because %s', (cause, release) => {
  const shop = new CanaryWorld(mounting('data')).update('new', '10%').run(2)

  expect(shop.update('new', 'off', { replicas: 2 }).run(2).count()).toEqual({ old: 2, 'new?': 1 })
  expect(() => shop.update('new', 'off', release)).toThrow(cause)
})

test('a canary is refused if the update removes a network', () => {
  const networks = ['ingress', 'back'].map((name) =>
    network({ id: name, spec: { annotations: { name }, ingress: name === 'ingress' } }),
  )
  const task = { networks: [{ ...emptyNetworkAttachment, target: 'back' }] }
  const shop = new CanaryWorld({ task }, { networks })

  expect(() => shop.update('new', '10%', { task: {} })).toThrow('removes a network')
})

test('a canary may share a volume that is read-only, or that the replicas share already', () => {
  for (const release of [{ replicas: 1, ...mounting('data', true) }, mounting('data')])
    expect(new CanaryWorld(release).update('new', '10%').web.canary).toBeDefined()
})

test('requests that do not fit the state of the canary are refused', () => {
  const shop = new CanaryWorld()
  const servicePause = { id: shop.web.id, isPaused: true }

  expect(() => shop.promote()).toThrow('has no canary')
  expect(() => shop.update('old', '10%')).toThrow('does not change what its tasks run')
  expect(() => shop.update('hang', '10%').run(5).promote()).toThrow('does not run yet')
  expect(() => shop.send({ kind: 'servicePause', servicePause })).toThrow('has a canary')
})

test('a secret of the old version cannot be removed during a canary', () => {
  const key = secret({ id: 'key', spec: { annotations: { name: 'key' } } })
  const task = {
    container: { secrets: [{ ...emptyFileReference, id: 'key', name: 'key', target: 'key' }] },
  }
  const shop = new CanaryWorld({ task }, { secrets: [key] }).update('new', '10%', { task: {} })

  expect(() => shop.send({ kind: 'secretRemove', secretRemove: { id: 'key' } })).toThrow('in use')
})

test.each([
  ['an earlier canary', 'newer', undefined],
  ['a canary that is now manual', 'new', 'promote=manual'],
])('a late verdict on %s changes nothing', (_, image, text) => {
  const shop = newCanary('10%,promote=auto')
  const verdict = { ...emptyCanaryVerdict, ...shop.web.canary, id: shop.web.id }
  const before = shop.update(image, text).run(2).web

  for (const failure of ['', 'errors'])
    shop.send({ kind: 'canaryVerdict', canaryVerdict: { ...verdict, failure } })

  expect(shop.web).toBe(before)
})

test('a late verdict does not promote a canary whose settings have changed', () => {
  const shop = newCanary('10%,promote=auto')
  const canaryVerdict = { ...emptyCanaryVerdict, ...shop.web.canary, id: shop.web.id }

  shop.update('new', 'observe=1h').send({ kind: 'canaryVerdict', canaryVerdict })

  expect(shop.web.canary).toBeDefined()
})

test('a quota counts the tasks of a canary', () => {
  const shop = new CanaryWorld()
  const quota = { tasks: 5, nanoCpus: 0, memoryBytes: 0 }
  const caller = { ...ADMIN, ...emptyToken, isAdmin: false, quota }
  const ask = (share: string) => (): void => {
    const before = shop.world.view
    checkQuota(caller, before, shop.update('new', share).world.view)
  }

  expect(ask('25%')).not.toThrow()
  expect(ask('50%')).toThrow('would use 6 tasks')
})
