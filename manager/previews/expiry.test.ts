/** Tests when a preview expires, and above all which volumes stay. */
import { expect, test } from 'vitest'
import { describeOutlook } from '../../api/shape/volumes/volume-outlook.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { PREVIEW_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import {
  emptyStackDeploy,
  emptyStackRemove,
  emptyStackRollback,
  type StackDeploy,
} from '../../proto/gen/control.ts'
import { emptyProductionUpdate } from '../../proto/gen/production.ts'
import { emptyRoutingSpec } from '../../proto/gen/routes.ts'
import { emptyNetworkAttachment, emptyNetworkSpec, emptySecretSpec } from '../../proto/gen/specs.ts'
import { emptyEnvEdit } from '../../proto/gen/stack-settings.ts'
import { emptyVolumeAdopt } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { listNow } from '../../test/problems.ts'
import {
  backupTo,
  holding,
  specOf,
  volumeMount,
  volumeNode,
  type Wanted,
} from '../../test/volume-swarm.ts'
import { getFingerprint } from '../backups/changes.ts'
import { getCluster } from '../ca/ca.ts'
import { CLUSTER_VERSION } from '../model/cluster-version.ts'
import { hasPreviewLogin } from '../model/routes/logins.ts'
import { findPreview } from '../model/stack-settings/previews.ts'
import { readSettings } from '../model/stack-settings/settings.ts'
import { getDefaultOrder } from '../model/update-status.ts'
import { findVolume } from '../model/volumes/homes.ts'

const LIFETIME_MS = 10 * MINUTE_MS
const DATA = 'pr_data'
const ANY = ''
const NO_EXPIRY = { expiresMs: 0 }

class Swarm extends ListingSwarm {
  constructor() {
    super()
    for (const id of ['n1', 'n2', 'n3']) this.describe(id, { version: CLUSTER_VERSION })
  }

  deploy(wanted: Wanted = {}, request: Partial<StackDeploy> = {}): this {
    const { name = 'pr' } = request
    const labels = new Map([[STACK_LABEL, name]])
    const named = (key: string) => ({ name: `${name}_${key}`, labels })
    const { on = 'n1', ...rest } = wanted
    const spec = specOf('db', { mounts: [`${name}_data`], ...(on !== ANY && { on }), ...rest })
    const stackDeploy = {
      ...emptyStackDeploy,
      name,
      expiresMs: LIFETIME_MS,
      allowsShared: wanted.external === true,
      services: [{ ...spec, annotations: named('db') }],
      secrets: [{ ...emptySecretSpec, annotations: named('key'), data: Uint8Array.of(1) }],
      networks: [{ ...emptyNetworkSpec, annotations: named('net'), driver: 'overlay' }],
      ...request,
    }
    this.send({ kind: 'stackDeploy', stackDeploy })
    return this
  }

  change(kind: 'keep' | 'expire'): void {
    const body = kind === 'keep' ? { kind, keep: {} } : { kind, expire: {} }
    this.send({ kind: 'stackSettingsChange', stackSettingsChange: { stack: 'pr', body } })
    this.pass(5_000)
  }

  removeStack(): void {
    this.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: 'pr' } })
  }

  storeVariable(): void {
    const env = { ...emptyEnvEdit, file: '.env', values: new Map([['A', 'b']]) }
    const stackSettingsChange = { stack: 'pr', body: { kind: 'env', env } } as const
    this.send({ kind: 'stackSettingsChange', stackSettingsChange })
  }

  /** Does to the previews what a restore and `--force-new-cluster` do. */
  raiseEpoch(): void {
    const cluster = getCluster(this.view)
    this.write([
      { kind: 'update', table: 'clusters', object: { ...cluster, epoch: cluster.epoch + 1 } },
    ])
  }

  /** Returns the orders to delete a node's volume, as `NODE NAME`. */
  get erased(): readonly string[] {
    const orders = this.answered.filter(({ previewId }) => previewId !== '')
    return [...new Set(orders.map(({ nodeId, name }) => `${nodeId} ${name}`))].sort()
  }

  get exists(): boolean {
    return [...this.view.services.by('name', 'pr_db')].length > 0
  }

  listTitles(): readonly string[] {
    const problems = listNow(this.view, this.wallMs).filter(({ key }) => key.startsWith('preview'))
    return problems.map(({ title, cause }) => `${title}: ${cause}`)
  }
}

