/**
 * Builds the disks of virtual machines from Debian's packages, with `mmdebstrap`. The results are
 * cached outside of the checkout, under a digest of their recipe, so a changed recipe is built
 * again. To get newer packages, delete the cache.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import type { System } from './systems.ts'

export const CACHE: string = join(
  process.env['XDG_CACHE_HOME'] || join(homedir(), '.cache'),
  'tsswarm',
  'vm',
)
const MAKE_DISK = {
  ext4: 'mke2fs -q -t ext4 -d root disk 6G',
  xfs: `truncate -s 6G disk; mkfs.xfs -q disk; mount -o loop disk /mnt
tar -cC root --xattrs . | tar -xC /mnt --numeric-owner --xattrs --xattrs-include='*'; umount /mnt`,
}

/** The path of a program in every image that replaces systemd. It starts only QEMU's guest agent. */
export const BARE_INIT = '/sbin/bare-init'

/** The files that are written before any package is installed. */
const FILES: Readonly<Record<string, string>> = {
  // A small initial RAM disk saves much of the time to build and to boot.
  '/etc/initramfs-tools/conf.d/small': 'MODULES=list\nCOMPRESS=gzip\n',
  '/etc/initramfs-tools/modules': 'virtio_pci\nvirtio_blk\nvirtio_console\next4\n',
  // The tests start these services where they need them, and the timers only take CPU time.
  '/etc/systemd/system-preset/00-tests.preset': [
    ...['firewalld.service', 'nfs-*', 'rpcbind.*', 'containerd.service', '*.timer'].map(
      (unit) => `disable ${unit}\n`,
    ),
    'enable systemd-networkd.service\n',
  ].join(''),
  // systemd waits only 90 s for a device, which an emulated machine can miss.
  '/etc/systemd/system.conf.d/slow.conf': '[Manager]\nDefaultTimeoutStartSec=15min\n',
}

const BARE_INIT_SCRIPT = `#!/bin/sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
qemu-ga --path /dev/vport*p1 --statedir /run
`

export type Image = { readonly disk: string; readonly kernel: string; readonly initrd: string }

/** Returns the files that boot the system. Builds them if they are not in the cache. */
export function getImage(system: System): Image {
  const folder = getCached(system.name, [system, FILES, BARE_INIT_SCRIPT], (into) => {
    const root = join(into, 'root')
    installSystem(system, root)
    for (const name of readdirSync(join(root, 'boot'))) {
      const [, kind] = /^(vmlinuz|initrd)/.exec(name) ?? []
      if (kind !== undefined) copyFileSync(join(root, 'boot', name), join(into, kind))
    }
    execFileSync('unshare', ['--mount', 'sh', '-ec', MAKE_DISK[system.fileSystem ?? 'ext4']], {
      cwd: into,
    })
    rmSync(root, { recursive: true })
  })
  return {
    disk: join(folder, 'disk'),
    kernel: join(folder, 'vmlinuz'),
    initrd: join(folder, 'initrd'),
  }
}

function installSystem(system: System, root: string): void {
  const { suite, packages, downloads, architecture = 'amd64', setUp } = system
  if (architecture === 'arm64') emulateArm64()
  const files = `${root}-files`
  for (const [path, text] of Object.entries(FILES)) {
    mkdirSync(dirname(join(files, path)), { recursive: true })
    writeFileSync(join(files, path), text)
  }
  const download = `apt-get install --yes --download-only --no-install-recommends ${downloads.join(' ')}`
  bootstrap(suite, root, [
    '--variant=apt',
    `--architectures=${architecture}`,
    '--skip=check/qemu',
    `--include=${packages.join()}`,
    `--setup-hook=sync-in ${files} /`,
    // The machines have no access to a mirror, so apt needs the lists and the packages on disk.
    ...(downloads.length === 0
      ? []
      : ['--skip=cleanup/apt', `--customize-hook=chroot "$1" ${download}`]),
  ])
  rmSync(files, { recursive: true })
  writeFileSync(join(root, BARE_INIT), BARE_INIT_SCRIPT, { mode: 0o755 })
  // mmdebstrap copies the name and the name servers of the machine that builds the image.
  rmSync(join(root, 'etc/hostname'), { force: true })
  rmSync(join(root, 'etc/resolv.conf'), { force: true })
  writeFileSync(join(root, 'etc/resolv.conf'), 'nameserver 127.0.0.1\n')
  // Without a machine ID, systemd applies the presets at the first boot.
  rmSync(join(root, 'etc/machine-id'), { force: true })
  rmSync(join(root, 'var/lib/dbus/machine-id'), { force: true })
  if (packages.includes('systemd')) execFileSync('chroot', [root, 'systemctl', '-q', 'preset-all'])
  if (setUp !== undefined) execFileSync('chroot', [root, 'sh', '-ec', setUp], { stdio: 'inherit' })
}

/** Lets this machine run programs for arm64. With systemd, the emulator's package has done that. */
export function emulateArm64(): void {
  execFileSync('sh', [
    '-ec',
    `formats=/proc/sys/fs/binfmt_misc
[ -e $formats/register ] || mount -t binfmt_misc binfmt_misc $formats
[ -e $formats/qemu-aarch64 ] || cat /usr/lib/binfmt.d/qemu-aarch64.conf >$formats/register`,
  ])
}

/** Installs Debian packages in the new folder `root`. */
export function bootstrap(suite: string, root: string, options: readonly string[]): void {
  const common = [
    '--quiet',
    '--dpkgopt=path-exclude=/usr/share/doc/*',
    '--dpkgopt=path-exclude=/usr/share/locale/*',
    // The index of unstable expires after a week, and a mirror may be older. Its signature is still
    // checked.
    ...(suite === 'unstable' ? ['--aptopt=Acquire::Check-Valid-Until "false"'] : []),
  ]
  execFileSync('mmdebstrap', [...common, ...options, suite, root], { stdio: 'inherit' })
}

/** Returns the cached folder for the recipe. If there is none, `build` fills a new one. */
export function getCached(name: string, recipe: unknown, build: (into: string) => void): string {
  const digest = createHash('sha256').update(JSON.stringify(recipe)).digest('hex')
  const folder = join(CACHE, `${name}-${digest.slice(0, 12)}`)
  if (existsSync(folder)) return folder
  process.stderr.write(`building ${name} in ${CACHE}\n`)
  mkdirSync(CACHE, { recursive: true })
  const into = mkdtempSync(`${folder}.new-`)
  try {
    build(into)
    renameSync(into, folder)
  } finally {
    // A failed build can leave /dev and /proc mounted in its root.
    execFileSync('rm', ['-rf', '--one-file-system', into])
  }
  return folder
}
