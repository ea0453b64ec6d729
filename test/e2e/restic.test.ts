/**
 * Tests the backups of volumes and swarms with the real restic, to a folder, an SFTP server and an
 * S3 server on one host.
 */
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Duplex, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { Programs } from '../../engine/runtime/programs.ts'
import type {
  BackupRequest,
  BackupResult,
  RestoreRequest,
  SwarmBackupRequest,
  SwarmFile,
} from '../../engine/volumes/backup/backups.ts'
import { ResticBackups } from '../../engine/volumes/backup/restic-backups.ts'
import { MIB } from '../../lib/amount.ts'
import { silentLog } from '../../lib/log.ts'
import { emptyRestoreTerms, emptyStackMarks } from '../../proto/gen/backups.ts'
import { emptyBackupRetention } from '../../proto/gen/specs.ts'
import type { BackupAccess } from '../../proto/gen/volumes.ts'
import { newLocalPrograms } from '../local-programs.ts'
import { findFreePorts, type S3Server, startS3Server } from './s3-server.ts'
import { type SftpServer, startSftpServer } from './sftp-server.ts'
import { newKeyPair } from './ssh-server.ts'

const PASSWORD = 'correct horse'
const KEEP_ONE = { ...emptyBackupRetention, last: 1 }
const OWNER = { swarmId: 'ours', volumeId: 'first', series: 0, isContinued: false, copiedFrom: [] }
const SECOND = { ...OWNER, volumeId: 'second' }
const FILE = randomBytes(3 * MIB)
const FILL = `
mkdir sub; echo rows >sub/table; ln sub/table link; ln -s sub/table symlink; mkfifo pipe
echo odd >"$(printf 'n\\377me')"; echo dash >./-x; truncate -s 3M sparse; echo end >>sparse
chown -hR 70:71 .; chmod 4750 sub/table; chmod 700 .
setfattr -n user.file -v one sub/table; setfattr -n user.top -v two .`
const DESCRIBE = `
find . -printf '%p %y %U:%G %m %l' ! -type d -printf ' %n %s %T@' -printf '\\n' , -type d -printf '\\n' | sort
find . -type f -exec md5sum {} + | sort; getfattr -d . sub/table`

const root = mkdtempSync(join(tmpdir(), 'tsswarm-restic-'))
const local = newLocalPrograms(root)
const options = { signal: new AbortController().signal, onProgress: () => undefined }
const commandLines: string[] = []
const mounts: string[] = []
const backups = newBackups()
const source = newFolder(FILL)

afterEach(() => backups.settle())

afterAll(() => {
  for (const path of mounts) execFileSync('umount', [path])
  rmSync(root, { recursive: true })
})

function newBackups(prefix: readonly string[] = [], answerMs = 120_000): ResticBackups {
  const programs: Programs = {
    start: (argv, options) => {
      commandLines.push(argv.join(' '))
      return local.start([...prefix, ...argv], options)
    },
  }
  const folders = { stateDirectory: join(root, 'state'), runDirectory: join(root, 'run') }
  return new ResticBackups({ programs, ...folders, log: silentLog, answerMs })
}

function sh(cwd: string, script: string): string {
  return execFileSync('sh', ['-ec', script], { cwd, encoding: 'latin1' })
}

function newFolder(script = ''): string {
  const folder = mkdtempSync(join(root, 'folder-'))
  sh(folder, script)
  return folder
}

function newSmallDisk(): string {
  const folder = newFolder()
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', folder])
  mounts.push(folder)
  return folder
}

function to(repository: string, credentials = '', password = `${PASSWORD}\r\n`): BackupAccess {
  const secrets = { password: Buffer.from(password), credentials: Buffer.from(credentials) }
  return { repository, ...secrets, formerPasswords: [] }
}

function requestFor(access: BackupAccess, more: Partial<BackupRequest> = {}): BackupRequest {
  return {
    access,
    name: 'db',
    owner: OWNER,
    method: 'stopped',
    exclude: [],
    folder: source,
    keep: undefined,
    ...more,
  }
}

