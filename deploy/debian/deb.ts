/**
 * Builds the Debian package of a release archive, without dpkg. The package contains the archive
 * itself. The scripts in this folder run the archive's installer, so a host ends up the same with
 * the package as with the archive.
 */

import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Architecture, Archive } from '../../cli/release/archive.ts'
import { toReleaseNumber } from '../../cli/release/program-files.ts'
import { PACKED_AT_MS, type PackedFile, packTarball } from '../../cli/release/tarball.ts'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import manifest from '../../package.json' with { type: 'json' }

export type Deb = { readonly name: string; readonly data: Uint8Array }

const ROOT = join(import.meta.dirname, '..', '..')
const DEBIAN_ARCHITECTURES = { x64: 'amd64', arm64: 'arm64' } as const

/** The libraries of Node.js, and the packages that `deploy/install.sh` cannot do without. */
export const DEPENDS: readonly string[] = [
  'libc6 (>= 2.28)',
  'libstdc++6',
  'libatomic1',
  'containerd | containerd.io',
  'runc | containerd.io',
  'nftables (>= 0.9.8)',
  'iproute2',
  'conntrack',
  'util-linux',
  'passwd',
  'mount',
]
/** Each of these packages enables one feature. */
export const RECOMMENDS: readonly string[] = [
  'tini-static | tini',
  'wireguard-tools',
  'haproxy',
  'keepalived',
  'rsync',
  'btrfs-progs',
  'qemu-utils',
  'qemu-system-common',
  'e2fsprogs',
  'perl-base',
  'restic',
  'openssh-client',
  'git',
  'apparmor',
]

/**
 * Converts an engine version to tsswarm's own in Debian's form, in which a pre-release sorts before
 * its release. The digests of builds have no order, so the time of the commit comes before the
 * digest. The epoch `1:` makes every version newer than the package that was numbered 29.0.0.
 */
export function formatDebianVersion(version: string, committedAtMs: number): string {
  const time = new Date(committedAtMs).toISOString().replace(/\D/g, '').slice(0, 14)
  return `1:${toOwnVersion(version).replaceAll('-', '~').replace('+', `+${time}.`)}`
}

/** Returns the file name and the content of the package. */
export async function buildDeb(
  archive: Archive,
  architecture: Architecture,
  committedAtMs: number,
): Promise<Deb> {
  const release = readFileSync(archive.path)
  const files = [
    { kind: 'file', path: 'usr/lib/tsswarm/release.tar.gz', data: release },
    { kind: 'program', path: 'usr/lib/tsswarm/install.sh', data: read('deploy/install.sh') },
    { kind: 'file', path: 'usr/share/doc/tsswarm/copyright', data: read('LICENSE') },
  ] as const
  // The last four bytes of a gzip file are the size of its content.
  const installedBytes = release.length + release.readUInt32LE(release.length - 4)
  const control = [
    'Package: tsswarm',
    `Version: ${formatDebianVersion(archive.version, committedAtMs)}`,
    `Architecture: ${DEBIAN_ARCHITECTURES[architecture]}`,
    'Maintainer: The tsswarm authors',
    `Installed-Size: ${Math.ceil(installedBytes / 1024)}`,
    `Depends: ${DEPENDS.join(', ')}`,
    `Recommends: ${RECOMMENDS.join(', ')}`,
    'Section: admin',
    'Priority: optional',
    `Description: ${manifest.description}`,
    ' This package installs the daemon, the tsswarm command and the systemd units.',
  ]
  const sums = files.map(({ path, data }) => `${hash('md5', data)}  ${path}`)
  const controlFiles: readonly PackedFile[] = [
    { kind: 'file', path: 'control', data: Buffer.from(`${control.join('\n')}\n`) },
    { kind: 'file', path: 'md5sums', data: Buffer.from(`${sums.join('\n')}\n`) },
    ...['postinst', 'prerm', 'postrm'].map(
      (path): PackedFile => ({ kind: 'program', path, data: read(`deploy/debian/${path}`) }),
    ),
  ]
  const version = toReleaseNumber(archive.version)
  return {
    name: `tsswarm_${version}_${DEBIAN_ARCHITECTURES[architecture]}.deb`,
    data: Buffer.concat([
      Buffer.from('!<arch>\n'),
      ...encodeMember('debian-binary', Buffer.from('2.0\n')),
      ...encodeMember('control.tar.gz', await pack(controlFiles)),
      ...encodeMember('data.tar.gz', await pack(files)),
    ]),
  }
}

/** Debian's tools begin each path in a package with `./`. */
function pack(files: readonly PackedFile[]): Promise<Uint8Array> {
  return packTarball(files.map((file) => ({ ...file, path: `./${file.path}` })))
}

function read(path: string): Uint8Array {
  return Buffer.from(readFileSync(join(ROOT, path), 'utf8').replaceAll('\r\n', '\n'))
}

/** Encodes one file of an `ar` archive, which is the outer format of a Debian package. */
function encodeMember(name: string, data: Uint8Array): readonly Uint8Array[] {
  const fields = [
    [name, 16],
    [PACKED_AT_MS / 1000, 12],
    [0, 6],
    [0, 6],
    [100644, 8],
    [data.length, 10],
  ] as const
  const header = fields.map(([value, width]) => String(value).padEnd(width)).join('')
  return [Buffer.from(`${header}\`\n`), data, Buffer.from('\n'.repeat(data.length % 2))]
}
