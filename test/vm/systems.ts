/**
 * Lists the Debian systems that the tests boot in virtual machines. `images.ts` builds their disks.
 */

import { readFileSync } from 'node:fs'

export type System = {
  readonly name: string
  readonly suite: string
  readonly packages: readonly string[]
  /** Packages that are only downloaded, so that `deploy/install.sh` can install them offline. */
  readonly downloads: readonly string[]
  readonly architecture?: 'arm64'
  readonly fileSystem?: 'xfs'
  /** A shell script that runs in the installed system, before its disk is made. */
  readonly setUp?: string
}

const BOOT = ['linux-image-amd64', 'initramfs-tools', 'kmod', 'qemu-guest-agent', 'busybox-static']
/** Node.js needs libatomic to run any test of these tools. */
const NETWORK_TOOLS = [
  'iproute2',
  'nftables',
  'conntrack',
  'wireguard-tools',
  'iptables',
  'libatomic1',
]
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

const RENTED = [
  ...[...BOOT, ...NETWORK_TOOLS, ...SERVER, ...RUNTIME, ...OPTIONAL_TOOLS],
  ...['openssh-server', 'sudo', 'haproxy'],
]

function without(...names: readonly string[]): readonly string[] {
  return RENTED.filter((name) => !names.includes(name))
}

/**
 * Has the traits of Ubuntu on Oracle's cloud. Its only package source is on its disk, and has
 * HAProxy and a security update of libc.
 */
export const LIKE_UBUNTU: System = {
  name: 'like-ubuntu',
  suite: 'unstable',
  packages: [
    ...without('haproxy'),
    ...['cloud-init', 'unattended-upgrades', 'needrestart', 'sudo-rs', 'rust-coreutils'],
    ...['iptables-persistent', 'apt-utils', 'curl', 'passwd', 'mount', 'tini-static'],
  ],
  downloads: ['haproxy', 'systemd-resolved', '--reinstall libc6'],
  setUp: String.raw`mkdir /srv/packages; cd /srv/packages
mv /var/cache/apt/archives/*.deb .
dpkg-deb --raw-extract libc6_*.deb libc; rm libc6_*.deb
sed -i '/^Provides:/d; s/^Version: \(.*\)/&+security1\nProvides: libc6 (= \1)/' libc/DEBIAN/control
dpkg-deb -Znone --build libc libc6.deb; rm -r libc
apt-ftparchive packages . >Packages
apt-ftparchive -o APT::FTPArchive::Release::Label=Security release . >../Release; mv ../Release .
rm -rf /var/lib/apt/lists/* /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] copy:/srv/packages ./' >/etc/apt/sources.list
apt-get update; apt-get install --yes --no-install-recommends systemd-resolved
rm -r /var/lib/apt/lists/*
echo 'Unattended-Upgrade::Origins-Pattern { "label=Security"; };' >/etc/apt/apt.conf.d/60security
echo '$nrconf{restart} = "a"; $nrconf{override_rc}{qr(^qemu-guest)} = 0;' >/etc/needrestart/conf.d/automatic.conf
printf '%s\n' '*filter' '-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT' \
  '-A INPUT -i lo -j ACCEPT' '-A INPUT -p tcp --dport 22 -j ACCEPT' \
  '-A INPUT -j REJECT' '-A FORWARD -j REJECT' COMMIT >/etc/iptables/rules.v4
# An emulator needs three minutes to compile the profiles of programs that are not installed.
find /etc/apparmor.d -maxdepth 1 -type f ! -name wg ! -name runc ! -name fusermount3 -delete
ln -s /usr/bin/sudo-rs /usr/local/bin/sudo
ln -s /usr/lib/cargo/bin/coreutils/* /usr/local/bin`,
}

/** Has the traits of RHEL and Rocky Linux. The policy of SELinux is Debian's, with one addition. */
export const LIKE_RHEL: System = {
  name: 'like-rhel',
  suite: 'trixie',
  packages: [
    ...without('apparmor', 'btrfs-progs'),
    ...['selinux-policy-default', 'policycoreutils', 'firewalld', 'network-manager', 'xfsprogs'],
  ],
  downloads: [],
  fileSystem: 'xfs',
  setUp: `rm -r /lib/modules/*/kernel/fs/btrfs; depmod $(ls /lib/modules)
echo xfs >>/etc/initramfs-tools/modules; update-initramfs -u
printf 'enable firewalld.service\\ndisable systemd-network*\\ndisable haproxy.service\\n' >/etc/systemd/system-preset/00-rhel.preset
systemctl -q preset-all
cat >/tmp/service.cil <<'END'
${readFileSync(new URL('unconfined-service.cil', import.meta.url))}
END
semodule --noreload --install /tmp/service.cil
sed -i s/^SELINUX=.*/SELINUX=enforcing/ /etc/selinux/config
setfiles -m -F /etc/selinux/default/contexts/files/file_contexts /`,
}

export const ARM64: System = {
  name: 'debian-12-arm64',
  suite: 'bookworm',
  packages: [...without('linux-image-amd64'), 'linux-image-cloud-arm64'],
  downloads: [],
  architecture: 'arm64',
}