function backUp(access: BackupAccess, more: Partial<BackupRequest> = {}): Promise<BackupResult> {
  return backups.backUp(requestFor(access, more), options)
}

async function restore(access: BackupAccess, snapshot = '', folder = newFolder()): Promise<string> {
  await backups.restore({ access, name: 'db', snapshot, folder, terms: undefined }, options)
  return folder
}

async function listIds(access: BackupAccess, name = 'db'): Promise<readonly string[]> {
  return (await backups.list({ access, name }, options.signal)).map(({ id }) => id)
}

/** Returns a file that has no blobs. */
function toOpen(read: () => AsyncIterable<Uint8Array>): SwarmBackupRequest['open'] {
  return async () => ({ blobs: [], readStart: read, readBlobs: read })
}

function swarmRequest(
  access: BackupAccess,
  more: Partial<SwarmBackupRequest> = {},
): SwarmBackupRequest {
  return {
    access,
    swarmId: 'db',
    series: 'first',
    findRetention: () => undefined,
    open: toOpen(() => Readable.from([FILE])),
    checks: false,
    ...more,
  }
}

async function backUpSwarm(
  access: BackupAccess,
  more: Partial<SwarmBackupRequest> = {},
): Promise<string> {
  return (await backups.backUpSwarm(swarmRequest(access, more), options.signal)).snapshot
}

async function listSwarmIds(access: BackupAccess): Promise<readonly string[]> {
  return (await backups.listSwarmBackups(access, options.signal)).map(({ id }) => id)
}

async function expectSwarmFile(access: BackupAccess, id: string, file = FILE): Promise<void> {
  expect((await buffer(backups.readSwarmBackup(access, id, options.signal))).equals(file)).toBe(
    true,
  )
}

async function expectRoundTrip(access: BackupAccess): Promise<void> {
  await backUp(access)
  expect(sh(await restore(access), DESCRIBE)).toBe(sh(source, DESCRIBE))
  await expectSwarmFile(access, await backUpSwarm(access))
}

