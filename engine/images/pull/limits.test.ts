/** Tests that downloading or unpacking an image stops when a limit is exceeded. */
import { expect, test } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { findDiskFullError, runWithLimitCheck } from './limits.ts'

const full = new SwarmError('resource-exhausted', 'full')
const forever = new AbortController().signal

test('runWithLimitCheck does not start work if the check fails', async () => {
  let isBegun = false
  const work = runWithLimitCheck(
    async () => full,
    forever,
    async () => {
      isBegun = true
    },
  )

  await expect(work).rejects.toBe(full)
  expect(isBegun).toBe(false)
})

test('runWithLimitCheck cancels running work with the reason', async () => {
  let isFull = false
  const work = runWithLimitCheck(
    async () => (isFull ? full : undefined),
    forever,
    async (signal) => {
      isFull = true
      await new Promise((_, reject) => signal.addEventListener('abort', reject))
    },
  )

  await expect(work).rejects.toBe(full)
})

test('runWithLimitCheck discards the result if the final check fails', async () => {
  let looks = 0
  const refuse = async (): Promise<SwarmError | undefined> => (++looks > 1 ? full : undefined)

  await expect(runWithLimitCheck(refuse, forever, async () => 'done')).rejects.toBe(full)
})

test('a disk counts as full if less than the minimum is free', async () => {
  const refusal = await findDiskFullError('web:1', '/', { freeBytesMin: 2 ** 60 })

  expect(refusal?.message).toMatch(/^no space left for web:1: \d+ bytes are free in \/$/)
  expect(await findDiskFullError('web:1', '/', { freeBytesMin: 0 })).toBeUndefined()
})
