/**
 * An older manager encodes the fields that it does not know after its own. If a new field had a
 * lower number than an old one, the managers of two versions would get different digests.
 */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import protobuf from 'protobufjs'
import { expect, test } from 'vitest'
import { LAST_RELEASE } from '../test/released-tree.ts'

function git(...args: readonly string[]): string {
  return execFileSync('git', args, { cwd: import.meta.dirname, encoding: 'utf8' })
}

function listMessages(text: string): readonly protobuf.Type[] {
  const { nestedArray } = protobuf.parse(text).root.define('tsswarm')
  return nestedArray.filter((each) => each instanceof protobuf.Type)
}

test('each new field has a higher number than the released fields of its message', () => {
  const files = git('ls-tree', '--name-only', LAST_RELEASE)
    .split('\n')
    .filter((name) => name.endsWith('.proto'))
  const released = files.flatMap((name) => listMessages(git('show', `${LAST_RELEASE}:./${name}`)))
  const present = files.flatMap((name) =>
    listMessages(readFileSync(join(import.meta.dirname, name), 'utf8')),
  )

  const misplaced = present.flatMap(({ name, fieldsArray }) => {
    const ids = released.find((each) => each.name === name)?.fieldsArray.map(({ id }) => id) ?? []
    return fieldsArray
      .filter(({ id }) => !ids.includes(id) && id < Math.max(...ids))
      .map((field) => `${name}.${field.name}`)
  })

  expect(released.length).toBeGreaterThan(100)
  expect(misplaced).toEqual([])
})
