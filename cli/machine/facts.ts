/**
 * The facts about a host that `checks.ts` judges: the script that gathers them, and the parser of
 * its output. The script changes nothing, and needs only a POSIX shell and the basic tools.
 */
import { type Json, parseJson } from '../../lib/json/json.ts'
import { CGROUP_ROOT } from '../../lib/linux-paths.ts'
import { quote } from '../../lib/shell/quote.ts'
import { LIMIT_FILES } from '../../rules/host/memory.ts'
import type { World } from '../command.ts'
import type { Login } from './login.ts'
import { socketOf } from './remote-daemon.ts'

/** Prints one `key=value` for each fact, as root. `$socket` is the path of the daemon's socket. */
export const FACTS_SCRIPT: string = String.raw`
has() { command -v "$1" >/dev/null 2>&1; }
echo
echo "seconds=$(date +%s)"
echo "system=$(uname -s)"
echo "processor=$(uname -m)"
echo "kernel=$(uname -r)"
echo "hostname=$(uname -n)"
echo "libc=$(getconf GNU_LIBC_VERSION 2>/dev/null)"
[ ! -d /run/systemd/system ] || echo systemd=yes
for program in tar gzip; do has $program || echo "missing=$program"; done
[ ! -r /etc/os-release ] || (. /etc/os-release; echo "distribution=$ID $VERSION_ID")
for program in apt-get dnf keepalived restic rsync btrfs wg git; do ! has $program || echo "has=$program"; done
for call in 'haproxy -v' 'qemu-storage-daemon --version'; do
  set -- $call
  ! has $1 || echo "has=$1 $($call | sed -n '1s/.* version \([0-9.]*\).*/\1/p')"
done
for module in btrfs wireguard fuse vxlan; do
  if [ -d /sys/module/$module ] || grep -qw $module /proc/filesystems || has $module-go || modprobe -n $module 2>/dev/null; then echo "has=module:$module"; fi
done
! ls /etc/yum.repos.d/*epel*.repo >/dev/null 2>&1 || echo has=epel
for folder in /opt /var/lib/tsswarm; do
  there=$folder
  while [ ! -d "$there" ]; do there=$(dirname "$there"); done
  echo "disk=$folder $(df -Pk "$there" | tail -n 1)"
done
sed -n 's/^MemTotal: *\([0-9]*\) kB/memory=\1/p' /proc/meminfo 2>/dev/null
for file in ${LIMIT_FILES.join(' ')}; do echo "memory-limit=$(cat ${CGROUP_ROOT}/$file 2>/dev/null)"; done
ip -o -4 address show scope global 2>/dev/null | sed 's/^/address=/'
socket_line='^ *[0-9]*: [0-9A-F]*:\([0-9A-F]*\) [0-9A-F:]*'
cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | sed -n "s/$socket_line 0A .*/tcp=\1/p"
cat /proc/net/udp /proc/net/udp6 2>/dev/null | sed -n "s/$socket_line 07 .*/udp=\1/p"
if ufw status 2>/dev/null | grep -q '^Status: active'; then echo firewall=ufw
elif firewall-cmd --state >/dev/null 2>&1; then echo firewall=firewalld
elif { nft list ruleset; iptables -S; } 2>/dev/null | grep -Eiq 'drop|reject'; then echo firewall=rules
fi
[ ! -e /var/lib/docker/swarm/docker-state.json ] || echo docker-swarm=yes
[ -z "$(ls -A /var/lib/tsswarm/identity 2>/dev/null)" ] || echo identity=yes
! has tsswarm || printf 'info=%s\n' "$(timeout 60 tsswarm --host "unix://$socket" info --json 2>/dev/null)"
`

