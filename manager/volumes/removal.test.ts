/** Tests that the managers keep the files of a removed volume for seven days. */
import { expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyCaller } from '../../proto/gen/control.ts'
import { emptyMount } from '../../proto/gen/specs.ts'
import {
  emptyImportedFiles,
  emptyVolumeImport,
  emptyVolumeRestore,
} from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, specOf } from '../../test/volume-swarm.ts'
import { CLUSTER_VERSION } from '../model/cluster-version.ts'
import { findVolume } from '../model/volumes/homes.ts'
import { withMovedFolders } from '../model/volumes/moved-folders.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { planRelease } from './release.ts'
import { withLabels } from './removal.ts'
import { handleVolumeChange } from './requests.ts'

const DISCARD = { kind: 'discard', discard: { nodeId: '', epoch: 0 } } as const
const ADOPT = { kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } } as const

/** Its volume has its home on n1 and a standby, and no service any more. */
class Swarm extends ListingSwarm {
  constructor() {
    super()
    this.protect().use()
  }

  use(): void {
    this.create('db')
    this.pass(2 * MINUTE_MS)
    this.remove('db')
  }

  removeVolume(): this {
    let awaitedId = this.askToRemove()
    while (awaitedId !== '') awaitedId = this.askToRemove(awaitedId)
    return this
  }

  /** Sends the home's request. Returns the id of the backup that it must wait for. */
  askToRemove(awaitedId = ''): string {
    const request = planRelease(this.view, this.volume().nodeId, 'data', {
      canWait: true,
      awaitedId,
    })
    return this.ask(defined(request, 'it asks').action).id ?? ''
  }

  listFiles(): readonly string[] {
    return ['n1', 'n2', 'n3'].flatMap((id) => this.copies(id).map(({ kind }) => `${id} ${kind}`))
  }
}

test("the home's files stay for seven days, and are no problem", () => {
  const swarm = new Swarm().removeVolume()

  swarm.pass(7 * DAY_MS - HOUR_MS)
  expect(swarm.listFiles()).toEqual(['n1 kept'])
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toEqual([])
  swarm.pass(2 * HOUR_MS)

  expect([swarm.listFiles(), [...swarm.view.volumes.list()]]).toEqual([[], []])
})

test('a removal right after that of the last service makes the last backup first', () => {
  const swarm = new Swarm()
  const { wallMs } = swarm

  const { nodeId, backups } = swarm.removeVolume().volume()

  expect(nodeId).toBe('')
  expect(backups?.succeededWallMs).toBeGreaterThanOrEqual(wallMs)
})

test('a removal waits for the backup that is under way, and makes no other', () => {
  const swarm = new Swarm()
  swarm.held.add('backup')
  swarm.pass(MINUTE_MS)
  const { id } = defined(swarm.volume().operation, 'the last backup has begun')

  expect([swarm.askToRemove(), swarm.askToRemove(id)]).toEqual([id, id])
  swarm.release()

  expect([swarm.askToRemove(id), swarm.volume().nodeId]).toEqual(['', ''])
})

test('a removal stops if its last backup fails, and tries again the next time', () => {
  const swarm = new Swarm()
  swarm.failing.set('backup', 'the repository is gone')

  expect(() => swarm.removeVolume()).toThrow(/the repository is gone.*--accept-loss data/)
  expect(swarm.volume().nodeId).toBe('n1')
  swarm.failing.clear()

  expect(swarm.removeVolume().volume().nodeId).toBe('')
})

test('a user who accepts the loss need not wait for a backup that hangs', () => {
  const swarm = new Swarm()
  swarm.held.add('backup')
  swarm.askToRemove()
  const request = defined(planRelease(swarm.view, 'n1', 'data'), 'it asks')
  const { now, wallMs, random } = swarm
  const context = { now, wallMs, random, caller: emptyCaller, managers: [] }

  expect(() => handleVolumeChange(swarm.view, request, context)).toThrow('its last backup first')
  swarm.write(
    handleVolumeChange(swarm.view, request, { ...context, acceptedLosses: ['data'] }).changes,
  )

  expect(swarm.volume()).toMatchObject({ nodeId: '', operation: undefined })
})

