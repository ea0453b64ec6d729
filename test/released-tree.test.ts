/**
 * The upgrade tests need the released version's commit. This file checks that they fail with a
 * helpful message if the git clone does not have that commit.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { makeReleasedTree } from './released-tree.ts'

test('a clone without the released commit is refused, with the command that gets it', () => {
  const folder = mkdtempSync(join(tmpdir(), 'released-'))
  try {
    execFileSync('git', ['init', '--quiet', folder])

    expect(() => makeReleasedTree('5cd770a', folder)).toThrow(
      /lacks the released commit 5cd770a: get it with `git fetch --unshallow`/,
    )
  } finally {
    rmSync(folder, { recursive: true })
  }
})