describe('a folder', () => {
  const path = join(root, 'new', 'repository')
  const access = to(path)

  test('two volumes create one repository at once, and a restore gives identical files', async () => {
    const progress: number[] = []
    const onProgress = ({ bytes }: { bytes: number }): void => void progress.push(bytes)

    const [made, empty] = await Promise.all([
      backups.backUp(requestFor(access), { ...options, onProgress }),
      backUp(access, { name: 'empty', folder: newFolder() }),
    ])

    expect(readdirSync(join(path, 'keys'))).toHaveLength(1)
    expect(made.bytes).toBeGreaterThan(3 * MIB)
    expect(progress.at(-1)).toBe(made.bytes)
    expect(empty.bytes).toBe(0)
    const restored = await restore(to(path, '', PASSWORD), made.snapshot.slice(0, 4))
    expect(sh(restored, DESCRIBE)).toBe(sh(source, DESCRIBE))
    await expect(restore(access, empty.snapshot)).rejects.toThrow(
      `has no backup ${empty.snapshot} of volume db`,
    )
  })

  test('a restore names the number of its files before it chooses their folder', async () => {
    const own = to(newFolder())
    await backUp(own, { folder: newFolder('seq 50 | xargs touch') })
    const [folder, larger] = [newFolder(), newFolder()]
    const provideFolder = async ({ files }: { files: number }): Promise<string> =>
      files >= 50 ? larger : folder
    const request = { access: own, name: 'db', snapshot: '', folder, terms: undefined }

    await backups.restore({ ...request, provideFolder }, options)

    expect([readdirSync(folder).length, readdirSync(larger).length]).toEqual([0, 50])
  })

  test('a wrong password and a missing repository are named, and create nothing', async () => {
    const missing = join(root, 'missing')

    await expect(backUp(to(path, '', 'wrong'))).rejects.toThrow(`the password of ${path} is wrong`)
    await expect(restore(to(missing))).rejects.toThrow(`there is no repository at ${missing}`)
    await expect(backUp(to(join(path, 'config', 'x')))).rejects.toThrow('is a file')
    await expect(backUp(to(newFolder('mkdir snapshots; touch snapshots/a')))).rejects.toThrow(
      'its file "config" is missing',
    )

    expect(readdirSync(join(path, 'keys'))).toHaveLength(1)
    expect(existsSync(missing)).toBe(false)
  })

  test('a repository that is expected and gone fails the backup, and is not created', async () => {
    const access = to(join(newFolder(), 'shop'))
    const expected = { expectsRepository: true }

    await expect(backUp(access, expected)).rejects.toThrow('volume backup db --start-again')
    await expect(backUpSwarm(access, expected)).rejects.toThrow('backup run --start-again')
    await expect(backups.probe(requestFor(access, expected), options.signal)).rejects.toThrow(
      'gone',
    )

    expect(existsSync(access.repository)).toBe(false)
  })

  test('a former password still restores, and the next backup adds the new one', async () => {
    const old = to(newFolder())
    const renewed = to(old.repository, '', 'new password')
    const both = { ...renewed, formerPasswords: [Buffer.from('a\nb\0'), old.password] }
    const first = await backUp(old, { folder: newFolder('echo rows >table') })

    expect(readdirSync(await restore(both))).toEqual(['table'])
    const second = await backUp(both, { folder: newFolder() })

    expect(await listIds(renewed)).toEqual([first.snapshot, second.snapshot])
    expect(readdirSync(join(old.repository, 'keys'))).toHaveLength(2)
  })

  test('a backup that lacks a file fails, and is not kept', async () => {
    const unprivileged = newBackups(['setpriv', '--bounding-set=-dac_override,-dac_read_search'])
    const folder = newFolder('touch fine secret; chmod 0 secret')

    const request = requestFor(access, { name: 'partial', folder, method: 'live' })
    const result = unprivileged.backUp(request, options)

    await expect(result).rejects.toThrow(/a file could not be read.*secret/)
    await unprivileged.settle()
    expect(await listIds(access, 'partial')).toEqual([])
  })

  test('retention waits out the lock of a killed restic, and spares a former volume', async () => {
    const former = await listIds(access)
    const old = await backUp(access, { owner: SECOND, folder: newFolder('echo old >file') })
    const other = spawn('restic', ['--no-cache', '-r', path, 'backup', '--stdin'], {
      env: { ...process.env, RESTIC_PASSWORD: PASSWORD },
    })
    const isLocked = (): boolean => readdirSync(join(path, 'locks')).some((id) => id.length === 64)
    await expect.poll(isLocked).toBe(true)

    const made = await backUp(access, { owner: SECOND, keep: KEEP_ONE })

    expect(await listIds(access)).toEqual([...former, old.snapshot, made.snapshot])
    other.kill('SIGKILL')
    await once(other, 'exit')
    await backups.settle()
    expect(await listIds(access)).toEqual([...former, made.snapshot])
  })

  test('a failed prune is reported until the next backup has made up for it', async () => {
    const broken = join(root, 'prune-is-broken')
    const script = `case "$*" in *' prune') [ ! -e ${broken} ] || exit 1; esac; exec "$@"`
    const own = newBackups(['sh', '-c', script, 'sh'])
    const folder = newFolder('touch file')
    const backUpKeeping = async (last: number): Promise<void> => {
      const keep = { ...emptyBackupRetention, last }
      await own.backUp(requestFor(access, { name: 'pruned', folder, keep }), options)
      await own.settle()
    }
    writeFileSync(broken, '')
    await backUpKeeping(0)
    await backUpKeeping(1)
    expect(own.listWarnings()).toEqual([expect.stringContaining(`removed from ${path}`)])

    rmSync(broken)
    await backUpKeeping(9)
    expect(own.listWarnings()).toEqual([])
  })

  test('a full disk fails a backup or a restore, and loses nothing', async () => {
    const disk = newSmallDisk()
    const small = to(disk)
    const big = newFolder()
    writeFileSync(join(big, 'noise'), randomBytes(4 * MIB))
    await backUp(small)

    await expect(backUp(small, { folder: big, keep: KEEP_ONE })).rejects.toThrow(
      `there is no space left for ${disk}`,
    )

    await backups.settle()
    sh(disk, 'cat /dev/zero >filler 2>&- || true')
    expect(statfsSync(disk).bfree).toBe(0)
    expect(sh(await restore(small), DESCRIBE)).toBe(sh(source, DESCRIBE))
    await backUp(access, { folder: big })
    await expect(restore(access, '', newSmallDisk())).rejects.toThrow(
      'there is no space left for the restored files',
    )
  })
})

