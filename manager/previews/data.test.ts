/** Tests how a preview gets its data, and above all who can read it before its cleaning. */

import { expect, test } from 'vitest'
import { dataToJson, describeDataEffect } from '../../api/stacks/preview-data.ts'
import { defined } from '../../lib/assert.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { CLEANER_LABEL, COPY_LABEL, SEALED_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyStackMarks } from '../../proto/gen/backups.ts'
import {
  emptyCheckpoint,
  emptyRewindOutcome,
  emptyVolumeCheckpoints,
} from '../../proto/gen/checkpoints.ts'
import {
  emptyServiceUpdate,
  emptyStackDeploy,
  emptyStackRemove,
  type StackDeploy,
} from '../../proto/gen/control.ts'
import {
  emptyMount,
  emptyNetworkAttachment,
  emptyNetworkSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import { emptyDataRequest } from '../../proto/gen/stack-settings.ts'
import { emptyVolumeBackup, emptyVolumeRestore } from '../../proto/gen/volumes.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { listNow } from '../../test/problems.ts'
import { backupTo, specOf, volumeMount, type Wanted } from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { CLUSTER_VERSION } from '../model/cluster-version.ts'
import { formatJobName } from '../model/stack-settings/cleaning-job.ts'
import { findPreviewData, listCopyGrants } from '../model/stack-settings/preview-data.ts'
import { findPreview } from '../model/stack-settings/previews.ts'
import { listRevisions, listStackServices } from '../model/stacks.ts'
import { findVolume } from '../model/volumes/homes.ts'

type Services = Readonly<Record<string, Wanted>>

const DESTINATION = { repository: 'sftp:h:/b', passwordSecret: 'pw', credentialsSecret: 'pw' }
const BACKED_UP = { settings: { backup: backupTo({ destination: DESTINATION, stop: true }) } }
const CLEANER: Wanted = { replicas: 0, image: 'clean:1', on: 'n1' }
const GIB = 2 ** 30
const FROM_SHOP = { ...emptyDataRequest, source: 'shop', allowsUncleaned: true }
const MIXED = { ...FROM_SHOP, allowsInconsistent: true }
const STRICT = { ...MIXED, allowsUncleaned: false }
const onNetworks = (...targets: readonly string[]): Wanted => ({
  task: { networks: targets.map((target) => ({ ...emptyNetworkAttachment, target })) },
})

function toSpec(stack: string, key: string, wanted: Wanted): ServiceSpec {
  const labels = new Map([[STACK_LABEL, stack]])
  if (key === 'clean') labels.set(CLEANER_LABEL, 'true')
  const spec = specOf(key, { mounts: [`${stack}_data`], ...onNetworks(`${stack}_net`), ...wanted })
  return { ...spec, annotations: { name: `${stack}_${key}`, labels } }
}

class Swarm extends ListingSwarm {
  /** The volumes of the services that declare backups get one. */
  constructor(shop: Services = { db: { on: 'n1', ...BACKED_UP }, clean: CLEANER }) {
    super()
    for (const id of ['n1', 'n2', 'n3']) this.describe(id, { version: CLUSTER_VERSION })
    this.deploy('shop', shop)
    for (const { name, settings } of [...this.view.volumes.list()])
      if (settings?.backup) this.ask({ kind: 'backup', backup: emptyVolumeBackup }, name)
    this.answered.length = 0
  }

  deploy(name: string, services: Services, request: Partial<StackDeploy> = {}): this {
    const annotations = { name: `${name}_net`, labels: new Map([[STACK_LABEL, name]]) }
    const stackDeploy = {
      ...emptyStackDeploy,
      name,
      services: Object.entries(services).map(([key, wanted]) => toSpec(name, key, wanted)),
      networks: [{ ...emptyNetworkSpec, annotations, driver: 'overlay' }],
      ...request,
    }
    this.send({ kind: 'stackDeploy', stackDeploy })
    this.pass(2_000)
    return this
  }

  preview(services: Services = { db: {} }, request: Partial<StackDeploy> = {}): this {
    return this.deploy('pr', services, { expiresMs: DAY_MS, data: FROM_SHOP, ...request })
  }

  change(kind: 'keep' | 'expire'): void {
    const body = kind === 'keep' ? { kind, keep: {} } : { kind, expire: {} }
    this.send({ kind: 'stackSettingsChange', stackSettingsChange: { stack: 'pr', body } })
    this.pass(5_000)
  }

  replace(name: string, spec: ServiceSpec | undefined): void {
    const { id, meta } = this.service(name)
    const serviceUpdate = { ...emptyServiceUpdate, id, version: meta?.version ?? 0, spec }
    this.send({ kind: 'serviceUpdate', serviceUpdate })
  }

  endJob(state: 'complete' | 'failed' = 'complete'): this {
    this.exit(this.job, state)
    this.pass(5_000)
    return this
  }

  /** Gives the volume checkpoints on n1 and n3, each with its age in minutes as its id. */
  addPoints(name: string, ...ages: readonly number[]): this {
    const points = ages.map((age) => {
      const wallMs = this.wallMs - age * MINUTE_MS
      return {
        ...emptyCheckpoint,
        id: `c${age}`,
        wallMs,
        asOfWallMs: wallMs,
        nodeIds: ['n1', 'n3'],
      }
    })
    const object = { ...this.volume(name), checkpoints: { ...emptyVolumeCheckpoints, points } }
    this.write([{ kind: 'update', table: 'volumes', object }])
    return this
  }

  get data() {
    return defined(findPreviewData(this.view, 'pr'), 'the preview has asked for data')
  }

  get job(): string {
    return formatJobName(this.data)
  }

  listOrdered(kind: string): readonly string[] {
    return this.answered.filter((each) => each.kind === kind).map((o) => `${o.nodeId} ${o.name}`)
  }

  listTitles(): readonly string[] {
    const problems = listNow(this.view, this.wallMs).filter(({ key }) => key.startsWith('preview'))
    return problems.map(({ title, cause }) => `${title}: ${cause}`)
  }
}

test("only the source's job runs on a copy until it has succeeded, also with a new leader", () => {
  const own = { replicas: 0, image: 'true:1' }
  const swarm = new Swarm().preview({ db: {}, clean: own, agent: { mode: 'global' } })
  swarm.changeLeader()
  swarm.pass(HOUR_MS)

  const { nodeId } = swarm.volume('pr_data')
  const { annotations, task } = defined(swarm.service(swarm.job).spec, 'the job has a spec')
  expect(nodeId).not.toBe('n1')
  expect(swarm.answered.find(({ kind }) => kind === 'restore')).toMatchObject({
    sourceName: 'shop_data',
    snapshot: 'abcd1234',
  })
  expect(swarm.answered[0]?.sealedLabels.get(SEALED_LABEL)).toBe(swarm.data.id)
  expect(task?.container).toMatchObject({ image: 'clean:1', mounts: [{ source: 'pr_data' }] })
  expect(annotations?.labels.has(STACK_LABEL)).toBe(false)
  expect(task?.networks.map(({ target }) => swarm.view.networks.get(target)?.spec)).toMatchObject([
    { internal: true, annotations: { name: swarm.job } },
  ])
  expect([swarm.job, 'pr_db', 'pr_agent'].map((name) => swarm.where(name))).toEqual([
    [nodeId],
    [],
    [],
  ])
  expect(swarm.reasons('pr_db')).toEqual(['volume pr_data is being cleaned'])
  expect(swarm.orders(nodeId).homes).toMatchObject([{ releasedSeal: '' }])
  expect(swarm.listTitles()).toEqual([expect.stringContaining('shop_clean has not ended')])

  swarm.endJob()

  expect([swarm.where('pr_db'), swarm.where('pr_agent').length]).toEqual([[nodeId], 3])
  expect(swarm.orders(nodeId).homes).toMatchObject([{ releasedSeal: swarm.data.id }])
  expect([...swarm.view.services.by('name', swarm.job)]).toEqual([])
  expect([...swarm.view.networks.by('name', swarm.job)]).toEqual([])
  expect(swarm.listTitles()).toEqual([])
})

test.each<[string, NonNullable<Wanted['mounts']>]>([
  ["an image's VOLUME", []],
  ['an anonymous mount', [volumeMount('', { target: '/kept' })]],
])('the volume that keeps %s is copied, and goes with the preview', (_, mounts) => {
  const services = { cache: { image: 'cache:1', mounts } }
  const swarm = new Swarm({ web: { mounts: [] } })
  swarm.declared.set('cache:1', ['/kept'])
  swarm.deploy('shop', services).pass(MINUTE_MS)
  const sourceName = [...swarm.view.volumes.list()].map(({ name }) => name).join()
  const name = sourceName.replace('shop', 'pr')

  swarm.addPoints(sourceName, 1).preview(services).pass(MINUTE_MS)
  const first = swarm.running('pr_cache')
  swarm.preview(services).pass(MINUTE_MS)

  expect(swarm.data).toMatchObject({ state: 'ready', copies: [{ name, sourceName }] })
  expect(first.flatMap(listVolumeMounts)).toMatchObject([{ name }])
  expect(swarm.running('pr_cache')).toEqual(first)
  expect(findPreview(swarm.view, 'pr')?.volumes).toEqual([name])
})

test('a long cleaning does not fail the watch of the deployment', () => {
  const swarm = new Swarm().protect().preview()
  swarm.pass(HOUR_MS)
  swarm.endJob().pass(MINUTE_MS)

  expect(listRevisions(swarm.view, 'pr')[0]?.verification?.state).toBe('passed')
})

test('later deployments keep the data, and the copy expires with the preview', () => {
  const swarm = new Swarm().preview().endJob()
  const { nodeId } = swarm.volume('pr_data')

  swarm.preview({ db: { image: 'db:2' } }).preview({ db: { image: 'db:3' } }, { data: undefined })
  expect(swarm.listOrdered('restore')).toEqual([`${nodeId} pr_data`])
  swarm.change('expire')

  expect(swarm.listOrdered('tidy')).toEqual([`${nodeId} pr_data`])
  expect([...swarm.view.volumes.list()].map(({ name }) => name)).toEqual(['shop_data'])
})

test('all replicas of a preview use its one copy', () => {
  const swarm = new Swarm({ db: BACKED_UP }).preview({ db: { replicas: 3 } })

  expect(swarm.where('pr_db')).toEqual(Array(3).fill(swarm.volume('pr_data').nodeId))
})

const sealedMount = volumeMount('x', { volumeLabels: new Map([[SEALED_LABEL, 'a']]) })
const restoreAs = { ...emptyVolumeRestore, sourceName: 'shop_data', replace: true }

test.each<[string, (swarm: Swarm) => unknown, RegExp]>([
  ['stack keep', (swarm) => swarm.change('keep'), /must stay a preview/],
  [
    'a deployment as an ordinary stack',
    (swarm) => {
      swarm.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: 'pr' } })
      swarm.deploy('pr', { db: {} })
    },
    /must stay a preview|cannot be changed/,
  ],
  ['another service', (swarm) => swarm.create('tool', { mounts: ['pr_data'] }), /may mount volume/],
  ['a move', (swarm) => swarm.move('n1', 'pr_data'), /is being cleaned/],
  ['settings', (swarm) => swarm.set(BACKED_UP.settings, 'pr_data'), /is being cleaned/],
  [
    'a restore',
    (swarm) => swarm.ask({ kind: 'restore', restore: restoreAs }, 'pr_data'),
    /cleaned/,
  ],
  [
    'an update of the job',
    (swarm) => swarm.replace(swarm.job, swarm.service(swarm.job).spec),
    /only the managers/,
  ],
  [
    "a mount with the job's label",
    (swarm) => swarm.create('tool', { mounts: [sealedMount] }),
    /only the managers/,
  ],
])('%s is refused before the cleaning has ended', (_case, act, error) => {
  const swarm = new Swarm().preview()

  expect(() => act(swarm)).toThrow(error)
})