export type Facts = {
  readonly system: string
  readonly processor: string
  readonly kernel: string
  readonly hostname: string
  /** The version of glibc. It is empty on a system with another C library. */
  readonly glibc: string
  /** The ID and the version from os-release, such as `ubuntu 24.04`. */
  readonly distribution: string
  /** The optional programs, kernel modules and repositories that the host has, some with a version. */
  readonly abilities: ReadonlyMap<string, string>
  readonly hasSystemd: boolean
  readonly missingPrograms: readonly string[]
  /** How far the host's clock is certainly ahead of this computer's. It is negative if it is behind. */
  readonly clockAheadMs: number
  readonly disks: readonly { readonly folder: string; readonly freeBytes: number }[]
  /** It is Infinity if the host does not say. `isLimited` means that a cgroup allows no more. */
  readonly memory: { readonly bytes: number; readonly isLimited: boolean }
  readonly addresses: readonly { readonly device: string; readonly ip: string }[]
  /** The ports on which programs listen, such as `2377/tcp`. */
  readonly usedPorts: readonly string[]
  /** `ufw`, `firewalld`, `rules` for other rules that drop packets, or empty. */
  readonly firewall: string
  readonly isInDockerSwarm: boolean
  /** Whether the host has the certificate of a node, even if no daemon runs. */
  readonly hasIdentity: boolean
  /** The reply of the host's daemon to `GET /info`, if a daemon answers. */
  readonly info: Json
}

export async function readFacts(login: Login, world: World): Promise<Facts> {
  const fromMs = world.nowMs()
  const output = await login.run('the check', `socket=${quote(socketOf(login))}${FACTS_SCRIPT}`)
  return parseFacts(output, { fromMs, untilMs: world.nowMs() })
}

/** Reads lines of the form `key=value`. `one` returns a key's last value, or an empty text. */
export function readKeys(output: string): {
  readonly all: (key: string) => readonly string[]
  readonly one: (key: string) => string
} {
  const lines = output.split('\n')
  const all = (key: string): readonly string[] =>
    lines.filter((line) => line.startsWith(`${key}=`)).map((line) => line.slice(key.length + 1))
  return { all, one: (key) => all(key).at(-1) ?? '' }
}

/** Parses the script's output. The script ran between the two times of this computer's clock. */
export function parseFacts(output: string, ran: { fromMs: number; untilMs: number }): Facts {
  const { all, one } = readKeys(output)
  const hostMs = Number(one('seconds')) * 1_000
  const totalBytes = Number(one('memory')) * 1_024 || Infinity
  const limitBytes = Math.min(...all('memory-limit').map((text) => Number(text) || Infinity))
  return {
    system: one('system'),
    processor: one('processor'),
    kernel: one('kernel'),
    hostname: one('hostname'),
    glibc: one('libc').replace('glibc ', ''),
    distribution: one('distribution'),
    abilities: new Map(
      all('has')
        .map((line) => line.split(' '))
        .map(([name = '', version = '']) => [name, version]),
    ),
    hasSystemd: one('systemd') !== '',
    missingPrograms: all('missing'),
    clockAheadMs: Math.max(0, hostMs - ran.untilMs) + Math.min(0, hostMs + 1_000 - ran.fromMs),
    disks: all('disk').flatMap((line) => {
      const [, folder, kibibytes] = /^(\S+) .* (\d+) +\d+% /.exec(line) ?? []
      return folder === undefined ? [] : [{ folder, freeBytes: Number(kibibytes) * 1_024 }]
    }),
    memory: { bytes: Math.min(totalBytes, limitBytes), isLimited: limitBytes < totalBytes },
    addresses: all('address').flatMap((line) => {
      const [, device, ip] = /^\d+: (\S+) +inet ([\d.]+)/.exec(line) ?? []
      return device === undefined || ip === undefined ? [] : [{ device, ip }]
    }),
    usedPorts: ['tcp', 'udp'].flatMap((protocol) =>
      all(protocol).map((hex) => `${Number.parseInt(hex, 16)}/${protocol}`),
    ),
    firewall: one('firewall'),
    isInDockerSwarm: one('docker-swarm') !== '',
    hasIdentity: one('identity') !== '',
    info: parseJson(one('info')),
  }
}