test('a set names its unchanged volume, stays whole, and is restored in place of a later part', async () => {
  const access = to(newFolder())
  const names = { first: 'db', second: 'files' }
  const folders = { first: newFolder('echo 1 >rows'), second: newFolder('echo 1 >image') }
  const partOf = (volumeId: 'first' | 'second', setId: string, earlierId = '') => ({
    name: names[volumeId],
    owner: { ...OWNER, volumeId },
    folder: folders[volumeId],
    method: 'snapshot' as const,
    keep: { ...emptyBackupRetention, hourly: 1 },
    care: 'none' as const,
    partners: new Map(Object.entries(names).filter(([id]) => id !== volumeId)),
    stack: {
      ...emptyStackMarks,
      setId,
      revision: 7,
      members: new Map(Object.entries({ first: '', second: earlierId })),
    },
  })
  const first = await backUp(access, partOf('first', 'one'))
  const { snapshot } = await backUp(access, partOf('second', 'one'))
  const unchanged = requestFor(access, partOf('second', 'two'))
  expect(await backups.findUnchanged(unchanged, options.signal)).toBe(snapshot)
  sh(folders.first, 'echo 2 >rows')
  await backUp(access, partOf('first', 'two', snapshot))
  await backUp(access, partOf('second', 'two', snapshot))
  sh(folders.first, 'echo 3 >rows')

  const { facts } = await backUp(access, partOf('first', 'three'))

  expect(facts?.expiredIds).toEqual([expect.stringContaining(first.snapshot)])
  expect(await listIds(access, 'files')).toEqual([snapshot])
  const stack = { partners: partOf('first', '').partners, codes: [], setId: '' }
  const terms = { ...emptyRestoreTerms, owner: OWNER, isAutomatic: true, stack }
  const folder = newFolder()
  const restored = await backups.restore(
    { access, name: 'db', snapshot: '', folder, terms },
    options,
  )
  expect(sh(folder, 'cat rows')).toBe('2\n')
  expect(restored.facts).toMatchObject({ newerWallMs: facts?.wallMs, stack: { revision: 7 } })
})

describe('hourly backups', () => {
  const access = to(join(root, 'hourly'))
  const keep = { ...emptyBackupRetention, hourly: 1 }
  const listRuns = (word: string): readonly string[] =>
    commandLines.filter((line) => line.includes(access.repository) && line.includes(word))

  test('of unchanged files store nothing, and run at a low priority', async () => {
    const folder = newFolder('echo one >file')
    const save = async (more = {}): Promise<string> =>
      (await backUp(access, { folder, keep, method: 'snapshot', ...more })).snapshot
    const first = await save()
    const stored = sh(access.repository, 'find . -type f')

    expect(await save()).toBe(first)
    expect(sh(access.repository, 'find . -type f')).toBe(stored)
    sh(folder, 'touch -r file ../time; echo two >file; touch -r ../time file')
    const changed = await save()
    const requested = await save({ isRequested: true, keep: undefined })
    const awaited = await save({ isAwaited: true, method: 'live', keep: undefined })

    expect(await listIds(access)).toEqual([first, changed, requested, awaited])
    expect(listRuns(' backup --json').map((line) => line.includes('nice -n 10 ionice'))).toEqual([
      true,
      true,
      false,
      false,
    ])
  })

  test('leave the prune and the check of the structure to the job that does them for all', async () => {
    const request = { name: 'shared', folder: newFolder('echo one >file'), keep: KEEP_ONE }
    const save = (more = {}): Promise<BackupResult> =>
      backUp(access, { ...request, care: 'none', ...more })
    const [pinned, old] = [await save(), await save()]
    const made = await save({ keepBackupIds: [pinned.snapshot] })
    await backups.settle()
    expect([listRuns(' forget'), listRuns(' prune')]).toEqual([[], []])
    expect(await listIds(access, 'shared')).toContain(old.snapshot)

    await backups.prune(access, [...(made.facts?.expiredIds ?? []), 'gone'], options.signal)

    expect(await listIds(access, 'shared')).toEqual([pinned.snapshot, made.snapshot])
    expect(listRuns(' prune')).toHaveLength(1)
    const { volumeId } = OWNER
    await backups.check(
      { access, name: 'shared', volumeId, folder: newFolder(), care: 'none' },
      options,
    )
    expect(listRuns(' check --no-lock')).toEqual([])
  })
})

