/** Programs work in their sandbox, with the kernel and the tools of each system. */
import { expect, onTestFinished, test } from 'vitest'
import { type Sandbox, sandboxed } from '../../engine/runtime/sandbox.ts'
import { btrfsReceiver, btrfsSender } from '../../engine/volumes/data/transfer-programs.ts'
import { quote } from '../../lib/shell/quote.ts'
import { BARE_INIT } from './images.ts'
import { bootMachine } from './machine.ts'
import { DEBIAN_11, DEBIAN_13, PREPARED_12, UNSTABLE } from './systems.ts'

const SET_UP = `mkdir /srv/in /srv/out /srv/host; echo own >/srv/in/file; echo marker >/srv/host/file
  ln -s /srv/host /srv/in/link; chown -R 70:71 /srv/in; chmod 2750 /srv/in
  # The installer adds this package to Debian unstable.
  command -v mount || dpkg -x /var/cache/apt/archives/mount_*.deb /`
/** The sender's pool is a plain folder, as in format 3. */
const SET_UP_POOLS = `modprobe -a loop btrfs; truncate -s 256m /srv/disk; mkfs.btrfs -q /srv/disk
  mount -o loop /srv/disk /mnt; mkdir /mnt/a; btrfs subvolume create /mnt/a/live
  btrfs subvolume create /mnt/b; mkdir /mnt/b/in`
const COPIES = [
  [false, 'cp -a in out'],
  [false, 'tar -c in | tar -x -C out'],
  [false, 'rsync -aHAX --numeric-ids in out'],
  [
    true,
    `export RESTIC_PASSWORD=a RESTIC_REPOSITORY=/srv/out/r TMPDIR=/srv/out HOME=/srv/out
    restic init; restic backup in; restic restore latest --target out`,
  ],
] as const

test.for([DEBIAN_11, PREPARED_12, DEBIAN_13, UNSTABLE])('$name', async (system) => {
  const kernelArguments = [`init=${BARE_INIT}`]
  const machine = await bootMachine({ system, kernelArguments, devices: [], prefix: [] })
  onTestFinished(() => machine.stop())
  await machine.sh(SET_UP)
  const sandbox: Sandbox = { live: '/srv/in', writes: ['/srv/out'], cwd: '/srv' }
  const run = (script: string, isClient = false) =>
    machine.run(sandboxed(['sh', '-ec', script], { ...sandbox, isClient }))

  for (const [isClient, script] of COPIES) {
    const { exitCode, stderr } = await run(script, isClient)
    expect(exitCode, stderr).toBe(0)
    const shown = 'cd /srv/out; cat in/file; readlink in/link; stat -c %u:%a in; rm -r in'
    expect(await machine.sh(shown), script).toBe('own\n/srv/host\n70:2750')
  }
  for (const script of [
    'cat in/link/file',
    'cat host/file',
    'cat /../srv/host/file',
    'touch in/file',
    'touch /usr/bin/a',
  ])
    expect((await run(`${script} || echo refused`)).stdout, script).toBe('refused\n')

  await machine.sh(SET_UP_POOLS)
  for (const [name, parent] of [['one'], ['two', '/mnt/a/one']]) {
    const pipe = [
      btrfsSender('/mnt/a', `/mnt/a/${name}`, parent),
      btrfsReceiver('/mnt/b', '/mnt/b/in'),
    ]
    await machine.sh(`echo ${name} >>/mnt/a/live/file
      btrfs subvolume snapshot -r /mnt/a/live /mnt/a/${name}
      ${pipe.map((argv) => argv.map(quote).join(' ')).join(' | ')}`)
  }
  expect(await machine.sh('cat /mnt/b/in/two/file')).toBe('one\ntwo')
})
