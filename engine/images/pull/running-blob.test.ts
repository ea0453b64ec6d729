/**
 * Tests that an image blob can be read while it is still downloading. A folder stands in for
 * containerd's store.
 */
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { RunningBlob } from './running-blob.ts'

const store = mkdtempSync(join(tmpdir(), 'running-blob-'))
const { signal } = new AbortController()

afterAll(() => rmSync(store, { recursive: true }))

/**
 * Creates the files that containerd creates when it starts to store a blob. Returns the path of the
 * data file.
 */
function beginWrite(digest: string): string {
  const folder = join(store, 'ingest', digest)
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'ref'), `tsswarm/1/blob-${digest}`)
  writeFileSync(join(folder, 'data'), '')
  return join(folder, 'data')
}

async function textOf(chunks: AsyncIterable<Uint8Array> | undefined): Promise<string> {
  if (chunks === undefined) throw new Error('the blob can be read')
  let text = ''
  for await (const chunk of chunks) text += Buffer.from(chunk).toString()
  return text
}

test('a reader gets the data as it arrives, also after the file was moved', async () => {
  const blob = new RunningBlob('sha256:a', 9)
  const file = beginWrite('sha256:a')
  expect(await blob.follow(store, 0, signal)).toBeUndefined()
  appendFileSync(file, 'abc')
  blob.advance(3)
  const all = textOf(await blob.follow(store, 0, signal))
  const rest = textOf(await blob.follow(store, 2, signal))
  appendFileSync(file, 'def')
  blob.advance(6)
  appendFileSync(file, 'ghi')
  renameSync(file, join(store, 'blob'))
  blob.end('complete')

  expect(await all).toBe('abcdefghi')
  expect(await rest).toBe('cdefghi')
})

test('a reader fails if the download fails', async () => {
  const blob = new RunningBlob('sha256:b', 9)
  appendFileSync(beginWrite('sha256:b'), 'abc')
  blob.advance(3)
  const all = textOf(await blob.follow(store, 0, signal))
  blob.end('failed')

  await expect(all).rejects.toMatchObject({ code: 'unavailable', retriable: true })
})

test('a reader that leaves before the first data closes the file', async () => {
  const blob = new RunningBlob('sha256:d', 9)
  const file = beginWrite('sha256:d')
  appendFileSync(file, 'abc')
  blob.advance(3)
  const listOpen = () =>
    readdirSync('/proc/self/fd')
      .map((fd) => `/proc/self/fd/${fd}`)
      .filter((link) => existsSync(link) && readlinkSync(link) === file)

  const chunks = await blob.follow(store, 0, signal)
  expect(listOpen()).toHaveLength(1)
  await chunks?.return()
  expect(listOpen()).toEqual([])
})

test('without the folder of the store there is nothing to read', async () => {
  const blob = new RunningBlob('sha256:c', 9)
  blob.advance(3)

  expect(await blob.follow(join(store, 'other'), 0, signal)).toBeUndefined()
})
