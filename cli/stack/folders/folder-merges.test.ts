/** Tests that the user's changes reach a folder's volume, and that the service's changes stay. */

import { once } from 'node:events'
import {
  chmodSync,
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { request } from 'node:http'
import { text } from 'node:stream/consumers'
import { afterEach, expect, test, vi } from 'vitest'
import { listUncovered } from '../../../api/timeline/uncovered.ts'
import { MERGE_LABEL } from '../../../lib/docker/labels.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { SUMS_FILE } from '../../../rules/data/folder-merge.ts'
import { type CliResult, runCli } from '../../../test/cli-world.ts'
import { FolderNode } from '../../../test/folder-node.ts'
import { StackSwarm } from '../../../test/stack-swarm.ts'
import { reportJobs } from '../../../test/volume-world.ts'

const VOLUME = 'shop_dir.data'
const FILE = `services:
  web: { image: x, volumes: [./data:/web] }
  proxy: { image: x, volumes: ["./data/conf/site.conf:/site.conf:ro"] }`

let swarm: StackSwarm
let node: FolderNode
afterEach(() => swarm.close())

async function start(files: Readonly<Record<string, string>> = {}): Promise<void> {
  const usual = { 'data/a.php': 'a1', 'data/b.php': 'b1', 'data/conf/site.conf': 'c1' }
  swarm = await StackSwarm.start({ files: { 'compose.yaml': FILE, ...usual, ...files } })
  node = new FolderNode(swarm)
  expect(await run('deploy')).toMatchObject({ code: 0 })
}

function run(command: string, ...flags: readonly string[]): Promise<CliResult> {
  const usual = ['--resolve-image', 'never', '--file', swarm.pathOf('compose.yaml')]
  const args = ['stack', command, ...usual, ...(command === 'deploy' ? ['--detach'] : [])]
  return runCli(swarm.cli.host, [...args, ...flags, 'shop'], {
    onSleep: () => reportJobs(swarm.cli.backend),
  })
}

const at = (file: string): string => node.pathOf(VOLUME, file)
const read = (...files: readonly string[]): readonly string[] =>
  files.map((file) => (existsSync(at(file)) ? readFileSync(at(file), 'utf8') : 'absent'))
const labelOf = (key: string): string | undefined =>
  swarm.getService(key).spec?.task?.container?.labels.get(MERGE_LABEL)

/** Replaces the folder with a copy, as a fresh checkout has it. */
function checkOut(): void {
  renameSync(swarm.pathOf('data'), swarm.pathOf('old'))
  cpSync(swarm.pathOf('old'), swarm.pathOf('data'), { recursive: true })
}

test("the user's changes arrive, the service's stay, and only the services that see them restart", async () => {
  await start({ 'data/install.php': 'i' })
  writeFileSync(at('b.php'), 'by the service')
  writeFileSync(at('upload.png'), 'picture')
  rmSync(at('install.php'))
  chmodSync(at('a.php'), 0o660)
  checkOut()
  swarm.write({ 'data/a.php': 'a2', 'data/new/c.php': 'c' })
  symlinkSync('a.php', swarm.pathOf('data/link'))

  const plan = await run('plan')
  expect([plan.code, ...read('a.php')]).toEqual([2, 'a1'])
  const { code, out, err } = await run('deploy')

  expect(code, err).toBe(0)
  expect(read('a.php', 'new/c.php', 'b.php', 'upload.png', 'install.php')).toEqual([
    ...['a2', 'c'],
    ...['by the service', 'picture', 'absent'],
  ])
  expect([readlinkSync(at('link')), statSync(at('a.php')).mode & 0o777]).toEqual(['a.php', 0o660])
  expect(err).toContain(`./data updates volume ${VOLUME}: a.php, link, new, new/c.php`)
  expect(out.match(/service \w+: updated/g)).toEqual(['service shop_web: updated'])
  expect((await run('deploy')).out).toContain('nothing has changed')
})

test('a checkout without the folder keeps the files and the tasks', async () => {
  await start()
  swarm.write({ 'data/a.php': 'a2' })
  await run('deploy')
  const label = labelOf('web')
  rmSync(swarm.pathOf('data'), { recursive: true })

  expect((await run('deploy')).out).toContain('nothing has changed')
  expect([labelOf('web'), ...read('a.php')]).toEqual([label ?? 'a label', 'a2'])
})

test.each<readonly [string, () => void]>([
  ['changed', () => writeFileSync(at('a.php'), 'by the service')],
  ['deleted', () => rmSync(at('a.php'))],
])('a file that the service has %s too stops the deployment', async (_, change) => {
  await start()
  change()
  const [before] = read('a.php')
  swarm.write({ 'data/a.php': 'a2', 'data/b.php': 'b2' })

  const { code, err } = await run('deploy')

  expect([code, labelOf('web'), ...read('a.php', 'b.php')]).toEqual([1, undefined, before, 'b1'])
  expect(err).toMatch(/changed too: a\.php\..*--accept-loss shop_dir\.data/s)
  expect(await run('deploy', '--accept-loss', VOLUME)).toMatchObject({ code: 0 })
  expect(read('a.php', 'b.php')).toEqual(['a2', 'b2'])
})

test('a conflict ends when both files are the same, and later changes arrive again', async () => {
  await start()
  writeFileSync(at('a.php'), 'both')
  swarm.write({ 'data/a.php': 'both' })
  expect((await run('deploy')).out).toContain('nothing has changed')

  swarm.write({ 'data/a.php': 'a3' })

  expect([(await run('deploy')).code, ...read('a.php')]).toEqual([0, 'a3'])
})

test('a file that the service changes after the comparison stays', async () => {
  await start()
  swarm.write({ 'data/a.php': 'a2', 'data/b.php': 'b2' })
  node.onRequest = (step) => step === 'write' && writeFileSync(at('b.php'), 'late')

  const { code, err } = await run('deploy')

  expect([code, ...read('a.php', 'b.php')], err).toEqual([1, 'a1', 'late'])
  expect(err).toContain('b.php has changed since the comparison')
})

test('a deleted file stays in the volume, with one note', async () => {
  await start()
  rmSync(swarm.pathOf('data/a.php'))

  const notes = [await run('deploy'), await run('deploy')].map(({ err }) => err.includes('lacks 1'))

  expect([...notes, ...read('a.php')]).toEqual([true, false, 'a1'])
})

test('a file that is mounted by itself keeps its inode, and a new mode arrives', async () => {
  await start()
  const { ino } = statSync(at('conf/site.conf'))
  swarm.write({ 'data/conf/site.conf': '2' })
  chmodSync(swarm.pathOf('data/a.php'), 0o755)

  await run('deploy')

  expect([statSync(at('conf/site.conf')).ino, ...read('conf/site.conf')]).toEqual([ino, '2'])
  expect([statSync(at('a.php')).mode & 0o777, labelOf('proxy')]).toEqual([0o755, labelOf('web')])
})

test('the files of a database are never merged', async () => {
  const database = { 'data/pg/PG_VERSION': '17', 'data/pg/global/1': '1', 'data/app.db': '1' }
  await start(database)
  swarm.write({ 'data/pg/global/1': '2', 'data/pg/new': '2', 'data/app.db-wal': '2' })
  swarm.write({ 'data/a.php': 'a2' })

  const { code, err } = await run('deploy')

  expect([code, ...read('a.php', 'pg/global/1')], err).toEqual([0, 'a2', '1'])
  expect(read('pg/new', 'app.db-wal')).toEqual(['absent', 'absent'])
  expect(err).toContain('a program has written (app.db-wal, pg/new, pg/global/1)')
})

test('a link of the service cannot lead a file out of the volume', async () => {
  await start()
  mkdirSync(swarm.pathOf('outside'))
  symlinkSync(swarm.pathOf('outside'), at('new'))
  swarm.write({ 'data/new/c.php': 'c' })

  expect((await run('deploy')).code).toBe(1)
  await run('deploy', '--accept-loss', VOLUME)

  expect([existsSync(swarm.pathOf('outside/c.php')), ...read('new/c.php')]).toEqual([false, 'c'])
})

test('a refused deployment takes its files back, and the next one sends them again', async () => {
  await start()
  swarm.write({ 'data/a.php': 'a2', 'data/new/c.php': 'c' })
  node.onRequest = (step) => {
    if (step === 'write')
      vi.spyOn(swarm.cli.backend, 'write').mockRejectedValueOnce(new SwarmError('aborted', 'no'))
  }

  const { code, err } = await run('deploy')

  expect([code, ...read('a.php', 'new')], err).toEqual([1, 'a1', 'absent'])
  expect(err).toContain('the changed files of ./data were taken back')
  node.onRequest = () => undefined
  expect([(await run('deploy')).code, ...read('a.php', 'new/c.php')]).toEqual([0, 'a2', 'c'])
})

test('a volume without sums gets them from the folder that was uploaded', async () => {
  await start()
  rmSync(at(SUMS_FILE))
  writeFileSync(at('b.php'), 'by the service')
  expect((await run('deploy')).out).toContain('nothing has changed')

  swarm.write({ 'data/a.php': 'a2' })

  expect([(await run('deploy')).code, ...read('a.php', 'b.php')]).toEqual([
    0,
    'a2',
    'by the service',
  ])
})

test('without sums, any other folder stops at each file that differs', async () => {
  await start()
  for (const file of [SUMS_FILE, 'b.php']) rmSync(at(file))
  checkOut()
  swarm.write({ 'data/a.php': 'a2' })

  const { code, err } = await run('deploy')

  expect([code, ...read('a.php', 'b.php')]).toEqual([1, 'a1', 'absent'])
  expect(err).toContain('changed too: a.php, b.php.')
})

test('a home that is down stops only the deployment of a changed folder', async () => {
  await start()
  node.onRequest = () => {
    throw new SwarmError('unavailable', 'the node is down')
  }
  const same = await run('deploy')
  swarm.write({ 'data/a.php': 'a2' })

  expect([same.code, await run('deploy')]).toMatchObject([
    0,
    { code: 1, err: expect.stringContaining('cannot be compared with volume shop_dir.data') },
  ])
})

test('a folder of settings is writable, and its deleted files go, unless the service has changed them', async () => {
  await start({ 'conf/a.conf': 'a', 'conf/sub/b.conf': 'b', 'conf/c.conf': 'c' })
  swarm.write({ 'compose.yaml': `${FILE}\n  mail: { image: x, volumes: [./conf:/etc/mail] }` })
  const list = (): readonly string[] =>
    globSync('**/*', { cwd: node.pathOf('shop_dir.conf') }).toSorted()
  expect((await run('deploy')).err).toContain('if the service only reads it, add :ro')
  for (const name of ['c.conf', 'made.conf']) writeFileSync(node.pathOf('shop_dir.conf', name), '!')

  rmSync(swarm.pathOf('conf/sub'), { recursive: true })
  expect((await run('deploy')).out).toContain('shop_mail: updated')
  rmSync(swarm.pathOf('conf/c.conf'))
  expect((await run('deploy')).err).toContain('changed too: c.conf.')

  expect(list()).toEqual(['a.conf', 'c.conf', 'made.conf'])
})

test('a rollback takes the last merge back, and says so if it cannot', async () => {
  await start()
  const rollBack = (revision: number) =>
    swarm.cli.run('stack', 'rollback', '--detach', '--revision', String(revision), 'shop')
  for (const text of ['a2', 'a3']) {
    swarm.write({ 'data/a.php': text })
    await run('deploy')
  }
  const { volumes } = swarm.view()
  const subject = { kind: 'stack', name: 'shop', volumes: [...volumes.list()] } as const
  expect(listUncovered(swarm.view(), subject, 2)).toEqual([
    'the files that revision 3 has merged into the folders of shop_web',
  ])

  expect([(await rollBack(2)).code, ...read('a.php')]).toEqual([0, 'a2'])
  expect((await rollBack(1)).err).toContain('may be left in volume shop_dir.data')
  expect((await rollBack(3)).err).toContain('shop_web keep their present files')
})

test('a merge that breaks off is taken back', async () => {
  await start()
  // Nothing can be written beside this folder, because its name is that of the unfinished file.
  mkdirSync(at(`conf/${SUMS_FILE}.new`))
  swarm.write({ 'data/a.php': 'a2', 'data/conf/new.conf': 'c' })

  const { code, err } = await run('deploy')

  expect([code, labelOf('web'), ...read('a.php')], err).toEqual([1, undefined, 'a1'])
})

test("a token can neither compare nor change another stack's files", async () => {
  await start()
  const { out } = await swarm.cli.run(
    'token',
    'create',
    'ci',
    '--role',
    'deploy',
    '--stack',
    'blog',
  )
  const steps: string[] = []
  node.onRequest = (step) => steps.push(step)
  const post = async (step: string): Promise<string> => {
    const path = `/tsswarm/v1/volumes/${VOLUME}/merge?step=${step}&id=0`
    const headers = { authorization: `Bearer ${out.trim()}`, 'content-type': 'application/x-tar' }
    const socketPath = swarm.cli.host.replace('unix://', '')
    const [reply] = await once(
      request({ socketPath, path, method: 'POST', headers }).end('x'),
      'response',
    )
    return `${reply.statusCode} ${await text(reply)}`
  }

  const codes = await Promise.all(['compare', 'write', 'undo'].map(post))

  expect([...new Set(codes), steps]).toEqual([expect.stringMatching(/^403 .*may not use/), []])
})

test("a token merges into its own stack's volume", async () => {
  await start()
  const { out } = await swarm.cli.run(
    'token',
    'create',
    'ci',
    '--role',
    'deploy',
    '--stack',
    'shop',
  )
  swarm.write({ 'data/a.php': 'a2' })
  const flags = ['--resolve-image', 'never', '--detach', '--file', swarm.pathOf('compose.yaml')]

  const { code, err } = await runCli(swarm.cli.host, ['stack', 'deploy', ...flags, 'shop'], {
    env: { TSSWARM_TOKEN: out },
  })

  expect([code, ...read('a.php')], err).toEqual([0, 'a2'])
})
