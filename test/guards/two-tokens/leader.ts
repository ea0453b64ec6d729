/**
 * The swarm of the test with two tokens: the real handlers and control loops, with fake nodes that
 * obey at once. `disks.ts` has what those nodes store.
 */
import { defined } from '../../../lib/assert.ts'
import { isEqual } from '../../../lib/equal.ts'
import { newSeededRandom } from '../../../lib/random.ts'
import { handleWrite } from '../../../manager/handlers.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import { isPending } from '../../../manager/model/history/verification.ts'
import { awaitsCheckpoint } from '../../../manager/model/start-order.ts'
import { listOrders } from '../../../manager/model/volumes/orders.ts'
import { sortOldNodes } from '../../../manager/restore/old-nodes.ts'
import { listRestoreChanges } from '../../../manager/restore/restored-state.ts'
import type { Change, Put } from '../../../manager/store/change.ts'
import { TABLE_NAMES } from '../../../manager/store/schema.ts'
import type { TableName, TableViews, View } from '../../../manager/store/view.ts'
import { emptyCaller, type WriteReply, type WriteRequest } from '../../../proto/gen/control.ts'
import { emptyRouterStatus, emptyVolumeSupport } from '../../../proto/gen/objects.ts'
import { emptyVolumeReport } from '../../../proto/gen/volumes.ts'
import { TestBackend, WALL_MS } from '../../backend.ts'
import { cluster, network, node } from '../../build.ts'
import { Disks } from './disks.ts'

export type Body = NonNullable<WriteRequest['body']>
/** A write that the leader has accepted, with the state before the control loops ran. */
export type Write = { readonly body: Body; readonly before: View; readonly after: View }

/** A task with this variable fails when it starts, until its deployment has a verdict. */
export const CRASH = 'CRASH=1'
const NODES = ['node1', 'node2', 'node3']

/** Returns what the leader would change, without storing it. Throws if the leader refuses. */
export function foresee(view: View, body: Body, nodeId = ''): readonly Change[] {
  const caller = { ...emptyCaller, nodeId }
  const random = newSeededRandom(view.index)
  const context = { now: view.timeMs, wallMs: WALL_MS, random, caller, managers: [] }
  return handleWrite(view, { caller, body }, context).changes
}

export class Leader extends TestBackend {
  readonly disks: Disks = new Disks()
  /** The tags that builds have set. */
  readonly tags: string[] = []
  readonly writes: Write[] = []
  override stepsMax = 12
  #written = this.store.view()

  override build: TestBackend['build'] = async (request) => {
    this.tags.push(...request.names)
    const digest = await this.disks.build(request)
    this.#describeNodes()
    return digest
  }

