/** Tests that a silent repository does not keep a user from the checkpoints. */
import { expect, onTestFinished, test, vi } from 'vitest'
import { emptyBackupStatus, emptySwarmVolume } from '../../proto/gen/volumes.ts'
import { listBackups, listTroubles } from './subject.ts'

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
