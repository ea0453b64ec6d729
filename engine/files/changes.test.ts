/** Tests which container files are reported as added, changed or removed. */
import { chmod, cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { listChanges } from './changes.ts'

test('only files that the container modified are listed as changes', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'tsswarm-changes-'))
  const [image, whole] = [join(folder, 'image'), join(folder, 'whole')]
  await mkdir(join(image, 'etc/deep'), { recursive: true })
  for (const name of ['etc/kept', 'etc/gone', 'etc/deep/changed', 'top'])
    await writeFile(join(image, name), name)
  await cp(image, whole, { recursive: true, preserveTimestamps: true })
  await rm(join(whole, 'etc/gone'))
  await writeFile(join(whole, 'etc/deep/changed'), 'longer than before')
  await chmod(join(whole, 'top'), 0o600)
  await mkdir(join(whole, 'new/inner'), { recursive: true })
  // The node creates these files and folders in every container, so they do not count as changes.
  await mkdir(join(whole, 'proc'))
  await writeFile(join(whole, 'etc/hosts'), '')

  const changes = await listChanges({ image, whole, written: undefined })
  expect(changes.map(({ path, kind }) => `${kind} ${path}`)).toEqual([
    ...['modified /etc', 'modified /etc/deep', 'modified /etc/deep/changed'],
    ...['deleted /etc/gone', 'added /new', 'added /new/inner', 'modified /top'],
  ])
  await rm(folder, { recursive: true })
})