test('backups that a service declares wait for the cleaning', () => {
  const swarm = new Swarm().preview()
  const { spec } = swarm.service('pr_db')
  const { volumes } = toSpec('pr', 'db', BACKED_UP)

  swarm.replace('pr_db', spec && { ...spec, volumes })

  expect(swarm.volume('pr_data').settings).toBeUndefined()
})

test('a copy that has moved before its cleaning is released only after the old one is gone', () => {
  const swarm = new Swarm()
  swarm.held.add('restore')
  swarm.preview()
  const [{ nodeId = '' } = {}] = swarm.data.copies
  swarm.preview({ db: { on: 'n1' } })
  swarm.release('restore')
  swarm.pass(MINUTE_MS)
  swarm.held.add('tidy')
  swarm.endJob()
  expect([swarm.volume('pr_data').nodeId, swarm.data.state]).toEqual(['n1', 'cleaned'])

  swarm.release()
  swarm.pass(MINUTE_MS)

  expect([swarm.copies(nodeId), swarm.where('pr_db')]).toEqual([[], ['n1']])
})

test.each<[string, (swarm: Swarm) => unknown, RegExp]>([
  [
    'the job fails',
    (swarm) => swarm.endJob('failed'),
    /shop_clean has failed.*service logs cleaning-/,
  ],
  ['the job is removed', (swarm) => swarm.remove(swarm.job), /was removed before its end/],
  [
    "the copy's node is lost",
    (swarm) => {
      const { nodeId } = swarm.volume('pr_data')
      swarm.turn(nodeId, 'down')
      swarm.pass(1_000)
      swarm.turn(nodeId, 'ready')
    },
    /was lost with the copy/,
  ],
  [
    'the swarm is restored',
    (swarm) => {
      const cluster = getCluster(swarm.view)
      const object = { ...cluster, epoch: cluster.epoch + 1 }
      swarm.write([{ kind: 'update', table: 'clusters', object }])
    },
    /was restored/,
  ],
])('the copies are erased and no task starts if %s', (_case, act, error) => {
  const swarm = new Swarm().preview()
  const { nodeId } = swarm.volume('pr_data')

  act(swarm)
  swarm.pass(MINUTE_MS)

  expect(swarm.data).toMatchObject({ state: 'failed', error: expect.stringMatching(error) })
  expect(swarm.answered).toContainEqual(
    expect.objectContaining({ nodeId, kind: 'tidy', previewId: swarm.data.id }),
  )
  expect([...swarm.view.volumes.list()].map(({ name }) => name)).toEqual(['shop_data'])
  expect(swarm.view.services.size).toBe(listStackServices(swarm.view, 'shop').length)
})