test('a preview removes all that it has made, and a new leader finishes that', () => {
  const swarm = new Swarm()
  swarm.storeVariable()
  swarm.deploy({}, { envRevision: 1 }).deploy({}, { name: 'other', expiresMs: DAY_MS })
  swarm.pass(LIFETIME_MS - 1_000)
  expect(swarm.exists).toBe(true)

  swarm.held.add('stop')
  swarm.pass(5_000)
  swarm.changeLeader()
  expect(swarm.erased).toEqual([])
  swarm.release()
  swarm.pass(5_000)

  const { services, secrets, networks, volumes, stackSettings } = swarm.view
  expect(swarm.erased).toEqual([`n1 ${DATA}`])
  expect(
    [...services.list(), ...secrets.list(), ...networks.list()]
      .map(({ spec }) => spec?.annotations?.name)
      .sort(),
  ).toEqual(['other_db', 'other_key', 'other_net', 'pw'])
  expect([...volumes.list()].map(({ name }) => name)).toEqual(['other_data'])
  expect([...stackSettings.list()].map(({ stack }) => stack)).toEqual(['other'])
})

test.each([{}, NO_EXPIRY])('the deployment %o renews the time', (request) => {
  const swarm = new Swarm().deploy()
  const tasks = swarm.running('pr_db').map(({ id }) => id)
  swarm.pass(LIFETIME_MS - MINUTE_MS)

  swarm.deploy({}, request).pass(LIFETIME_MS - MINUTE_MS)

  expect(swarm.running('pr_db').map(({ id }) => id)).toEqual(tasks)
  swarm.pass(2 * MINUTE_MS)
  expect(swarm.erased).toEqual([`n1 ${DATA}`])
})

test('a clock that is a year ahead brings no expiry forward', () => {
  class Ahead extends Swarm {
    aheadMs = 0
    override get wallMs(): number {
      return super.wallMs + (this.aheadMs ?? 0)
    }
  }
  const swarm = new Ahead().deploy()

  swarm.aheadMs = 365 * DAY_MS
  swarm.changeLeader()
  swarm.pass(MINUTE_MS)

  expect(swarm.exists).toBe(true)
})

test('the volumes of later slots, of an earlier file, and the old copy of a move go too', () => {
  const swarm = new Swarm().deploy().deploy({ on: 'n2' })
  swarm.pass(MINUTE_MS)
  swarm.deploy({ mounts: ['pr_{{.Task.Slot}}'], replicas: 2, on: 'n3' })

  swarm.change('expire')

  expect(swarm.erased).toEqual(['n1 pr_data', 'n2 pr_data', 'n3 pr_1', 'n3 pr_2'])
  expect([swarm.view.volumes.size, swarm.copies('n1')]).toEqual([0, []])
})

test('a volume without a home is deleted on each node, also if a list is behind', () => {
  const swarm = new Swarm().deploy({ mode: 'global' })
  for (const id of ['n1', 'n3'])
    swarm.describe(id, volumeNode(id, { listsCopies: true, ...holding(DATA) }).description ?? {})

  swarm.change('expire')

  expect(swarm.erased).toEqual(['n1', 'n2', 'n3'].map((id) => `${id} ${DATA}`))
})

test('a node whose daemon restarts deletes a volume that it has not listed', () => {
  const swarm = new Swarm().deploy({ mode: 'global' })
  swarm.turn('n2', 'disconnected')
  swarm.change('expire')

  swarm.turn('n2', 'ready')
  swarm.pass(MINUTE_MS)

  expect(swarm.erased).toContain(`n2 ${DATA}`)
})

test('a kept volume that no node has listed yet does not go with the next preview', () => {
  const swarm = new Swarm().deploy({ mode: 'global' }).deploy({ mode: 'global', mounts: [] })
  swarm.change('keep')

  swarm.deploy({ mode: 'global' }, { makesPreview: true }).change('expire')

  expect([swarm.exists, swarm.erased]).toEqual([false, []])
})

test('a home that is down deletes the volume when it returns, and the name waits for that', () => {
  const swarm = new Swarm().deploy()
  swarm.turn('n1', 'down')
  swarm.pass(HOUR_MS)

  expect([swarm.exists, swarm.erased]).toEqual([false, []])
  expect(swarm.listTitles()).toEqual([expect.stringContaining('until node n1 returns')])
  expect(() => swarm.deploy()).toThrow('has expired and is being removed')
  expect(() => swarm.change('keep')).toThrow('has expired and is being removed')
  expect(() => swarm.create('tool', { mounts: [DATA] })).toThrow('is being deleted')

  swarm.turn('n1', 'ready')
  swarm.pass(MINUTE_MS)
  expect([swarm.erased, findPreview(swarm.view, 'pr')]).toEqual([[`n1 ${DATA}`], undefined])
})

