/** Writes to a mirrored volume without syncing, with the real storage daemons and the real syncer. */
import { execFileSync } from 'node:child_process'
import { realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { findProcesses, isAlive, kill } from '../../deploy/quickstart/processes.ts'
import { toDeviceFolder } from '../../engine/volumes/blocks/device-stat.ts'
import { readText } from '../../lib/io/read-text.ts'
import { UNSYNCED_MS } from '../../rules/data/unsynced.ts'
import { killStorage, newPair, takeOver } from './mirror-pair.ts'
import { NAME, sh, type VolumeNode } from './volume-nodes.ts'

/** This is far below the kernel's own 30 s, and leaves room for a busy machine. */
const SOON = { timeout: 10_000, interval: 50 }
const SLOW = { timeout: 30_000, interval: 50 }

const MAP = `import mmap, sys
file = open(sys.argv[1], "r+b"); page = mmap.mmap(file.fileno(), 0); page[:6] = b"mapped"`

function listSyncers({ directory }: VolumeNode): readonly number[] {
  return findProcesses([join(directory, '../run')]).filter((pid) =>
    readText(`/proc/${pid}/cmdline`).includes('sync-worker'),
  )
}

/** Reads a file from the mirror's blocks, with no help from its journal. */
function readOnMirror({ directory }: VolumeNode, name: string): string {
  return sh(directory, `debugfs -c -R 'cat data/${name}' blocks/db/*/image 2>/dev/null | head -c 6`)
}

/** Waits until the device has had no request, not even a flush, for three periods of the syncer. */
async function untilIdle({ files }: VolumeNode): Promise<void> {
  const read = (): string => readText(`${toDeviceFolder(statSync(realpathSync(files)).dev)}/stat`)
  const isIdle = async (): Promise<boolean> => {
    const before = read()
    await delay(1.5 * UNSYNCED_MS)
    return before !== '' && read() === before
  }
  await expect.poll(isIdle, SLOW).toBe(true)
}

test('each kind of unsynced write wakes an idle volume and reaches its mirror, also without a daemon', async () => {
  const { a, b } = await newPair()
  await a.data.close()
  const writes = {
    newone: () => a.sh('printf newone >file'),
    inside: () => a.sh('printf inside | dd of=file conv=notrunc status=none'),
    mapped: () => execFileSync('python3', ['-c', MAP, join(a.files, 'file')]),
  }

  for (const [text, write] of Object.entries(writes)) {
    await untilIdle(a)
    write()
    await expect.poll(() => readOnMirror(b, 'file'), SOON).toBe(text)
  }

  killStorage(a, 'front')
  await takeOver(b, 'first')
  expect(b.sh('cat file')).toBe('mapped')
})

test('a volume that is mounted without a syncer gets one, which ends after the last unmount', async () => {
  const { a, b } = await newPair()
  const [first = 0] = listSyncers(a)
  kill(first)
  await expect.poll(() => isAlive(first), SLOW).toBe(false)

  a.sh('printf orphan >file')

  await expect.poll(() => readOnMirror(b, 'file'), SOON).toBe('orphan')
  await a.data.shutDown()
  await expect.poll(() => listSyncers(a), SLOW).toEqual([])
})

test('a home reports the time for which writes wait for a slow mirror', async () => {
  const { a, b } = await newPair()
  const readBoundMs = async (): Promise<number> =>
    (await a.data.describe()).lateSyncs.get(NAME) ?? UNSYNCED_MS
  sh(b.directory, 'kill -STOP $(cat ../run/blocks/*/server*.pid)')

  a.sh('printf waited >file')

  await expect.poll(readBoundMs, SLOW).toBeGreaterThanOrEqual(4 * UNSYNCED_MS)
  sh(b.directory, 'kill -CONT $(cat ../run/blocks/*/server*.pid)')
  await expect.poll(() => readOnMirror(b, 'file'), SOON).toBe('waited')
  expect(await readBoundMs()).toBeGreaterThanOrEqual(4 * UNSYNCED_MS)
})
