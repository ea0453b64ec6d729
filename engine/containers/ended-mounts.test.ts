/**
 * Tests reading files from the mounts of an exited container, as `docker cp` does. The client can
 * read the mounted files, but no other files on the node.
 */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { readTar } from '../../lib/io/tar.ts'
import type { OciMount } from '../containerd/spec/oci.ts'
import { O_PATH, openInRoot } from '../files/open-in-root.ts'
import { pack } from '../files/pack.ts'
import { EndedMounts } from './ended-mounts.ts'

let top: string
/** The root folder with the container's own files. */
let root: string
let mounts: EndedMounts

function write(path: string, text: string): void {
  mkdirSync(dirname(join(top, path)), { recursive: true })
  writeFileSync(join(top, path), text)
}

function bind(destination: string, source: string, kind = 'rbind'): OciMount {
  return { destination, type: 'bind', source: join(top, source), options: [kind] }
}

beforeEach(async () => {
  top = realpathSync(mkdtempSync(join(tmpdir(), 'tsswarm-ended-')))
  root = join(top, 'root')
  for (const path of ['data', 'run', 'srv', 'tmp', 'secret', 'away', 'etc'])
    mkdirSync(join(root, path), { recursive: true })
  symlinkSync('run', join(root, 'link'))
  write('root/run/app/under', 'hidden')
  write('root/etc/hosts', '')
  write('volumes/named/db/_data/deep/row', 'in a volume')
  symlinkSync('/srv/page', join(top, 'volumes/named/db/_data/out'))
  write('host/page', 'of the node')
  write('host/app/pid', '7')
  write('real/hosts', 'names')
  write('host/secret/key', 'SECRET')
  symlinkSync('host', join(top, 'moved'))
  symlinkSync('real', join(top, 'tasks'))
  const store = {
    open: async (path: string): Promise<FileHandle | undefined> =>
      path.endsWith('/_data') ? open(path, O_PATH) : undefined,
  }
  mounts = new EndedMounts({ store, taskDirectory: join(top, 'tasks') })
  await mounts.register(root, [
    { destination: '/tmp', type: 'tmpfs', source: 'tmpfs', options: [] },
    bind('/data', 'volumes/named/db/_data'),
    bind('/srv', 'host'),
    bind('/link/app', 'host/app'),
    bind('/etc/hosts', 'tasks/hosts'),
    bind('/secret', 'host/secret', 'bind'),
    bind('/away', 'moved/secret'),
  ])
})

afterEach(() => rmSync(top, { recursive: true }))

async function list(path: string): Promise<Readonly<Record<string, string>>> {
  const { find: findMounted } = mounts
  const found = await openInRoot(root, path, { isLastFollowed: true, findMounted })
  const files: Record<string, string> = {}
  try {
    mounts.requireAvailable(found.path)
    for await (const { entry, data } of readTar(
      pack(found.handle, { ...found, name: 'it', findMounted }),
    )) {
      let text = ''
      for await (const piece of data) text += Buffer.from(piece).toString()
      if (entry.kind === 'file') files[entry.name] = text
    }
  } finally {
    await found.handle.close()
  }
  return files
}

test.each([
  ['/data/deep', { 'it/row': 'in a volume' }],
  ['/srv/page', { it: 'of the node' }],
  ['/etc/hosts', { it: 'names' }],
  // Symbolic links must resolve as they would in the container. `/run/app` was mounted as
  // `/link/app`, and `/link` points to `/run`. `/data/out` is a link into another mount.
  ['/run/app', { 'it/pid': '7' }],
  ['/data/out', { it: 'of the node' }],
  ['/data/../data/../../data/deep/row', { it: 'in a volume' }],
])('the path %s contains %j', async (path, files) => {
  expect(await list(path)).toEqual(files)
})

test('a folder contains its submounts, except those whose contents are gone', async () => {
  expect(await list('/')).toEqual({
    'it/data/deep/row': 'in a volume',
    'it/etc/hosts': 'names',
    'it/run/app/pid': '7',
    'it/srv/page': 'of the node',
    'it/srv/app/pid': '7',
    'it/srv/secret/key': 'SECRET',
  })
})

test.each([
  ['memory', '/tmp'],
  ['a secret', '/secret'],
  ['a source behind a link, which a container may have put there', '/away'],
])('reading %s fails because the mount is gone', async (_what, path) => {
  await expect(list(path)).rejects.toThrow(`${path} is on a mount (${path}) that exists only while`)
})