test('a job that has never found a node leaves no network', () => {
  const task = { resources: { reservations: { memoryBytes: 2 ** 50 } } }
  const swarm = new Swarm({ db: BACKED_UP, clean: { ...CLEANER, task } }).preview()
  swarm.pass(HOUR_MS)
  expect(swarm.listTitles()).toEqual([expect.stringContaining('insufficient resources')])

  swarm.change('expire')

  expect([...swarm.view.networks.list()].map(({ spec }) => spec?.annotations?.name)).toEqual([
    'shop_net',
  ])
})

test('a preview whose copy has failed says why, and begins again only with data', () => {
  const swarm = new Swarm()
  swarm.failing.set('restore', 'the repository is gone')
  swarm.preview().pass(MINUTE_MS)
  swarm.failing.clear()

  expect(swarm.listTitles()).toEqual([expect.stringMatching(/got no data.*repository is gone/)])
  expect(() => swarm.preview({ db: {} }, { data: undefined })).toThrow(/has not got its data/)
  expect(() => swarm.change('keep')).toThrow(/has not got its data/)
  expect(swarm.preview().endJob().where('pr_db')).toHaveLength(1)
})

test.each(['restore', 'open'] as const)('an expiry during the job %s leaves nothing', (kind) => {
  const swarm = new Swarm()
  swarm.held.add(kind)
  swarm.preview().change('expire')
  swarm.release()
  swarm.pass(MINUTE_MS)

  expect([...swarm.view.volumes.list()].map(({ name }) => name)).toEqual(['shop_data'])
  expect([...swarm.view.stackSettings.list()]).toEqual([])
})

