/** Tests that downloading or unpacking an image stops when a limit is exceeded. */
import { expect, test } from 'vitest'
import { SwarmError } from '../../../../lib/errors.ts'
import { refuseFullDisk, unlessRefused } from './limits.ts'

const full = new SwarmError('resource-exhausted', 'full')
const forever = new AbortController().signal

test('unlessRefused does not start refused work', async () => {
  let isBegun = false
  const work = unlessRefused(
    async () => full,
    forever,
    async () => {
      isBegun = true
    },
  )

  await expect(work).rejects.toBe(full)
  expect(isBegun).toBe(false)
})

test('unlessRefused cancels running work with the reason', async () => {
  let isFull = false
  const work = unlessRefused(
    async () => (isFull ? full : undefined),
    forever,
    async (signal) => {
      isFull = true
      await new Promise((_, reject) => signal.addEventListener('abort', reject))
    },
  )

  await expect(work).rejects.toBe(full)
})

test('unlessRefused discards a result that is refused at the end', async () => {
  let looks = 0
  const refuse = async (): Promise<SwarmError | undefined> => (++looks > 1 ? full : undefined)

  await expect(unlessRefused(refuse, forever, async () => 'done')).rejects.toBe(full)
})

test('a disk counts as full if less than the minimum is free', async () => {
  const refusal = await refuseFullDisk('web:1', '/', { freeBytesMin: 2 ** 60 })

  expect(refusal?.message).toMatch(/^no space left for web:1: \d+ bytes are free in \/$/)
  expect(await refuseFullDisk('web:1', '/', { freeBytesMin: 0 })).toBeUndefined()
})