test('a discard frees the room at once', () => {
  const swarm = new Swarm().removeVolume()

  swarm.ask(DISCARD)

  expect([swarm.listFiles(), findVolume(swarm.view, 'data')]).toEqual([[], undefined])
})

test('an adoption brings the volume back with its settings, even at the last moment', () => {
  const swarm = new Swarm()
  const { epoch, settings } = swarm.volume()
  swarm.removeVolume().pass(7 * DAY_MS - HOUR_MS)
  swarm.held.add('claim')

  swarm.ask(ADOPT)
  swarm.pass(2 * HOUR_MS)
  expect(swarm.volume().copies).toMatchObject([{ isDiscarded: false }])
  swarm.release()

  expect(swarm.answered.findLast(({ kind }) => kind === 'claim')?.claim?.fromEpoch).toBe(epoch)
  expect(swarm.volume()).toMatchObject({ nodeId: 'n1', copies: [], settings })
})

test('a new volume of that name begins empty, spares the earlier backups, and can be removed too', () => {
  const swarm = new Swarm().removeVolume()
  const former = swarm.answered.findLast(({ kind }) => kind === 'backup')?.owner

  swarm.use()

  expect(swarm.answered.findLast(({ kind }) => kind === 'claim')?.claim?.fromEpoch).toBe(0)
  expect(swarm.answered.findLast(({ kind }) => kind === 'backup')?.owner).not.toEqual(former)
  expect(listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)).toEqual([])
  expect(swarm.removeVolume().listFiles().join()).toMatch(/^n\d kept,n\d kept$/)
})

test('a removal that is repeated changes nothing, and one of a mounted volume is refused', () => {
  const swarm = new Swarm()
  swarm.held.add('tidy')
  const before = swarm.removeVolume().volume()

  swarm.ask(planRelease(swarm.view, 'n1', 'data')?.action)
  expect(swarm.volume()).toEqual(before)

  swarm.release()
  swarm.create('db')
  expect(() => swarm.removeVolume()).toThrow('a service mounts')
})

const SHOP = new Map([[STACK_LABEL, 'shop']])
const MOVED = { ...emptyImportedFiles, folder: '/srv/db', replacesFolder: true }

function removeMovedFolder(): Swarm {
  const swarm = new Swarm()
  const object = { ...swarm.volume(), labels: SHOP, imported: MOVED }
  swarm.write([{ kind: 'update', table: 'volumes', object }])
  return swarm.removeVolume()
}

test('a volume takes the place of its folder again after an adoption, but not while it is removed', () => {
  const swarm = removeMovedFolder()
  const specs = [
    specOf('shop_db', { mounts: [{ ...emptyMount, type: 'bind', source: '/srv/db' }] }),
  ]
  const findSource = (): string | undefined =>
    withMovedFolders(swarm.view, 'shop', specs)[0]?.task?.container?.mounts[0]?.source

  expect(findSource()).toBe('/srv/db')
  swarm.ask(ADOPT)

  expect(findSource()).toBe('data')
})

test.each<[string, (swarm: Swarm) => void]>([
  [
    'a service',
    (swarm) => swarm.create('db', { spec: { annotations: { name: 'db', labels: SHOP } } }),
  ],
  ['an empty adoption', (swarm) => swarm.adopt('n2', 'empty')],
  ['an upload', (swarm) => swarm.ask({ kind: 'fill', fill: emptyVolumeImport })],
  [
    'a restore',
    (swarm) =>
      swarm.ask({ kind: 'restore', restore: { ...emptyVolumeRestore, sourceName: 'data' } }),
  ],
])('a volume that %s begins does not replace the folder of the removed one', (_, begin) => {
  const swarm = removeMovedFolder()

  for (const id of ['n1', 'n2', 'n3']) swarm.describe(id, { version: CLUSTER_VERSION })
  begin(swarm)
  swarm.pass(MINUTE_MS)

  expect(swarm.volume().nodeId).not.toBe('')
  expect(swarm.volume().imported?.replacesFolder).not.toBe(true)
})