const DB = { db: BACKED_UP }
const TWO = { mounts: ['shop_data', 'shop_files'] }
const BOTH = { db: { mounts: ['pr_data', 'pr_files'] } }
const bind = { ...emptyMount, type: 'bind', source: '/srv', target: '/srv' } as const

test.each<[string, Services, Services, Partial<StackDeploy>, RegExp]>([
  [
    'without a backup',
    { db: {} },
    { db: {} },
    {},
    /shop_data has no point.*--leave-volume pr_data/,
  ],
  ['without a namesake', DB, { db: { mounts: ['pr_other'] } }, {}, /no volume that has a namesake/],
  ['of an unknown stack', DB, { db: {} }, { data: { ...FROM_SHOP, source: 'x' } }, /no stack x/],
  ['without an expiry', DB, { db: {} }, { expiresMs: 0 }, /only a new preview/],
  ['for a global service', DB, { db: { mode: 'global' } }, {}, /each node has its own/],
  [
    'into two volumes',
    DB,
    { db: { mounts: ['pr_data', 'pr_shop_data'] } },
    {},
    /would get one too/,
  ],
  [
    'whose job mounts a volume that the preview lacks',
    { db: { ...BACKED_UP, ...TWO }, clean: { ...CLEANER, ...TWO } },
    { db: {} },
    {},
    /mounts shop_files, of which the preview gets no copy/,
  ],
  [
    'whose job writes to the host',
    { ...DB, clean: { ...CLEANER, mounts: ['shop_data', bind] } },
    { db: {} },
    {},
    /mounts \/srv/,
  ],
])('a copy %s is refused', (_case, shop, services, request, error) => {
  expect(() => new Swarm(shop).preview(services, request)).toThrow(error)
})

