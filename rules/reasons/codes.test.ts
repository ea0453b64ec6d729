/** Tests reason codes. */
import { expect, test } from 'vitest'
import { SwarmError, withErrorContext } from '../../lib/errors.ts'
import { decodeTaskStatus, emptyTaskStatus, encodeTaskStatus } from '../../proto/gen/objects.ts'
import {
  findDetail,
  findHold,
  hasReason,
  isProblemWarning,
  limitWarningReasons,
  newChanges,
  newError,
  newFacts,
  newMessage,
  newNote,
  newWarningReasons,
  toCodedError,
} from './codes.ts'

test('a code counts whatever the words are, also after it was stored', () => {
  const said = newError('the program needed too much', ['out-of-memory'], 'limit')
  const stored = decodeTaskStatus(
    encodeTaskStatus({ ...emptyTaskStatus, ...said, message: 'ended' }),
  )

  expect(findDetail(stored, 'out-of-memory')).toBe('limit')
  expect(hasReason(newChanges(['went back', 'env A'], ['rollback']), 'rollback')).toBe(true)
  expect(findHold(newNote('later', ['held-by-update']))).toBe('update')
})

test('the words do not count beside a code', () => {
  const said = newError('dockerexec: unhealthy container: a worker was OOM killed', ['unhealthy'])

  expect(hasReason(said, 'out-of-memory')).toBe(false)
})

test('a code no longer counts once its text was replaced', () => {
  const paused = newMessage('update paused on request', ['paused-on-request'])
  const resumed = { ...paused, message: 'update in progress' }

  expect(hasReason(resumed, 'paused-on-request')).toBe(false)
  expect(hasReason({ ...paused, message: '' }, 'paused-on-request')).toBe(false)
})

test('a thrown error keeps its code when it gets a context', () => {
  const facts = newFacts('no-bind-source', '/srv')
  const prepare = (): unknown => {
    try {
      return withErrorContext('mount 1', () => {
        throw new SwarmError('invalid-argument', 'it is gone', { facts })
      })
    } catch (error) {
      return error
    }
  }

  expect(toCodedError(prepare())).toEqual(
    newError('mount 1: it is gone', ['no-bind-source'], '/srv'),
  )
  expect(toCodedError(new Error('other'))).toEqual(newError('other'))
})

test('a warning keeps its code, and a node can store no other text beside it', () => {
  const own = newWarningReasons({ 'no-task-network': '', 'broken-containerd': 'it crashes' })
  const reported = [...own, ...own].map((each) => ({ ...each, detail: 'more' }))

  const kept = limitWarningReasons([{ codes: ['other'], textChecksum: 1, detail: '' }, ...reported])

  expect(kept).toEqual(own)
  expect(['it crashes', 'other'].map((text) => isProblemWarning(text, kept))).toEqual([true, false])
})