test('a discard must name its copy if the files of a removed volume lie beside others', () => {
  const swarm = new Swarm()
  const { epoch } = swarm.volume()
  swarm.removeVolume().use()
  swarm.adopt('n1', 'empty')

  expect(() => swarm.ask(DISCARD)).toThrow(/removed volume.*--copy/)
  swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch } })
  swarm.ask(DISCARD)

  expect(swarm.volume().copies).toEqual([])
})

test.each([[['n1']], [[]]])(
  'a restore of the swarm with the survivors %j keeps a removed volume until its time',
  (survivors) => {
    const swarm = new Swarm().removeVolume()
    const { id, settings, copies } = swarm.volume()
    const listed = swarm.copies('n1')

    swarm.restore(survivors)
    for (const nodeId of survivors) {
      swarm.list(nodeId, listed)
      swarm.turn(nodeId, 'ready')
    }
    swarm.pass(HOUR_MS)

    const resting = { isRestoreDue: false, needsRestore: false, search: undefined, nodeId: '' }
    expect(swarm.volume()).toMatchObject({ id, settings, copies, ...resting })
    swarm.pass(7 * DAY_MS)
    expect(findVolume(swarm.view, 'data')).toBeUndefined()
  },
)

test.each([
  ['shop', ['dump']],
  ['blog', []],
])('the stack %s gets the backup command %j from a removed volume of shop', (stack, command) => {
  const swarm = new Swarm()
  swarm.set({ backup: backupTo({ command: ['dump'] }) })
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...swarm.volume(), labels: SHOP } }])
  const labels = new Map([[STACK_LABEL, stack]])

  swarm.removeVolume().create('db', { spec: { annotations: { name: 'db', labels } } })

  expect(swarm.volume().settings?.backup?.command).toEqual(command)
  expect(swarm.volume().copies).toMatchObject([{ removedLabels: SHOP }])
})

test('an adoption on the wrong node names the right one', () => {
  const swarm = new Swarm().removeVolume()

  expect(() => swarm.ask({ ...ADOPT, adopt: { ...ADOPT.adopt, nodeId: 'n3' } })).toThrow(
    "take the one on n1 with 'tsswarm volume adopt data n1 --copy 1'",
  )
})

test("an adoption names the removed copy on a node that has the new volume's standby", () => {
  const swarm = new Swarm().removeVolume()
  swarm.setAvailability('n3', 'drain')
  swarm.setAvailability('n1', 'pause')
  swarm.create('db')
  swarm.setAvailability('n1', 'active')
  swarm.pass(2 * MINUTE_MS)

  expect(() => swarm.ask(ADOPT)).toThrow(/promote data n1', or .*adopt data n1 --copy 1'/)
})

test('a backup follows an adoption', () => {
  const swarm = new Swarm().removeVolume()

  swarm.ask(ADOPT)
  swarm.pass(2 * MINUTE_MS)

  expect(swarm.volume().backups).toMatchObject({ isOfOtherData: false, owedWallMs: 0 })
})

test('a second owner takes no settings from a service that waits for the restore', () => {
  const swarm = new Swarm().removeVolume()
  swarm.held.add('restore')
  swarm.ask({ kind: 'restore', restore: { ...emptyVolumeRestore, sourceName: 'data' } })
  swarm.create('db')

  const labelled = withLabels(swarm.view, swarm.volume(), new Map([[STACK_LABEL, 'other']]))

  expect([labelled.nodeId, labelled.settings?.backup]).toEqual(['', expect.anything()])
})
