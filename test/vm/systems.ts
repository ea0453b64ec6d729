/**
 * Lists the Debian systems that the tests boot in virtual machines. `images.ts` builds their disks.
 */

export type System = {
  readonly name: string
  readonly suite: string
  readonly packages: readonly string[]
  /** Packages that are only downloaded, so that `deploy/install.sh` can install them offline. */
  readonly downloads: readonly string[]
}

const BOOT = ['linux-image-amd64', 'initramfs-tools', 'kmod', 'qemu-guest-agent', 'busybox-static']
const NETWORK_TOOLS = ['iproute2', 'nftables', 'conntrack', 'wireguard-tools', 'iptables']
const RUNTIME = ['containerd', 'runc', 'tini']
const OPTIONAL_TOOLS = [
  'rsync',
  'restic',
  'btrfs-progs',
  'openssh-client',
  'git',
  'keepalived',
  'qemu-utils',
  'qemu-system-common',
  'e2fsprogs',
]
const SERVER = ['systemd', 'systemd-sysv', 'dbus', 'udev', 'apparmor', 'procps', 'libstdc++6']

/** Debian 12's kernel and network tools, without systemd. */
export const KERNEL_ONLY: System = {
  name: 'debian-12-kernel',
  suite: 'bookworm',
  packages: [...BOOT, ...NETWORK_TOOLS],
  downloads: [],
}

/** The oldest kernel and tools that tsswarm supports. They are older than RHEL 9's. */
export const DEBIAN_11: System = {
  name: 'debian-11',
  suite: 'bullseye',
  packages: [...BOOT, ...NETWORK_TOOLS, ...SERVER, ...RUNTIME, ...OPTIONAL_TOOLS, 'haproxy'],
  downloads: [],
}

/** A server without the programs that tsswarm needs. The installer has to add them. */
export const DEBIAN_12: System = {
  name: 'debian-12',
  suite: 'bookworm',
  packages: [...BOOT, ...SERVER, 'iproute2', 'ufw'],
  downloads: [...RUNTIME, ...NETWORK_TOOLS, ...OPTIONAL_TOOLS, 'haproxy'],
}

/** apt takes many minutes in an emulator, and `three-hosts.test.ts` tests that the installer runs it. */
export const PREPARED_12: System = {
  ...DEBIAN_12,
  name: 'debian-12-prepared',
  packages: [...DEBIAN_12.packages, ...DEBIAN_12.downloads],
  downloads: [],
}

export const DEBIAN_13: System = {
  name: 'debian-13',
  suite: 'trixie',
  packages: [
    ...BOOT,
    ...NETWORK_TOOLS,
    ...SERVER,
    ...RUNTIME,
    ...OPTIONAL_TOOLS,
    'firewalld',
    'nfs-kernel-server',
  ],
  downloads: ['haproxy', 'chrony'],
}

/** A server as a provider hands it over: with an SSH server and sudo, and without HAProxy. */
export const SSH_13: System = {
  name: 'debian-13-ssh',
  suite: 'trixie',
  packages: [
    ...[...BOOT, ...NETWORK_TOOLS, ...SERVER, ...RUNTIME, ...OPTIONAL_TOOLS],
    ...['openssh-server', 'sudo'],
  ],
  downloads: ['haproxy'],
}

/** The newest kernel and tools, with containerd 2 and runc 1.3. */
export const UNSTABLE: System = {
  name: 'debian-unstable',
  suite: 'unstable',
  packages: [...BOOT, ...NETWORK_TOOLS, ...SERVER, ...RUNTIME, ...OPTIONAL_TOOLS, 'haproxy'],
  downloads: ['passwd', 'mount', 'tini-static'],
}
