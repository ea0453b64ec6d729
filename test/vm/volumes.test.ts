/**
 * Moves, copies, mirrors and restores a volume between a Debian 12 and a Debian 13 server, with their own
 * kernels and programs. The tests build on each other.
 */
import { beforeAll, expect, test } from 'vitest'
import { type Server, useServers } from './server.ts'
import { DEBIAN_13, PREPARED_12 } from './systems.ts'

const DESTINATION = '/srv/backups --password-secret password'
const LIST = `find . ! -name starts -printf '%p %y %U:%G %m\\n' | sort
  stat -c %h file; sha1sum file sparse`

const bootServer = useServers({ prefix: 'tsvv', number: 69 })
let servers: readonly [Server, Server]
/** The result of `LIST` before the first move. */
let files: string
let starts = 1

function tsswarm(words: string): Promise<string> {
  return servers[0].machine.sh(`tsswarm ${words}`)
}

function status(format: string): Promise<string> {
  return tsswarm(`volume status --format '${format}' data`)
}

function inVolume({ machine }: Server, script: string, name = 'data'): Promise<string> {
  return machine.sh(`cd "$(tsswarm volume inspect --format '{{.Mountpoint}}' ${name})"; ${script}`)
}

/** Each task adds a line to the file `starts`, so an older copy has too few. */
async function expectStartOn(server: Server): Promise<void> {
  starts += 1
  await expect.poll(() => inVolume(server, 'wc -l <starts').then(Number)).toBe(starts)
  expect(await inVolume(server, LIST)).toBe(files)
}

async function untilCopied(): Promise<void> {
  const read = async (): Promise<string> =>
    /"TakenAt": ?"(.*?)"/.exec(await tsswarm('volume status --json data'))?.[1] ?? ''
  // The first copy that arrives may have begun before this call.
  for (let count = 0; count < 2; count++) {
    const before = await read()
    await expect.poll(async () => (await read()) > before).toBe(true)
  }
}

async function untilInSync(): Promise<void> {
  await expect.poll(() => status('{{.State}} {{.Standbys}}')).toMatch(/^ready .*in sync/)
}

beforeAll(async () => {
  servers = await Promise.all([bootServer(DEBIAN_13, 1), bootServer(PREPARED_12, 2)])
  await servers[1].machine.sh(`date --set=@${await servers[0].machine.sh('date +%s.%N')}`)
  await Promise.all(servers.map((server) => server.install()))
  await tsswarm('init --dispatcher-heartbeat 10s')
  const [join = ''] = /tsswarm join .*/.exec(await tsswarm('join-token worker')) ?? []
  await tsswarm('image load --input nginx-1.tar')
  await tsswarm(`service create --name writer --mount source=data,target=/data --stop-signal KILL \
    nginx:1 sh -c 'hostname >>/data/starts; exec sleep 1d'`)
  await servers[1].machine.sh(join)
  files = await inVolume(
    servers[0],
    `head -c 1M /dev/urandom >file; ln file link; truncate -s 8M sparse; mkdir -m 2750 folder
    chown 999:998 . folder file; chmod 700 .; ${LIST}`,
  )
  await servers[0].machine.sh('echo secret | tsswarm secret create password -')
})

test('a plain volume moves from Debian 13 to Debian 12', async () => {
  await tsswarm('volume move data h2')

  await expectStartOn(servers[1])
  expect(await inVolume(servers[1], 'stat -c %b sparse')).toBe('0')
})

test('Debian 12 gives the volume snapshots, and Debian 13 becomes its standby', async () => {
  await tsswarm('volume set data --standbys 1 --interval 5s --size 256m')

  await expectStartOn(servers[1])
  expect(await inVolume(servers[1], 'stat -f -c %T .')).toBe('btrfs')
  await untilCopied()
})

test('Debian 13 takes over from its copy, and the volume moves back', async () => {
  await tsswarm('volume promote data --force --yes')
  await expectStartOn(servers[0])
  await untilCopied()

  await tsswarm('volume move data h2')
  await expectStartOn(servers[1])
})

test('a home that reboots hands the volume over, and takes it back afterwards', async () => {
  await servers[1].machine.reboot()
  await expectStartOn(servers[0])
  await untilCopied()

  await tsswarm('volume move data h2')
  await expectStartOn(servers[1])
})

test('a volume that cannot leave is there after its home has rebooted', async () => {
  await tsswarm('node update --availability pause h1')
  await servers[1].machine.reboot()
  await tsswarm('node update --availability active h1')

  await expectStartOn(servers[1])
  await expect.poll(() => status('{{.State}}')).toBe('ready')
})

test.for([1, 0] as const)('server %i restores its own backup', async (at) => {
  const { name } = servers[at]
  if (at === 0) await tsswarm('volume promote data --yes')

  await tsswarm(`volume backup data --to ${DESTINATION}`)
  await tsswarm(`volume restore data --as ${name} --node ${name} --from ${DESTINATION}`)

  await expect.poll(() => inVolume(servers[at], LIST, name)).toBe(files)
})

test('the volume gets a mirror on Debian 12, and Debian 13 grows it and backs it up without a stop', async () => {
  await expectStartOn(servers[0])
  await tsswarm('volume set data --standbys 0 --mirrors 1')
  await expectStartOn(servers[0])
  await untilInSync()

  await tsswarm('volume set data --size 320m')
  await expect.poll(() => status('{{.Size}}')).toContain('of 320MiB')
  await tsswarm(`volume backup data --to ${DESTINATION}`)
  await untilInSync()

  expect(await inVolume(servers[0], 'fallocate -l 250m large; rm large; wc -l <starts')).toBe(
    `${starts}`,
  )
})

test.for([0, 1] as const)(
  'a writer at its memory limit does not stall on server %i',
  async (at) => {
    if (at === 1) {
      await tsswarm('volume move data h2')
      await expectStartOn(servers[1])
      await untilInSync()
    }

    await inVolume(
      servers[at],
      'systemd-run --scope -p MemoryMax=16M dd if=/dev/zero of=large bs=1M count=100 conv=fsync; rm large; sync -f .',
    )

    await untilInSync()
  },
)

test('the mirror takes over with each synced write when its home loses power', async () => {
  files = await inVolume(
    servers[1],
    `dd if=/dev/urandom of=file bs=1M count=1 conv=fsync status=none; ${LIST}`,
  )

  await servers[1].machine.stop()

  await expectStartOn(servers[0])
})