test('a check names the series that get no new backups, and its command deletes only those', async () => {
  const own = newBackups()
  const path = join(root, 'series')
  const access = to(path)
  const restic = `RESTIC_PASSWORD='${PASSWORD}' restic --no-cache -q -r ${path}`
  const { snapshot } = await backUp(access, { owner: { ...OWNER, series: 2 } })
  for (const marks of ['--tag=tsswarm,volume=first', '--tag=tsswarm-swarm,series=old --host=ours'])
    sh(source, `${restic} backup --host=db ${marks} --time='2020-01-01 00:00:00' sub`)

  await own.check({ access, name: 'db', volumeId: OWNER.volumeId, folder: newFolder() }, options)

  const [ofVolume = '', ...others] = own.listWarnings().toSorted()
  expect(ofVolume).toMatch(
    /1 backup of an earlier series of volume db, .* \d+ days old.* up to [1-9]/,
  )
  expect(others).toEqual([expect.stringContaining('1 backup of swarm ours, which has no newer')])
  sh(root, `${restic} ${/'restic (.*?)'/.exec(ofVolume)?.[1]}`)
  expect(await listIds(access)).toEqual([snapshot])
})

describe('whether a backup can be restored', () => {
  const path = join(root, 'marks')
  const access = to(path)
  const terms = { ...emptyRestoreTerms, owner: OWNER }
  const restic = `RESTIC_PASSWORD='${PASSWORD}' restic --no-cache -q -r ${path}`
  const take = (name: string, more: Partial<RestoreRequest> = {}): Promise<BackupResult> =>
    backups.restore({ access, name, snapshot: '', folder: newFolder(), terms, ...more }, options)
  const check = (name: string, folder = newFolder()): Promise<unknown> =>
    backups.check({ access, name, volumeId: OWNER.volumeId, folder }, options)

  test('a probe creates the repository, and fails if it cannot write there', async () => {
    await backups.probe(requestFor(access), options.signal)
    const readOnly = newFolder()
    execFileSync('mount', ['-o', 'bind,ro', path, readOnly])
    mounts.push(readOnly)

    await expect(backups.probe(requestFor(to(readOnly)), options.signal)).rejects.toThrow(
      'or written',
    )
  })

  test("an empty backup displaces none of an older version, and is on the node's disk", async () => {
    const marks = '--host=old --tag=tsswarm --tag=volume=first'
    sh(newFolder('mkdir _data; echo rows >_data/table'), `${restic} backup ${marks} _data`)
    expect(await take('old')).toMatchObject({ bytes: 5, facts: { method: 'unknown' } })

    const made = await backUp(access, { name: 'old', folder: newFolder('mkdir a'), keep: KEEP_ONE })

    expect(made.facts).toMatchObject({ isEmpty: true, count: 1, place: 'own-disk' })
    await expect(take('old')).rejects.toThrow(`${made.snapshot} is empty, and`)
  })

  test('files may vanish after a command, and a restore of them needs consent', async () => {
    const folder = newFolder('mkdir -p z sub/tmp; echo dump >dump; touch top sub/top sub/a.log')
    const churn =
      'i=0; while :; do i=$((i+1)); for j in $(seq 200); do echo >z/$i.$j; done; rm -f z/$((i-1)).*; done'
    const task = spawn('sh', ['-c', churn], { cwd: folder })
    const exclude = ['tmp', '*.log', '/top']

    await backUp(access, { name: 'live', folder, method: 'live', exclude }).finally(() =>
      task.kill(),
    )

    await expect(take('live')).rejects.toThrow('--allow-inconsistent')
    const target = newFolder()
    await take('live', { folder: target, terms: { ...terms, allowsLive: true } })
    expect(sh(target, 'echo * sub/*')).toBe('dump sub z sub/top\n')
  })

  test('sparse files come back into a volume that is smaller than their size', async () => {
    const [folder, spareFolder] = [newSmallDisk(), newFolder()]
    const sparse = newFolder('echo x >file; truncate -s 8M file; ln file link; chown 70 . file')
    const list = 'stat -c %u .; stat -c "%n %u %h %s %Y" *; md5sum *'
    await backUp(access, { name: 'sparse', folder: sparse })

    await take('sparse', { folder, spareFolder })

    expect([sh(folder, list), readdirSync(spareFolder)]).toEqual([sh(sparse, list), []])
  })

  test('a check restores the newest backup, and finds damage until it is repaired', async () => {
    const folder = newFolder()
    writeFileSync(join(folder, 'noise'), randomBytes(MIB))
    await backUp(access, { name: 'checked', folder })
    const scratch = newFolder()
    expect(await check('checked', scratch)).toMatchObject({ count: 1 })
    expect(readdirSync(scratch)).toEqual(['noise'])
    const pack = sh(path, 'ls -S data/*/* | head -1').trim()

    sh(path, `dd if=/dev/zero of=${pack} bs=1k count=1 conv=notrunc status=none`)
    await expect(check('checked', newSmallDisk())).rejects.toThrow('is damaged')

    rmSync(join(path, pack))
    await expect(check('checked')).rejects.toThrow(`${path} has lost data`)

    sh(root, `${restic} rebuild-index`)
    await backUp(access, { name: 'checked', folder })
    await backups.settle()
    expect(await check('checked')).toMatchObject({ count: 2 })
  })
})

