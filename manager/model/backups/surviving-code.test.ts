/** Restores a backup of a swarm whose data a later deployment has used since. */
import { describe, expect, test } from 'vitest'
import { describeVolume } from '../../../api/shape/volumes/volume-status.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { emptyNodeCopy, type NodeCopy } from '../../../proto/gen/objects.ts'
import type { VolumeOrder, VolumeReport } from '../../../proto/gen/volumes.ts'
import { BackupSwarm } from '../../../test/backup-swarm.ts'
import { type Services, SUPPORT } from '../../../test/checkpoint-swarm.ts'
import { holding, volumeNode } from '../../../test/volume-swarm.ts'
import { sortOldNodes } from '../../restore/old-nodes.ts'
import { listRestoreChanges } from '../../restore/restored-state.ts'
import { getCode, getPresentMarks } from './code.ts'

const SHOP: Services = { db: {}, web: { mounts: [] } }
const REFUSAL = /^volume data was last used by another version of stack shop .*: deploy .* adopt/

/** The volume has its home on n1, and its mirror on n2. */
class Swarm extends BackupSwarm {
  #code = ''

  constructor() {
    super()
    this.open(SHOP).pass(10 * MINUTE_MS)
  }

  get code(): string {
    return getCode(this.view, 'shop')
  }

  /** Restores the present state on the node `new`, which has the copies `own`. */
  restore(survivors: readonly string[], own: readonly NodeCopy[] = []): this {
    const host = this.#describe('new', own)
    const { view, wallMs } = this
    this.changeLeader()
    this.starts.length = 0
    this.#code = own[0]?.code ?? ''
    this.write(listRestoreChanges(view, host, sortOldNodes(view, host, survivors), wallMs))
    this.pass(MINUTE_MS)
    return this
  }

  copyWith(code: string, kind: NodeCopy['kind'] = 'live', epoch = this.volume().epoch): NodeCopy {
    return { ...emptyNodeCopy, kind, name: 'data', volumeId: this.volume().id, epoch, code }
  }

  comeBack(nodeId: string, copy: NodeCopy): this {
    this.#code = copy.code
    this.put(this.#describe(nodeId, [copy]))
    this.pass(10 * MINUTE_MS)
    return this
  }

  adopt(nodeId: string, epoch = 0): void {
    this.ask({ kind: 'adopt', adopt: { nodeId, empty: false, epoch } })
    this.pass(MINUTE_MS)
  }

  /** Returns what makes `backup restore` fail. */
  get failure(): string | undefined {
    const known = { volume: this.volume(), nodeIds: [], services: [] }
    return describeVolume(this.view, known, this.wallMs).OtherCode
  }

  get databases(): readonly (string | undefined)[] {
    return this.starts.filter((each) => each.startsWith('db')).map((each) => each.split(' ')[1])
  }

  /** A copy keeps its code under a new epoch. That of a move gets it from the order. */
  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    const isTaken =
      order.kind === 'claim' || (order.kind === 'promote' && this.volume().operation !== undefined)
    const code = isTaken ? this.#code : order.code
    if (code !== '' && order.epoch !== 0)
      this.setNode(this.#describe(nodeId, [this.copyWith(code, 'live', order.epoch)]))
    super.finish(nodeId, order, said)
  }

  #describe(nodeId: string, copies: readonly NodeCopy[]) {
    const own = holding(...copies.filter(({ kind }) => kind === 'live').map(({ name }) => name))
    return volumeNode(nodeId, { ...SUPPORT, ...own, backupSets: true, listsCopies: true, copies })
  }
}

function withOtherCode(): Swarm {
  const swarm = new Swarm().restore(['n1'])
  return swarm.comeBack('n1', swarm.copyWith('later'))
}

test('a home gets the code of its stack, and its mirror gets the code that the home has noted', () => {
  const swarm = new Swarm()
  const former = swarm.code
  swarm.comeBack('n1', swarm.copyWith(former))

  swarm.deploy('v2', SHOP)

  expect(swarm.code).not.toBe(former)
  expect(swarm.orders('n1').homes).toMatchObject([{ code: swarm.code, requiresCode: false }])
  expect(swarm.orders('n2').mirrors).toMatchObject([{ code: former }])
})