test('the removal of a dead node ends the wait', () => {
  const swarm = new Swarm().deploy()
  swarm.turn('n1', 'down')
  swarm.pass(HOUR_MS)

  swarm.accepting(DATA).removeNode('n1')
  swarm.pass(MINUTE_MS)

  expect([findPreview(swarm.view, 'pr'), swarm.view.volumes.size]).toEqual([undefined, 0])
})

const have = (swarm: Swarm, id: string): void =>
  swarm.describe(id, {
    volumeSupport: volumeNode(id, { listsCopies: true, ...holding(DATA) }).description
      ?.volumeSupport,
  })

test.each<[string, (swarm: Swarm) => unknown]>([
  ['is external', (swarm) => [have(swarm, 'n1'), swarm.deploy({ external: true })]],
  ['has become external', (swarm) => swarm.deploy().deploy({ external: true })],
  ['was on a node before', (swarm) => [have(swarm, 'n1'), swarm.deploy()]],
  [
    'has no prefix',
    (swarm) =>
      swarm
        .deploy({ mounts: ['shop_data'] }, NO_EXPIRY)
        .deploy({ mounts: ['shop_data'] }, { makesPreview: true }),
  ],
  [
    'has driver options',
    (swarm) => {
      const volumeOptions = new Map(
        Object.entries({ type: 'nfs', device: ':/a', o: 'addr=192.0.2.1' }),
      )
      const wanted = { mounts: [volumeMount(DATA, { volumeOptions })] }
      swarm.deploy(wanted, NO_EXPIRY).deploy(wanted, { makesPreview: true })
    },
  ],
  [
    'is left from a stack of the same name',
    (swarm) => [swarm.deploy({}, NO_EXPIRY).removeStack(), swarm.deploy()],
  ],
  [
    'is older than --make-preview',
    (swarm) => swarm.deploy({}, NO_EXPIRY).deploy({}, { makesPreview: true }),
  ],
  [
    'was named by a waiting service before',
    (swarm) => [
      swarm.create('tool', { mounts: [DATA], mode: 'global', on: 'none' }),
      swarm.deploy({ mounts: [volumeMount(DATA, { readOnly: true })] }),
      swarm.remove('tool'),
    ],
  ],
  ['is used by a service', (swarm) => swarm.deploy().create('tool', { mounts: [DATA] })],
  [
    'was used by a service',
    (swarm) => [
      swarm.deploy().create('tool', { mounts: [DATA] }),
      swarm.remove('tool'),
      swarm.deploy(),
    ],
  ],
  [
    'was used by another preview',
    (swarm) =>
      swarm
        .deploy()
        .deploy({ mounts: [DATA], external: true }, { name: 'other', expiresMs: MINUTE_MS }),
  ],
  [
    'was used by a service that has copied the label',
    (swarm) => {
      const volumeLabels = new Map([
        [PREVIEW_LABEL, findPreview(swarm.deploy().view, 'pr')?.id ?? ''],
      ])
      swarm.create('tool', { mounts: [volumeMount(DATA, { volumeLabels })] })
      swarm.remove('tool')
    },
  ],
  ['has backups', (swarm) => swarm.deploy().set({ backup: backupTo({ stop: true }) }, DATA)],
  [
    'has adopted other data',
    (swarm) => {
      have(swarm.deploy({ on: ANY }), 'n3')
      swarm
        .accepting(DATA)
        .ask({ kind: 'adopt', adopt: { ...emptyVolumeAdopt, nodeId: 'n3' } }, DATA)
      swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch: 0 } }, DATA)
    },
  ],
  ['is older than a restore', (swarm) => [swarm.deploy().raiseEpoch(), swarm.deploy()]],
])('a volume stays if it %s', (_case, play) => {
  const swarm = new Swarm()
  play(swarm)
  const stored = [...swarm.view.volumes.list()].map(({ name }) => name)

  swarm.pass(2 * LIFETIME_MS)

  expect([swarm.exists, findPreview(swarm.view, 'pr'), swarm.erased]).toEqual([
    false,
    undefined,
    [],
  ])
  expect(stored.filter((name) => !findVolume(swarm.view, name))).toEqual([])
})

