/**
 * Tests which images a user may remove, by name and by id, with and without force. The conflicts
 * are the same as in Docker.
 */
import { expect, test } from 'vitest'
import { type NodeImage, UNNAMED } from '../runtime/node-image.ts'
import { planRemoval } from './image-removal.ts'

const ID = `sha256:${'ab'.repeat(32)}`
const digest = `sha256:${'cd'.repeat(32)}`
const web = 'docker.io/library/web:1'
const copy = 'ghcr.io/x/copy:1'
const pinned = `${web}@${digest}`
const unnamed = `${UNNAMED}@${digest}`
const running = { taskId: 'task-that-runs-now', isRunning: true }
const stopped = { taskId: 'task-that-has-ended', isRunning: false }

function newImage(names: readonly string[], users: NodeImage['users']): NodeImage {
  return {
    id: ID,
    names: names.map((name) => ({ name, digest })),
    users,
    isKept: false,
    parentId: '',
    createdMs: 0,
    labels: new Map(),
    layers: [],
  }
}

test.each([
  ['web:1', false, [web], [], [web]],
  ['web:1', false, [web, copy], [running], [web]],
  [`web@${digest}`, false, [web, copy], [], [web]],
  ['abab', false, [web], [], [web]],
  ['abab', false, [web, 'docker.io/library/web:2'], [], [web, 'docker.io/library/web:2']],
  ['abab', true, [web, copy], [], [web, copy]],
  ['abab', false, [web, unnamed], [], [web, unnamed]],
  ['web:1', false, [web, unnamed], [], [web, unnamed]],
  ['web:1', false, [web, pinned, unnamed], [], [web, pinned, unnamed]],
  ['web:1', false, [web, pinned, copy], [], [web, pinned]],
  ['web:1', false, [web, pinned, 'docker.io/library/web:2'], [running], [web]],
  [copy, false, [pinned, copy], [running], [copy]],
  ['web:1', true, [web], [stopped], [web]],
  ['abab', true, [web], [stopped], [web]],
])('%s is removed (force %s, names %j, users %j)', (reference, force, names, users, gone) => {
  const going = planRemoval(newImage(names, users), reference, { force })

  expect(going.map(({ name }) => name)).toEqual(gone)
})

test.each([
  ['abab', false, [web, copy], [], 'must be forced) - image is referenced in multiple repositor'],
  ['abab', false, [web], [stopped], 'must be forced) - image is being used by stopped container'],
  ['abab', false, [web], [running], 'cannot be forced) - image is being used by running container'],
  ['abab', true, [web], [running], 'cannot be forced) - image is being used by running container'],
  ['web:1', true, [web], [running], 'cannot be forced) - image is being used by running container'],
  ['web:1', false, [web], [stopped], 'unable to remove repository reference "web:1" (must force)'],
  ['web:1', false, [web, pinned], [running], 'unable to remove repository reference "web:1"'],
])('%s is not removed (force %s, names %j, users %j)', (reference, force, names, users, reason) => {
  const remove = (): unknown => planRemoval(newImage(names, users), reference, { force })

  expect(remove).toThrow(reason)
  expect(remove).toThrow(expect.objectContaining({ code: 'already-exists' }))
})