test.each([
  ['p{{.Task.Slot}}_data', true],
  ['p{{.Node.Hostname}}_data', true],
  ['pr_{{.Node.Hostname}}', true],
  ['p{{.Task.Slot}}', false],
  ['p{{.Node.Hostname}}_files', false],
])('a service that already mounts %s stands in the way of a copy: %s', (source, isRefused) => {
  const swarm = new Swarm().deploy('other', { idle: { replicas: 0, mounts: [source] } })
  const preview = expect(() => swarm.preview())

  if (isRefused) preview.toThrow(/service other_idle could mount it/)
  else preview.not.toThrow()
})

test("a preview gets no copy of another stack's volume that its source mounts", () => {
  const swarm = new Swarm(DB).deploy('blog', DB)
  swarm.ask({ kind: 'backup', backup: emptyVolumeBackup }, 'blog_data')
  swarm.deploy('shop', { reader: { mounts: ['blog_data'], external: true } })

  swarm.preview({ db: { mounts: ['pr_data', 'pr_blog_data'] } })

  expect(swarm.data.copies.map(({ sourceName }) => sourceName)).toEqual(['shop_data'])
})

test('a volume without a point begins empty if the user says so', () => {
  const swarm = new Swarm({ ...DB, cache: { mounts: ['shop_cache'] } })

  swarm.preview({ db: {}, cache: { mounts: ['pr_cache'] } }, { leavesVolumes: ['pr_cache'] })

  expect(findVolume(swarm.view, 'pr_cache')?.previewCopy).toBeUndefined()
  expect([swarm.where('pr_db').length, swarm.where('pr_cache').length]).toEqual([1, 1])
})