test('the variables stay with a volume that stays', () => {
  const swarm = new Swarm().deploy({}, NO_EXPIRY).deploy({}, { makesPreview: true })
  swarm.storeVariable()

  swarm.change('expire')

  expect(readSettings(swarm.view, 'pr')).toMatchObject({ preview: undefined, revisions: [{}] })
})

test('the variables of an earlier stack stay, also if its volume has another name', () => {
  const swarm = new Swarm()
  swarm.storeVariable()
  swarm.deploy({ mounts: ['pgdata'] }, NO_EXPIRY).removeStack()

  swarm.deploy({ mounts: ['pgdata'] }).change('expire')

  expect(readSettings(swarm.view, 'pr')).toMatchObject({ preview: undefined, revisions: [{}] })
})

test.each([
  [NO_EXPIRY, true],
  [{}, false],
])('after the first deployment %o, a rollback ends the expiry: %s', (first, stays) => {
  const swarm = new Swarm().deploy({}, first).deploy({ image: 'db:2' }, { makesPreview: true })

  swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'pr' } })
  swarm.pass(2 * LIFETIME_MS)

  expect(swarm.exists).toBe(stays)
})

test.each([
  [true, 'auth:4180', true],
  [true, '', false],
  [false, 'auth:4180', false],
])(
  'a rollback (automatic: %s) of --make-preview keeps the login "%s": %s',
  (isAutomatic, previewLogin, isKept) => {
    const swarm = new Swarm()
    const update = { spec: { ...emptyRoutingSpec, previewLogin }, version: 0 }
    swarm.send({ kind: 'routingChange', routingChange: { body: { kind: 'update', update } } })
    swarm.deploy({}, NO_EXPIRY).deploy({ image: 'db:2' }, { makesPreview: true })

    const stackRollback = { ...emptyStackRollback, name: 'pr', isAutomatic }
    swarm.send({ kind: 'stackRollback', stackRollback })
    swarm.pass(2 * LIFETIME_MS)

    expect(hasPreviewLogin(swarm.view, swarm.service('pr_db'))).toBe(isKept)
    const found = listNow(swarm.view).filter(({ cause }) => cause?.includes('after --make-preview'))
    expect(found).toMatchObject(
      isKept ? [{ fix: expect.not.stringContaining('stack expire') }] : [],
    )
  },
)

test('the volumes of a held preview get the protection that their file asks for', () => {
  const swarm = new Swarm().deploy()
  swarm.raiseEpoch()

  swarm.deploy({ on: ANY, settings: { standbys: 1 } }, NO_EXPIRY).pass(MINUTE_MS)

  expect(swarm.volume(DATA).settings).toMatchObject({ standbys: 1 })
})

test("doctor counts a preview's volume as unprotected only after keep", () => {
  const swarm = new Swarm().deploy()
  const read = (): string =>
    describeOutlook(swarm.view, swarm.volume(DATA), swarm.wallMs).Protection
  const before = read()

  swarm.change('keep')

  expect([before, read()]).toEqual(['exempt', 'none'])
})

test('a network stays if another service uses it', () => {
  const swarm = new Swarm().deploy()
  swarm.create('tool', {
    mounts: [],
    task: { networks: [{ ...emptyNetworkAttachment, target: 'pr_net' }] },
  })

  swarm.change('expire')

  expect([findPreview(swarm.view, 'pr'), swarm.view.networks.size]).toEqual([undefined, 1])
})

test('a stack that exists neither gains an expiry nor expires without the flag', () => {
  const swarm = new Swarm().deploy({}, NO_EXPIRY)

  expect(() => swarm.deploy()).toThrow('add --make-preview')
  expect(() => swarm.change('expire')).toThrow('is no preview')
})

test('a huge number of volumes is refused before their names are listed', () => {
  const wanted = { mounts: ['pr_{{.Task.Slot}}'], replicas: 2 ** 40 }

  expect(() => new Swarm().deploy(wanted)).toThrow('at most 2000 volumes')
})