describe('the file of a swarm', () => {
  const path = join(root, 'swarms')
  const access = to(path)
  const findRetention = () => KEEP_ONE

  test('expires only its own series, and neither it nor a volume sees the other', async () => {
    const volume = await backUp(access, { folder: newFolder() })
    const others = [
      await backUpSwarm(access, { series: 'original' }),
      await backUpSwarm(access, { swarmId: 'other' }),
    ]
    await backUpSwarm(access)

    const made = await backUpSwarm(access, { findRetention, checks: true })
    await backups.settle()

    expect(await listIds(access)).toEqual([volume.snapshot])
    await backUp(access, { folder: newFolder(), keep: KEEP_ONE })
    await backups.settle()
    expect(await listSwarmIds(access)).toEqual([...others, made])
    await expectSwarmFile(access, made)
    const byHand = `restic --no-cache -r ${path} dump --tag tsswarm-swarm latest /swarm.backup`
    sh(root, `RESTIC_PASSWORD='${PASSWORD}' ${byHand} >by-hand`)
    expect(readFileSync(join(root, 'by-hand')).equals(FILE)).toBe(true)
  })

  test('that a user has asked for is not displaced, and neither is the one before it', async () => {
    const own = to(newFolder())
    const first = await backUpSwarm(own)
    const asked = await backUpSwarm(own, { findRetention, isRequested: true })

    const last = await backUpSwarm(own, { findRetention })

    expect(await listSwarmIds(own)).toEqual([first, asked, last])
  })

  test('that breaks off is not stored, even if its end reaches restic before the kill', async () => {
    const before = await listSwarmIds(access)
    let io: Duplex | undefined
    const programs: Programs = {
      start: async (argv, options) => {
        const program = await local.start(argv, options)
        io = program.io
        return program
      },
    }
    const dying = new ResticBackups({
      programs,
      stateDirectory: root,
      runDirectory: root,
      log: silentLog,
    })
    async function* fail(): AsyncGenerator<Uint8Array> {
      yield FILE
      throw new Error('an image broke off')
    }
    // A daemon that dies closes the program's input like this.
    async function* die(): AsyncGenerator<Uint8Array> {
      yield FILE
      io?.end()
      await Promise.withResolvers().promise
    }

    await expect(backUpSwarm(access, { open: toOpen(fail), findRetention })).rejects.toThrow(
      'broke off',
    )
    await expect(
      dying.backUpSwarm(swarmRequest(access, { open: toOpen(die), findRetention }), options.signal),
    ).rejects.toThrow('it was killed')

    expect(await listSwarmIds(access)).toEqual(before)
  })

  test('names a full disk, and a backup that is gone', async () => {
    const disk = newSmallDisk()

    await expect(backUpSwarm(to(disk))).rejects.toThrow(`there is no space left for ${disk}`)
    await expect(expectSwarmFile(access, 'abcdef01')).rejects.toThrow('has no backup abcdef01')
  })
})