test('a copy goes to a node with room, and is refused if there is none', () => {
  const swarm = new Swarm()
  const setRoom = (id: string, roomBytes: number): void => {
    const support = swarm.getNode(id).description?.volumeSupport
    swarm.describe(id, { volumeSupport: support && { ...support, roomBytes } })
  }
  const source = swarm.volume('shop_data')
  const usage = source.usage && { ...source.usage, usedBytes: 2 * GIB }
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...source, usage } }])
  for (const id of ['n1', 'n2', 'n3']) setRoom(id, GIB)

  expect(() => swarm.preview()).toThrow(/it needs 2.*has room for 1/)
  setRoom('n3', 3 * GIB)
  expect(swarm.preview().listOrdered('restore')).toEqual(['n3 pr_data'])
})

test.each<[string, readonly number[], readonly number[], number, readonly string[]]>([
  ['the newest checkpoint that both have', [10, 5, 1], [10, 5], 0, ['n3 c5', 'n3 c5']],
  ['the last one before a time', [10, 5, 1], [10, 5, 1], 7, ['n3 c10', 'n3 c10']],
  ['their own newest if they share none', [4, 2], [3], 0, ['n3 c2', 'n3 c3']],
  ['a backup for a volume without any', [5], [], 0, ['n3 c5', 'n3 abcd1234']],
  ['an old checkpoint before backups of two instants', [60], [60], 0, ['n3 c60', 'n3 c60']],
])('two copies take %s', (_case, ofData, ofFiles, age, expected) => {
  const swarm = new Swarm({ db: { on: 'n1', ...BACKED_UP, ...TWO } })
  swarm.addPoints('shop_data', ...ofData).addPoints('shop_files', ...ofFiles)
  const data = { ...MIXED, atWallMs: age && swarm.wallMs - age * MINUTE_MS }

  swarm.preview({ db: { mounts: ['pr_data', 'pr_files'] } }, { data })

  const restores = swarm.answered.filter(({ kind }) => kind === 'restore')
  const sorted = restores.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  expect(sorted.map(({ nodeId, snapshot }) => `${nodeId} ${snapshot}`)).toEqual(expected)
  expect(swarm.where('pr_db')).toHaveLength(1)
  expect(swarm.data.copies.some(({ isApart }) => isApart)).toBe(expected[0] !== expected[1])
})

test.each<[string, readonly number[], string, string]>([
  ['are much newer than their checkpoint', [60], 'p', 'abcd1234 abcd1234'],
  ['share no checkpoint', [4], 'p', 'abcd1234 abcd1234'],
  ['have the instant of the only checkpoint', [], 'c60', 'c60 abcd1234'],
])('two copies take the backups of a set that %s', (_case, ofFiles, pointId, expected) => {
  const swarm = new Swarm({ db: { on: 'n1', ...BACKED_UP, ...TWO } })
  swarm.addPoints('shop_data', 60).addPoints('shop_files', ...ofFiles)
  for (const volume of [swarm.volume('shop_data'), swarm.volume('shop_files')]) {
    const stack = { ...emptyStackMarks, pointId }
    const backups = { ...defined(volume.backups, 'backups'), stack }
    swarm.write([{ kind: 'update', table: 'volumes', object: { ...volume, backups } }])
  }

  const { copies } = swarm.preview({ db: { mounts: ['pr_data', 'pr_files'] } }).data

  expect(copies.map((each) => each.checkpointId || each.backupId).join(' ')).toBe(expected)
  expect(copies).toMatchObject([{ isApart: false }, { isApart: false }])
})

test('one copy takes a backup that is much newer than its checkpoint', () => {
  const { copies } = new Swarm().addPoints('shop_data', 60).preview().data

  expect(copies).toMatchObject([{ backupId: 'abcd1234', isApart: false }])
})