  override commit(changes: readonly Change[]): void {
    super.commit(changes.map((change) => this.#start(change)))
  }

  override play(): void {
    this.#written = this.store.view()
    super.play()
  }

  override async write(body: Body, losses?: readonly string[]): Promise<WriteReply> {
    const before = this.store.view()
    const reply = await super.write(body, losses)
    this.writes.push({ body, before, after: this.#written })
    this.#settle()
    return reply
  }

  /** Restores a backup of the swarm on its manager. All nodes survive, and return with their disks. */
  restore(backup: View): void {
    const view = this.store.view()
    const removals = TABLE_NAMES.flatMap((table) =>
      [...view[table].list()]
        .filter(({ id }) => backup[table].get(id) === undefined)
        .map(({ id }): Change => ({ kind: 'remove', table, id })),
    )
    const rewinds = TABLE_NAMES.flatMap((table) => listRewinds(table, view, backup))
    super.commit([...removals, ...rewinds])
    const [restored, host] = [this.store.view(), defined(view.nodes.get('node1'), 'it is stored')]
    const old = sortOldNodes(restored, host, ['*'])
    super.commit(listRestoreChanges(restored, host, old, WALL_MS))
    super.commit(listRewinds('nodes', this.store.view(), view))
    this.play()
    this.#settle()
  }

  #settle(): void {
    for (let round = 0; round < 12; round++) {
      if (!this.#obeyOrders() && !this.#awaitsPoint() && !this.#awaitsVerdict()) break
      this.#describeNodes()
      this.play()
    }
  }

  #start(change: Change): Change {
    if (change.table !== 'tasks' || change.kind === 'remove') return change
    const { status, spec } = change.object
    if (status?.state !== 'running') return change
    if (spec?.container?.env.includes(CRASH) && this.#awaitsVerdict()) {
      const failed = { ...status, state: 'failed', error: 'task: non-zero exit (1)' } as const
      return { ...change, object: { ...change.object, status: failed } }
    }
    this.disks.start(change.object)
    return change
  }

  #describeNodes(): void {
    for (const stored of this.store.view().nodes.list()) {
      const was = defined(stored.description, 'each node has described itself')
      const images = stored.id === this.node.nodeId ? this.disks.listImages() : []
      const copySources = this.disks.listCopySources(stored.id)
      const description = {
        ...was,
        loadedImages: images.filter(({ name }) => name !== ''),
        imageCopies: images.filter(({ name }) => name === ''),
        volumeSupport: was.volumeSupport && { ...was.volumeSupport, copySources },
      }
      if (!isEqual(was, description))
        super.commit([{ kind: 'update', table: 'nodes', object: { ...stored, description } }])
    }
  }

  #awaitsVerdict(): boolean {
    const { services, stacks } = this.store.view()
    const crashes = [...services.list()].some(({ spec }) =>
      spec?.task?.container?.env.includes(CRASH),
    )
    return crashes && [...services.list(), ...stacks.list()].some(isPending)
  }

  /** A deployment that gets no point is rolled back. That must not happen during the next command. */
  #awaitsPoint(): boolean {
    return [...this.store.view().services.list()].some(awaitsCheckpoint)
  }

  /** Lets the nodes end the jobs that users wait for. The files of an import never come. */
  #obeyOrders(): boolean {
    const { index } = this.store.view()
    for (const nodeId of NODES)
      for (const order of listOrders(this.store.view(), nodeId).orders) {
        const { volumeId, jobId, kind } = order
        const { operation, claim } = this.store.view().volumes.get(volumeId) ?? {}
        const isAwaited = (operation ?? claim) !== undefined || ['open', 'tidy'].includes(kind)
        if (operation?.kind === 'import' || !isAwaited) continue
        this.disks.obey(this.store.view(), nodeId, order)
        const report = {
          ...emptyVolumeReport,
          volumeId,
          jobId,
          state: 'done',
          hasSnapshots: order.wantsSnapshots,
          hasBlockFile: order.wantsBlockFile,
          snapshot: kind === 'backup' || kind === 'restore' ? 'abcd1234' : '',
        } as const
        const statusReport = { nodeId, instance: '', updates: [], volumeReports: [report] }
        this.commit(foresee(this.store.view(), { kind: 'statusReport', statusReport }, nodeId))
      }
    return this.store.view().index !== index
  }
}

export function newLeader(): Leader {
  const volumeSupport = {
    ...emptyVolumeSupport,
    rsync: true,
    btrfs: true,
    restic: true,
    mirrors: true,
  }
  return new Leader({
    clusters: [cluster({ clusterVersion: CLUSTER_VERSION, spec: { waitsForVolumes: true } })],
    nodes: NODES.map((id) =>
      node({
        id,
        description: {
          hostname: id.replace('node', 'h'),
          version: CLUSTER_VERSION,
          imagePort: 7_946,
          router: emptyRouterStatus,
          volumeSupport,
          plugins: [
            ...['overlay', 'weave'].map((name) => ({ type: 'Network', name })),
            { type: 'IPAM', name: 'weave' },
          ],
        },
      }),
    ),
    networks: [network({ id: 'ingress', spec: { ingress: true } })],
  })
}

/** Returns the changes that give a table the objects of another state. */
function listRewinds<K extends TableName>(
  table: K,
  now: TableViews,
  then: TableViews,
): readonly Put<K>[] {
  return [...then[table].list()].flatMap((object): readonly Put<K>[] => {
    const present = now[table].get(object.id)
    if (present === object) return []
    return [{ kind: present ? 'update' : 'create', table, object: { ...object } }]
  })
}
