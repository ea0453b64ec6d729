/** Tests how the backups of a repository enter timelines and plans. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyBackupOwner } from '../../proto/gen/backups.ts'
import { emptyBackupStatus, emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { CheckpointSwarm } from '../../test/checkpoint-swarm.ts'
import { planRewind } from './rewind-plan.ts'
import { getSubject, listBackups, listTroubles } from './subject.ts'
import { describeTimeline } from './timeline.ts'

test('a repository that does not answer becomes a warning before the request is late', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const backups = { ...emptyBackupStatus, succeededWallMs: 1 }
  const silent = { listBackups: () => new Promise<never>(() => undefined) }

  const listings = listBackups(silent, [{ ...emptySwarmVolume, name: 'db', backups }])
  await vi.advanceTimersByTimeAsync(20_000)

  expect(listTroubles(await listings)).toEqual([
    'the backups of volume db cannot be read: their repository has not answered in time',
  ])
})

test('backups of different instants have their own entries, and a time takes them only if that is accepted', async () => {
  const swarm = new CheckpointSwarm().protect().open({ db: { mounts: ['a', 'b', 'c'] } })
  swarm.take()
  swarm.pass(4 * MINUTE_MS)
  const toWallMs = (name: string): number => swarm.wallMs - 10_000 - 50_000 * 'abc'.indexOf(name)
  const listStored = async ({ name }: { readonly name: string }) => {
    const owner = { ...emptyBackupOwner, volumeId: swarm.volume(name).id }
    const marks = { owner, method: 'snapshot', isEmpty: false, stack: undefined } as const
    return {
      nodeId: '',
      repository: '',
      backups: [{ id: name.repeat(8), wallMs: toWallMs(name), bytes: 1, marks }],
    }
  }
  const backend = { listBackups: listStored }
  const subject = getSubject(swarm.view, 'stack', 'shop')
  const listings = await listBackups(backend, subject.volumes)

  const { Entries } = describeTimeline(swarm.view, subject, listings, swarm.wallMs)
  const Point = new Date(toWallMs('a')).toISOString().replace(/\.\d+/, '')
  const shared = await planRewind(backend, swarm, subject, { Point })
  const { Request } = await planRewind(backend, swarm, subject, { Point }, ['a', 'b', 'c'])

  const backups = Entries.filter(({ Kind }) => Kind === 'backup')
  expect(backups.map(({ Volumes }) => Volumes)).toEqual([['a'], ['b'], ['c']])
  expect(new Set(shared.Request.Sources.map(({ Checkpoint }) => Checkpoint))).toEqual(
    new Set([swarm.state('a').points.find(({ cause }) => cause === 'request')?.id]),
  )
  expect(Request.Sources.map(({ Backup }) => Backup?.[0])).toEqual(['a', 'b', 'c'])
})