test('copies that are not from one instant need their flag, and get a warning', () => {
  const swarm = new Swarm({ db: { on: 'n1', ...BACKED_UP, ...TWO } })
  const before = swarm.view
  expect(() => swarm.preview(BOTH)).toThrow(
    /shop_data, shop_files have no point.*stack checkpoint shop/,
  )
  const { view: after, data } = swarm.preview(BOTH, { data: MIXED })

  const { Warnings } = describeDataEffect({ before, after }, 'pr', dataToJson(after, data))

  expect(Warnings).toContainEqual(expect.stringContaining('not from one instant'))
})

test.each<[string, NonNullable<Wanted['mounts']>]>([
  ['does not mount', ['shop_data']],
  ['can only read', ['shop_data', volumeMount('shop_files', { readOnly: true })]],
  ['mounts in part', ['shop_data', volumeMount('shop_files', { volumeSubpath: 'a' })]],
])('a copy that the job %s needs a flag, and does not count as cleaned', (_case, mounts) => {
  const swarm = new Swarm({ db: { on: 'n1', ...BACKED_UP, ...TWO }, clean: { ...CLEANER, mounts } })
  const before = swarm.view

  expect(() => swarm.preview(BOTH, { data: STRICT })).toThrow(
    /^pr_files would get.*--allow-uncleaned/,
  )
  const { view: after, data } = swarm.preview(BOTH, { data: MIXED })

  const { Notes, Warnings } = describeDataEffect({ before, after }, 'pr', dataToJson(after, data))
  expect(Notes).toContainEqual(expect.stringContaining('shop_clean cleans pr_data before'))
  expect(Warnings).toContainEqual(expect.stringContaining('volume pr_files is not cleaned'))
})

test('a preview gets no data if its job stops mounting a copy before it runs', () => {
  const swarm = new Swarm()
  swarm.held.add('restore')
  swarm.preview({ db: {} }, { data: STRICT }).deploy('shop', { clean: { ...CLEANER, mounts: [] } })

  swarm.release('restore')
  swarm.pass(MINUTE_MS)

  expect(swarm.data).toMatchObject({
    error: expect.stringContaining('no longer writes to pr_data'),
  })
})

test('the mark of a copy passes to its restores and previews, and stays with its removed files', () => {
  const swarm = new Swarm().preview().endJob()
  const { nodeId, previewCopy } = swarm.volume('pr_data')
  const mark = { source: 'shop', passwordHash: previewCopy?.passwordHash }
  expect(swarm.answered[0]?.sealedLabels.get(COPY_LABEL)).toBe('shop')
  swarm.change('keep')
  swarm.set(BACKED_UP.settings, 'pr_data')
  swarm.ask({ kind: 'backup', backup: emptyVolumeBackup }, 'pr_data')

  for (const name of ['other', 'shop_data'])
    swarm.ask({ kind: 'restore', restore: { ...restoreAs, sourceName: 'pr_data' } }, name)
  swarm.deploy('next', { db: {} }, { expiresMs: DAY_MS, data: { ...FROM_SHOP, source: 'pr' } })
  swarm.remove('pr_db')
  swarm.pass(MINUTE_MS)
  const remove = { nodeId, canWait: false, awaitedId: '' }
  swarm.ask({ kind: 'remove', remove }, 'pr_data')

  expect(swarm.volume('other').previewCopy).toMatchObject(mark)
  expect(swarm.volume('shop_data').previewCopy).toBeUndefined()
  expect(listCopyGrants(swarm.view, 'next_data')).toEqual(['data-from=pr', 'data-from=shop'])
  expect(swarm.volume('pr_data')).toMatchObject({ nodeId: '', previewCopy: mark })
})