describe('the images of a swarm', () => {
  const access = to(join(root, 'images'))
  const restic = `RESTIC_PASSWORD='${PASSWORD}' restic --no-cache -q -r ${access.repository}`
  const layers = new Map([...'abc'].map((name) => [name, randomBytes(MIB)]))
  const toBytes = (names: string): Buffer =>
    Buffer.concat([...names].flatMap((name) => layers.get(name) ?? []))

  /** Backs up a file that consists of the names of its blobs, and then those. Returns what was sent. */
  async function save(names: string, more: Partial<SwarmBackupRequest> = {}): Promise<string> {
    let sent = ''
    const toNames = (blobs: SwarmFile['blobs']): string =>
      blobs.map(({ digest }) => digest).join('')
    const file: SwarmFile = {
      blobs: [...names].map((digest) => ({ digest, sizeBytes: MIB })),
      readStart: (blobs) => Readable.from([Buffer.from(toNames(blobs))]),
      readBlobs: (blobs) => {
        sent += toNames(blobs)
        return Readable.from([toBytes(toNames(blobs))])
      },
    }
    const findRetention = () => ({ ...KEEP_ONE, last: 2 })
    await backUpSwarm(access, { open: async () => file, findRetention, ...more })
    await backups.settle()
    return sent
  }

  async function expectFiles(...wanted: readonly string[]): Promise<void> {
    const files = []
    for (const id of await listSwarmIds(access))
      files.push(await buffer(backups.readSwarmBackup(access, id, options.signal)))
    const whole = wanted.map((names) => Buffer.concat([Buffer.from(names), toBytes(names)]))
    expect(files.map((file, at) => whole[at]?.equals(file))).toEqual(wanted.map(() => true))
  }

  test('are sent once, stay while a kept backup needs them, and then go', async () => {
    expect([await save('a'), await save('ab'), await save('b')]).toEqual(['a', 'b', ''])
    await expectFiles('ab', 'b')
    // The only backup that needs the first part cannot be read for a while.
    const [id] = await listSwarmIds(access)
    const path = join(access.repository, sh(access.repository, `ls snapshots/${id}*`).trim())
    const bytes = readFileSync(path)
    writeFileSync(path, randomBytes(bytes.length))
    await save('b', { findRetention: () => undefined })
    writeFileSync(path, bytes)
    await expectSwarmFile(access, id ?? '', Buffer.concat([Buffer.from('ab'), toBytes('ab')]))

    await save('b')
    await save('b')

    await expectFiles('b', 'b')
    expect(Number(sh(access.repository, 'cat data/*/* | wc -c'))).toBeLessThan(1.5 * MIB)
  })

  test('can be read by hand, and survive a retention that a user applies', async () => {
    await save('bc')
    const page = readFileSync(
      join(import.meta.dirname, '../../docs/backup-repositories.md'),
      'utf8',
    )
    const script = /^restic snapshots --tag tsswarm-swarm.*?(?=^```)/ms.exec(page)?.[0] ?? 'false'
    const [id] = (await listSwarmIds(access)).toReversed()
    const folder = newFolder()

    sh(root, `${restic} forget --keep-last 1`)
    sh(
      folder,
      `export RESTIC_PASSWORD='${PASSWORD}' RESTIC_REPOSITORY=${access.repository} RESTIC_CACHE_DIR=${folder}
      ${script.replaceAll('e07b9d41', id ?? '')}`,
    )

    const whole = Buffer.concat([Buffer.from('bc'), toBytes('bc')])
    expect(readFileSync(join(folder, 'swarm.backup')).equals(whole)).toBe(true)
  })

  test('that a user has removed are missed, and the next backup sends them again', async () => {
    sh(
      root,
      `${restic} forget $(${restic} snapshots --tag blobs=c@${MIB} | cut -c-8 | grep '^[0-9a-f]\\{8\\}$')`,
    )
    await expect(expectFiles('bc')).rejects.toThrow('lacks images')

    expect([await save('bc'), await save('bc', { checks: true })]).toEqual(['c', 'bc'])
  })
})

describe('SFTP', () => {
  let server: SftpServer
  const at = (credentials: string): BackupAccess => to(`${server.address}${root}/sftp`, credentials)

  beforeAll(async () => {
    server = await startSftpServer(newFolder())
  })

  afterAll(() => server.stop())

  test('a restore gives identical files, and the keys leave no trace', async () => {
    const { privateKey, hostKey } = server

    await expectRoundTrip(at(`\ufeff${hostKey}${privateKey}`.replaceAll('\n', '\r\n')))

    expect(readdirSync(join(root, 'run', 'ssh'))).toEqual([])
    for (const secret of [PASSWORD, 'PRIVATE KEY'])
      expect(commandLines.join()).not.toContain(secret)
  })

  test('a refused key, an unknown server and an unreachable one are told apart', async () => {
    const { privateKey, hostKey } = server
    const other = newKeyPair(join(root, 'other'))
    const [port] = await findFreePorts(1)

    await expect(backUp(at(other.privateKey + hostKey))).rejects.toThrow('refused the private key')
    await expect(backUp(at(privateKey + other.publicKey))).rejects.toThrow(
      'has a key that is not in the secret',
    )
    await expect(backUp(to(`sftp://127.0.0.1:${port}/x`, privateKey + hostKey))).rejects.toThrow(
      'cannot be reached',
    )
  })
})

