/**
 * The flags of `tsswarm run` and `tsswarm create`, with Docker's names. Unsupported Docker flags
 * are listed too, each with the reason shown to the user.
 */

import type { FlagSpec } from '../command.ts'
import { inGroups } from '../help-groups.ts'
import { DNS_FLAGS, healthFlags } from './setting-flags.ts'

const GROUPS = {
  Container: 'name rm pull platform restart label annotation',
  Process: 'interactive tty entrypoint env* workdir init stop-*',
  Network: 'hostname domainname publish* expose net* ip ip6 link* mac-address add-host dns*',
  Storage: 'volume* mount tmpfs read-only storage-opt',
  'CPU and memory': 'cpu* memory* oom-* pids-limit shm-size ulimit',
  Devices: 'blkio-* device* gpus',
  Security: 'user group-add sysctl cap-* security-opt privileged pid ipc uts cgroupns',
  'Health and logs': 'health-* no-healthcheck log-*',
}

export const CONTAINER_FLAGS: readonly FlagSpec[] = inGroups(GROUPS, [
  { flags: '--name <NAME>', help: 'Container name (default: a random name)' },
  { flags: '--rm', help: 'Remove the container and its anonymous volumes when it exits' },
  { flags: '-i, --interactive', help: 'Keep standard input open' },
  { flags: '-t, --tty', help: 'Allocate a terminal' },
  {
    flags: '--pull <WHEN>',
    help: 'When to pull the image: always, missing or never (default missing)',
  },
  { flags: '-q, --quiet', help: 'Do not show pull progress' },
  { flags: '--platform <OS/ARCH>', help: "Image platform (must match the node's)" },
  {
    flags: '--restart <POLICY>',
    help: 'Restart policy: no, always, unless-stopped or on-failure[:N]',
  },
  { flags: '--entrypoint <PROGRAM>', help: "Override the image's ENTRYPOINT" },
  { flags: '-e, --env <KEY=VALUE>', help: 'Set an environment variable', isList: true },
  { flags: '--env-file <FILE>', help: 'Read environment variables from a file', isList: true },
  { flags: '-l, --label <KEY=VALUE>', help: 'Set a label on the container', isList: true },
  { flags: '-u, --user <USER>', help: 'User to run as: NAME|UID[:GROUP|GID]' },
  { flags: '--group-add <GROUP>', help: 'Add the user to a supplementary group', isList: true },
  { flags: '-w, --workdir <DIR>', help: 'Working directory in the container' },
  { flags: '-h, --hostname <NAME>', help: 'Container hostname' },
  { flags: '--domainname <NAME>', help: 'Container domain name' },
  { flags: '--init', help: 'Run an init process that forwards signals and reaps zombies' },
  { flags: '--stop-signal <SIGNAL>', help: 'Signal that stops the container' },
  {
    flags: '--stop-timeout <SECONDS>',
    help: 'Seconds between the stop signal and SIGKILL (default 10)',
  },
  {
    flags: '-p, --publish <PORT>',
    help: 'Publish a port on the node: [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]',
    isList: true,
  },
  { flags: '-P, --publish-all', help: 'Publish all exposed ports to free ports on the node' },
  { flags: '--expose <PORT>', help: 'Expose a port or a range of ports', isList: true },
  {
    flags: '--network <NETWORK>',
    help: 'Network to connect to: a network name, bridge, host, none or container:NAME',
    isList: true,
  },
  { flags: '--net <NETWORK>', help: 'Same as --network', isList: true },
  { flags: '--network-alias <NAME>', help: 'Add an alias on the first network', isList: true },
  { flags: '--ip <ADDRESS>', help: 'IPv4 address on the first network' },
  { flags: '--ip6 <ADDRESS>', help: 'IPv6 address on the first network' },
  {
    flags: '--link-local-ip <ADDRESS>',
    help: 'Add a link-local address on the first network',
    isList: true,
  },
  { flags: '--mac-address <ADDRESS>', help: 'MAC address on the first network' },
  { flags: '--link <NAME[:ALIAS]>', help: 'Link to another container', isList: true },
  { flags: '--add-host <NAME:IP>', help: 'Add an entry to /etc/hosts', isList: true },
  ...DNS_FLAGS,
  {
    flags: '-v, --volume <MOUNT>',
    help: 'Mount a volume or a directory from the node: [SOURCE:]TARGET[:ro]',
    isList: true,
  },
  {
    flags: '--mount <MOUNT>',
    help: 'Add a mount: type=bind|volume|tmpfs|image,source=…,target=…[,readonly]',
    isList: true,
  },
  { flags: '--tmpfs <TARGET[:OPTIONS]>', help: 'Mount an in-memory directory', isList: true },
  { flags: '--volume-driver <DRIVER>', help: 'Plugin for the volumes of --volume' },
  { flags: '--volumes-from <CONTAINER>', help: "Use another container's mounts", isList: true },
  { flags: '--read-only', help: "Make the container's root file system read-only" },
  {
    flags: '--storage-opt <OPTION>',
    help: 'Limit the data written outside mounts, such as size=10G',
    isList: true,
  },
  { flags: '--cpus <N>', help: 'Maximum number of CPUs' },
  { flags: '-c, --cpu-shares <N>', help: 'Relative share of CPU time when CPUs are busy' },
  { flags: '--cpu-period <MICROSECONDS>', help: 'Length of the period for --cpu-quota' },
  { flags: '--cpu-quota <MICROSECONDS>', help: 'Maximum CPU time per period' },
  { flags: '--cpuset-cpus <LIST>', help: 'CPUs the container may run on, such as 0-3,8' },
  { flags: '--cpuset-mems <LIST>', help: 'Memory nodes the container may use, such as 0-1' },
  { flags: '--blkio-weight <N>', help: 'Relative share of disk I/O, 10 to 1000' },
  {
    flags: '--blkio-weight-device <DEVICE:N>',
    help: 'Relative share of I/O on one disk, 10 to 1000',
    isList: true,
  },
  {
    flags: '--device-read-bps <DEVICE:SIZE>',
    help: 'Maximum bytes read from a disk per second',
    isList: true,
  },
  {
    flags: '--device-write-bps <DEVICE:SIZE>',
    help: 'Maximum bytes written to a disk per second',
    isList: true,
  },
  {
    flags: '--device-read-iops <DEVICE:N>',
    help: 'Maximum reads from a disk per second',
    isList: true,
  },
  {
    flags: '--device-write-iops <DEVICE:N>',
    help: 'Maximum writes to a disk per second',
    isList: true,
  },
  { flags: '-m, --memory <SIZE>', help: 'Memory limit' },
  {
    flags: '--memory-reservation <SIZE>',
    help: 'Memory the container keeps when the node runs low',
  },
  { flags: '--memory-swap <SIZE>', help: 'Limit for memory plus swap (-1: no limit)' },
  { flags: '--memory-swappiness <N>', help: 'Tendency to swap, 0 to 100' },
  { flags: '--oom-kill-disable', help: 'Do not kill processes at the memory limit (cgroup v1)' },
  {
    flags: '--oom-score-adj <N>',
    help: 'Out-of-memory score, -1000 to 1000 (higher is killed first)',
  },
  { flags: '--pids-limit <N>', help: 'Maximum number of processes (-1: no limit)' },
  { flags: '--shm-size <SIZE>', help: 'Size of /dev/shm (default 64m)' },
  { flags: '--ulimit <NAME=SOFT[:HARD]>', help: 'Set a ulimit, such as nofile=1024', isList: true },
  { flags: '--sysctl <KEY=VALUE>', help: 'Set a namespaced kernel parameter', isList: true },
  {
    flags: '--device <DEVICE>',
    help: 'Add a device from the node: /dev/fuse[:PATH][:rwm]',
    isList: true,
  },
  {
    flags: '--device-cgroup-rule <RULE>',
    help: "Allow access to devices, such as 'c 42:* rmw'",
    isList: true,
  },
  { flags: '--gpus <GPUS>', help: 'GPUs to use: all, a number, or device=0,1' },
  { flags: '--cap-add <CAPABILITY>', help: 'Add a Linux capability', isList: true },
  { flags: '--cap-drop <CAPABILITY>', help: 'Drop a Linux capability', isList: true },
  {
    flags: '--security-opt <OPTION>',
    help: 'Security option: seccomp=FILE|unconfined, apparmor=unconfined, systempaths=unconfined or no-new-privileges',
    isList: true,
  },
  { flags: '--privileged', help: 'Grant all capabilities and devices (same as root on the node)' },
  { flags: '--pid <MODE>', help: 'PID namespace: host or container:NAME' },
  {
    flags: '--ipc <MODE>',
    help: 'IPC namespace: private, shareable, host, none or container:NAME',
  },
  { flags: '--uts <MODE>', help: "UTS namespace: host to use the node's hostname" },
  { flags: '--cgroupns <MODE>', help: 'Cgroup namespace: private or host' },
  {
    flags: '--annotation <KEY=VALUE>',
    help: 'Pass an annotation to the OCI runtime',
    isList: true,
  },
  { flags: '--log-driver <DRIVER>', help: 'Log driver for the container (default json-file)' },
  { flags: '--log-opt <KEY=VALUE>', help: 'Log driver option', isList: true },
  ...healthFlags('Consecutive failed checks before the container is unhealthy (default 3)'),
])

const REASONS: Readonly<Record<string, string>> = {
  'it only applies to Windows': 'cpu-count cpu-percent io-maxbandwidth io-maxiops isolation',
  'containers do not have this setting': [
    'cgroup-parent cpu-rt-period cpu-rt-runtime',
    'kernel-memory runtime userns',
  ].join(' '),
  'redirect the streams in your shell': 'attach',
  'name the container with --name': 'cidfile',
  'set each label with --label': 'label-file',
  'mount /var/run/docker.sock with --volume': 'use-api-socket',
  'signatures are not checked': 'disable-content-trust',
}

export const REFUSED: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    Object.entries(REASONS).flatMap(([reason, names]) =>
      names.split(' ').map((name) => [name, reason]),
    ),
  ),
  '-a': 'redirect the streams in your shell',
}