describe('data that other code has used', () => {
  test.each<[string, (swarm: Swarm) => unknown, string]>([
    ['its home', (swarm) => swarm.restore(['n1']).comeBack('n1', swarm.copyWith('later')), 'n1'],
    [
      'its mirror',
      (swarm) => swarm.restore(['n2']).comeBack('n2', swarm.copyWith('later', 'standby')),
      'n2',
    ],
    ['the host of the restore', (swarm) => swarm.restore([], [swarm.copyWith('later')]), 'new'],
  ])('gets no task if it has survived on %s', (_name, restore, nodeId) => {
    const swarm = new Swarm()

    restore(swarm)

    expect([swarm.databases, swarm.where('shop_db')]).toEqual([[], []])
    expect(swarm.failure).toMatch(REFUSAL)
    expect(swarm.failure).toContain(`'tsswarm volume adopt data ${nodeId}'`)
    expect(swarm.reasons('shop_db')).toEqual([swarm.failure])
    expect(swarm.orders(nodeId).homes).toMatchObject([{ code: swarm.code, requiresCode: true }])
  })

  test('is not accepted by the choice of its copy', () => {
    const swarm = new Swarm()
    const copy = swarm.copyWith('later')
    swarm.restore([]).comeBack('n1', copy)
    swarm.starts.length = 0

    swarm.adopt('n1', copy.epoch)

    expect([swarm.volume().nodeId, swarm.databases]).toEqual(['n1', []])
    expect(swarm.failure).toMatch(REFUSAL)
  })

  test('gets the restored code when a user accepts it', () => {
    const swarm = withOtherCode()

    swarm.adopt('n1')

    expect([swarm.databases, swarm.failure]).toEqual([['v1'], undefined])
  })

  test('gets only the new code from a deployment, although that waits for a checkpoint', () => {
    const swarm = withOtherCode()

    swarm.slow.add('hold')
    swarm.deploy('v2', SHOP)
    swarm.pass(5_000)
    swarm.mend(10 * MINUTE_MS)

    expect([swarm.databases, swarm.volume().restoredCode]).toEqual([['v2'], ''])
  })

  test('goes on waiting after a deployment of the restored code', () => {
    const swarm = withOtherCode()

    swarm.deploy('v1', { ...SHOP, web: { mounts: [], replicas: 2 } })
    swarm.pass(10 * MINUTE_MS)

    expect(swarm.databases).toEqual([])
  })

  test('waits again if the deployment is rolled back', () => {
    const swarm = withOtherCode()

    swarm.deploy('v2', SHOP)
    swarm.deploy('v1', SHOP)
    swarm.pass(10 * MINUTE_MS)

    expect(swarm.databases).not.toContain('v1')
    expect(swarm.failure).toMatch(REFUSAL)
  })

  test('keeps that code in its backups', () => {
    const swarm = withOtherCode()

    expect(getPresentMarks(swarm.view, swarm.volume()).code).toBe('later')
  })

  test('stays away from the revision to which the restore has returned', () => {
    const swarm = new Swarm()
    swarm.unsaved.add('data')
    swarm.deploy('v2', SHOP)
    swarm.pass(5 * MINUTE_MS)
    const copy = swarm.copyWith(swarm.code)
    swarm.restore([]).comeBack('n1', copy)
    expect(swarm.databases).toEqual(['v1'])

    swarm.adopt('n1', copy.epoch)

    expect(swarm.where('shop_db')).toEqual([])
  })
})

test.each([
  ['the restored code', true],
  ['a release that notes no code', false],
])('data that %s has used goes on by itself', (_name, isNoted) => {
  const swarm = new Swarm().restore(['n1'])

  swarm.comeBack('n1', swarm.copyWith(isNoted ? swarm.code : ''))

  expect([swarm.where('shop_db'), swarm.failure]).toEqual([['n1'], undefined])
})

test('a restored swarm can roll its own deployment back', () => {
  const swarm = new Swarm().restore(['n1'])
  swarm.comeBack('n1', swarm.copyWith(swarm.code))

  swarm.deploy('v2', SHOP)
  swarm.put(volumeNode('n1', { ...SUPPORT, copies: [swarm.copyWith(swarm.code)] }))
  swarm.deploy('v1', SHOP)
  swarm.pass(10 * MINUTE_MS)

  expect([swarm.where('shop_db'), swarm.databases.at(-1)]).toEqual([['n1'], 'v1'])
})
