/**
 * Tells from a host's facts which features it will lack after the installation, and how to get
 * them. None of these keeps it from becoming a node.
 */
import { isAtLeast } from './checks.ts'
import type { Facts } from './facts.ts'

const ENTERPRISE = /^(?:rhel|rocky|almalinux|centos|ol) /
const OLD_HAPROXY = /^(?:debian 11|ubuntu 2[02]\.|(?:rhel|rocky|almalinux|centos|ol) 8)/
const OLD_QEMU = /^(?:debian 11|ubuntu 2[02]\.)/
const MODULES: Readonly<Record<string, string>> = {
  btrfs: 'snapshots and standbys of volumes',
  wireguard: 'encrypted networks',
  fuse: 'mirrors of volumes',
  vxlan: 'overlay networks',
}
const PROGRAMS: Readonly<Record<string, string>> = {
  haproxy: 'routes',
  keepalived: 'a floating address',
  restic: 'backups of volumes',
  rsync: 'moves of volumes',
  btrfs: 'snapshots and standbys of volumes',
  'qemu-storage-daemon': 'mirrors of volumes',
  wg: 'encrypted networks',
  git: 'deployments from Git',
}

export function forecastGaps({
  distribution,
  abilities,
}: Pick<Facts, 'distribution' | 'abilities'>): readonly string[] {
  // The first cause for a feature is the one to fix first.
  const gaps = new Map<string, string>()
  const add = (feature: string, text: string): unknown =>
    gaps.has(feature) || gaps.set(feature, text)
  const isOld = (program: string, least: readonly [number, number], systems: RegExp): boolean => {
    const version = abilities.get(program)
    return version ? !isAtLeast(version, least) : systems.test(distribution)
  }
  const isEnterprise = ENTERPRISE.test(distribution)
  if (isEnterprise)
    add(
      'mirrors of volumes',
      'its QEMU is built without FUSE: rely on backups, or use Debian, Ubuntu or Fedora',
    )
  for (const [name, feature] of Object.entries(MODULES))
    if (!abilities.has(`module:${name}`))
      add(
        feature,
        `its kernel has no ${name}: ${name === 'btrfs' && !isEnterprise ? 'give volumes a mirror instead, or ' : ''}install a kernel with that module`,
      )
  if (isOld('haproxy', [2, 6], OLD_HAPROXY))
    add(
      'routes',
      'its HAProxy is older than 2.6: upgrade the system, or install a newer package (docs/routes.md)',
    )
  if (isOld('qemu-storage-daemon', [7, 2], OLD_QEMU))
    add(
      'mirrors of volumes',
      'its QEMU is older than 7.2: upgrade the system, or give volumes a standby instead',
    )
  for (const [name, feature] of Object.entries(PROGRAMS)) {
    if (abilities.has(name)) continue
    if (!abilities.has('apt-get') && !abilities.has('dnf'))
      add(feature, `it has no ${name}, and neither apt nor dnf: install it yourself`)
    else if (isEnterprise && !abilities.has('epel') && ['restic', 'btrfs'].includes(name))
      add(
        feature,
        `only EPEL has ${name}: run 'dnf install epel-release' and 'dnf install ${name === 'btrfs' ? 'btrfs-progs' : name}'`,
      )
  }
  return [...gaps].map(([feature, text]) => `WARNING: it will lack ${feature}, because ${text}`)
}