describe('S3', () => {
  let server: S3Server
  const at = (credentials = server.credentials): BackupAccess =>
    to(`${server.repository}/swarm`, credentials)

  beforeAll(async () => {
    server = await startS3Server()
  })

  afterAll(() => server.stop())

  test('a restore gives identical files', async () => {
    await expectRoundTrip(at())

    expect(commandLines.join()).not.toContain(server.credentials.trim().split('KEY=').at(-1))
  })

  test('wrong keys, a missing bucket and a closed port are told apart', async () => {
    const { credentials, endpoint } = server
    const [port] = await findFreePorts(1)

    for (const name of ['_ID=', '_KEY='])
      await expect(backUp(at(credentials.replace(name, `${name}x`)))).rejects.toThrow(
        'refused the S3 keys',
      )
    await expect(backUp(to(`${endpoint}/other`, credentials))).rejects.toThrow(
      /the bucket of .* does not exist/,
    )
    await expect(backUp(to(`s3:http://127.0.0.1:${port}/backups`, credentials))).rejects.toThrow(
      'cannot be reached',
    )
  })

  test('the test of a destination passes only with the right keys and bucket', async () => {
    const { credentials, endpoint, repository } = server
    const probe = (place: string, keys: string): Promise<void> =>
      backups.probePlace(place, Buffer.from(keys), options.signal)

    await probe(repository, credentials)

    await expect(probe(repository, credentials.replace('_KEY=', '_KEY=x'))).rejects.toThrow(
      'refused the S3 keys',
    )
    await expect(probe(repository, server.readerCredentials)).rejects.toThrow('refused the S3 keys')
    await expect(probe(`${endpoint}/other`, credentials)).rejects.toThrow('does not exist')
  })

  test('a server that does not answer fails the backup', async () => {
    process.kill(server.pid, 'SIGSTOP')

    const result = newBackups([], 500).backUp(requestFor(at()), options)

    await expect(result).rejects.toThrow(/cannot be reached.*timed out after 500ms/)
  })
})