/** Each return has the ages of its end and of its target. The backup is from before the last one. */
function goBack(swarm: Swarm, ages: readonly number[], returns: readonly number[][]): void {
  const volume = swarm.addPoints('shop_data', ...ages).volume('shop_data')
  const ago = (age = 0): number => swarm.wallMs - age * MINUTE_MS
  const outcomes = returns.map(([ended, target]) => ({
    ...emptyRewindOutcome,
    endedWallMs: ago(ended),
    targetWallMs: ago(target),
  }))
  const checkpoints = { ...defined(volume.checkpoints, 'checkpoints'), outcomes }
  const backups = { ...defined(volume.backups, 'backups'), succeededWallMs: ago(6) }
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...volume, checkpoints, backups } }])
}

test.each([
  ['the point to which it went back', [90, 60, 5], [[4, 60]], 'c60'],
  ['a point from after that', [60, 5, 3], [[4, 60]], 'c3'],
  [
    'the point of the undo',
    [60, 10, 5],
    [
      [9, 60],
      [4, 10],
    ],
    'c10',
  ],
])('a source that went back gives %s', (_case, ages, returns, expected) => {
  const swarm = new Swarm()
  goBack(swarm, ages, returns)

  swarm.preview()

  expect(swarm.answered[0]).toMatchObject({ kind: 'restore', snapshot: expected })
})

test('a source that has only points of given-up data is refused', () => {
  const swarm = new Swarm()
  goBack(swarm, [5], [[4, 60]])

  expect(() => swarm.preview()).toThrow('its data went back after its last backup')
})

test('an earlier time lets the node choose the backup', () => {
  const swarm = new Swarm()
  const atWallMs = (swarm.volume('shop_data').backups?.succeededWallMs ?? 0) - 1

  swarm.preview({ db: {} }, { data: { ...FROM_SHOP, atWallMs } })

  expect(swarm.answered[0]).toMatchObject({ snapshot: '', terms: { untilWallMs: atWallMs } })
})

test.each<[string, Partial<StackDeploy['data']>, RegExp]>([
  ['another source', { source: 'blog' }, /has its data from stack shop/],
  ['another time', { atWallMs: 5 }, /keeps the data/],
  ['outbound traffic', { allowsOutbound: true }, /allow no outbound traffic/],
])('a later deployment cannot ask for %s', (_case, part, error) => {
  const swarm = new Swarm().preview().endJob()

  expect(() => swarm.preview({ db: {} }, { data: { ...FROM_SHOP, ...part } })).toThrow(error)
})

test('a preview that has begun empty gets no data', () => {
  const swarm = new Swarm().preview({ db: {} }, { data: undefined })

  expect(() => swarm.preview()).toThrow(/has begun without data/)
})

test.each([[[]], [['host']], [['pr_net', 'shop_net']]])(
  'a service of the preview may use the networks %j only with outbound traffic',
  (networks) => {
    const web = { mounts: [], ...onNetworks(...networks) }
    const swarm = new Swarm().preview().endJob()
    const unlabelled = { name: 'pr_db', labels: new Map() }

    expect([...swarm.view.networks.by('name', 'pr_net')]).toMatchObject([
      { spec: { internal: true } },
    ])
    for (const act of [
      () => swarm.preview({ db: {}, web }, { data: undefined }),
      () => swarm.replace('pr_db', toSpec('pr', 'db', web)),
      () => swarm.replace('pr_db', { ...toSpec('pr', 'db', web), annotations: unlabelled }),
    ])
      expect(act).toThrow(/must not reach the outside/)
    const open = new Swarm().preview(
      { db: {}, web },
      { data: { ...FROM_SHOP, allowsOutbound: true }, allowsShared: true, isPublic: true },
    )
    expect(open.where('pr_web')).toHaveLength(1)
  },
)

test.each<Wanted>([{ replicas: 1 }, { mode: 'job' }, { mode: 'global' }])(
  "a service that cleans previews cannot run on its own stack's data as %o",
  (wanted) => {
    expect(() => new Swarm({ ...DB, clean: wanted })).toThrow(/must never run/)
  },
)