test.each<[string, (swarm: Swarm) => unknown]>([
  ['keep', (swarm) => swarm.change('keep')],
  ['a restore', (swarm) => swarm.raiseEpoch()],
  ['a restore and a deployment', (swarm) => [swarm.raiseEpoch(), swarm.deploy({}, NO_EXPIRY)]],
  ['a removal and a deployment', (swarm) => [swarm.removeStack(), swarm.deploy({}, NO_EXPIRY)]],
  [
    "a removal and a deployment by Docker's client",
    (swarm) => {
      const { spec } = swarm.service('pr_db')
      swarm.remove('pr_db')
      swarm.send({ kind: 'serviceCreate', serviceCreate: { spec } })
    },
  ],
])('nothing expires after %s', (_case, play) => {
  const swarm = new Swarm().deploy()

  play(swarm)
  swarm.pass(2 * LIFETIME_MS)

  expect([swarm.running('pr_db').length, swarm.erased]).toEqual([1, []])
})

test('doctor names a preview that a restore holds, and its volumes outlast it', () => {
  const swarm = new Swarm().deploy()
  swarm.raiseEpoch()
  expect(swarm.listTitles()).toEqual([expect.stringContaining('preview pr does not expire')])

  swarm.change('expire')

  expect([swarm.exists, swarm.erased, swarm.listTitles()]).toEqual([false, [], []])
})

function loseHome(): Swarm {
  const swarm = new Swarm().deploy({ on: ANY })
  swarm.raiseEpoch()
  swarm.accepting(DATA).removeNode(findVolume(swarm.view, DATA)?.nodeId ?? '')
  swarm.pass(MINUTE_MS)
  return swarm
}

test('a held preview whose volume is lost is one problem, until an expiry starts it empty', () => {
  const swarm = loseHome()
  const titles = listNow(swarm.view, swarm.wallMs).map(({ title }) => title)
  expect(titles.filter((title) => title.includes('pr'))).toEqual([
    `preview pr has lost the data in ${DATA}`,
  ])
  swarm.deploy({ on: ANY }, NO_EXPIRY).pass(MINUTE_MS)
  expect(swarm.running('pr_db')).toEqual([])

  swarm.deploy({ on: ANY }).pass(MINUTE_MS)
  const home = swarm.running('pr_db')[0]?.nodeId
  swarm.pass(LIFETIME_MS)

  expect(swarm.erased).toEqual([`${home} ${DATA}`])
})

test('a held preview leaves no record of a lost volume, so its name works again', () => {
  const swarm = loseHome()

  swarm.change('expire')
  expect([swarm.view.volumes.size, swarm.erased]).toEqual([0, []])

  swarm.deploy({ on: ANY }).pass(MINUTE_MS)
  expect(swarm.running('pr_db')).toHaveLength(1)
})

test('a held preview does not start empty while its home is only down', () => {
  const swarm = new Swarm().deploy({ on: ANY })
  const { id, nodeId = '' } = findVolume(swarm.view, DATA) ?? {}
  swarm.raiseEpoch()
  swarm.turn(nodeId, 'down')

  swarm.deploy({ on: ANY }).pass(MINUTE_MS)

  expect(findVolume(swarm.view, DATA)).toMatchObject({ id, nodeId })
})

test('stack rm keeps the volumes until the time is over', () => {
  const swarm = new Swarm().deploy()
  swarm.removeStack()
  swarm.pass(LIFETIME_MS - MINUTE_MS)
  expect(swarm.erased).toEqual([])

  swarm.pass(2 * MINUTE_MS)

  expect(swarm.erased).toEqual([`n1 ${DATA}`])
})

test('production settings and declared protection apply only after keep', () => {
  const swarm = new Swarm()
  const productionUpdate = { ...emptyProductionUpdate, isOn: true, backupTo: '/b' }
  swarm.send({ kind: 'productionUpdate', productionUpdate })
  const fingerprints = new Set([getFingerprint(swarm.view)])
  const wanted = { on: ANY, settings: { standbys: 1 } }

  fingerprints.add(getFingerprint(swarm.deploy(wanted).view))
  swarm.change('expire')
  fingerprints.add(getFingerprint(swarm.view))
  swarm.deploy(wanted).pass(MINUTE_MS)

  const stateless = {
    ...specOf('web', { mounts: [] }),
    annotations: swarm.service('pr_db').spec?.annotations,
  }
  expect([fingerprints.size, swarm.volume(DATA).settings]).toEqual([1, undefined])
  expect(getDefaultOrder(swarm.view, stateless)).toBe('stop-first')
  swarm.change('keep')
  expect(swarm.volume(DATA).settings).toMatchObject({ standbys: 1, backup: {} })
  expect(getDefaultOrder(swarm.view, stateless)).toBe('start-first')
  expect(fingerprints.has(getFingerprint(swarm.view))).toBe(false)
})
