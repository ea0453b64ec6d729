/**
 * The one way to start a program that handles users' files, such as restic, rsync, tar or git. It
 * runs in a mount namespace with the named files and the system's programs. So no symbolic link leads
 * to anything else of the host, even if a task plants one while the program runs.
 *
 * The namespace is built with util-linux, which every host has. A further package would stop the
 * backups of upgraded hosts that lack it. `test/tidy-programs.test.ts` forbids other ways.
 */
import { readFileSync } from 'node:fs'
import { basename, dirname, resolve } from 'node:path'
import { quote } from '../../lib/shell/quote.ts'

/** Each path is the same inside and outside. A path that does not exist is left out. */
export type Sandbox = {
  readonly reads?: readonly string[]
  readonly writes?: readonly string[]
  /** A folder to read while tasks change it. Since Linux 5.10, its links are not followed at all. */
  readonly live?: string | undefined
  /** The program, if the command is a shell that starts it. */
  readonly program?: string
  /**
   * Adds the files for DNS and TLS. Such a client gets no /proc, so it needs no PID namespace. In one,
   * restic could not tell whether the holder of a lock is alive.
   */
  readonly isClient?: boolean
  readonly cwd?: string
}

/** The exit code if the program is not installed. */
export const NOT_INSTALLED = 127
const SETUP_FAILED = 125
const CAP_SYS_ADMIN = 21n
const SYSTEM = ['', '/usr', '/usr/local']
  .flatMap((top) => ['bin', 'sbin', 'lib', 'lib64', 'libexec'].map((name) => `${top}/${name}`))
  .concat('/etc/ld.so.cache', '/etc/alternatives', '/dev/null', '/dev/urandom')
const FOR_CLIENTS = [
  ...['/etc/hosts', '/etc/resolv.conf', '/etc/nsswitch.conf', '/etc/gai.conf', '/etc/localtime'],
  ...['/etc/ssl/certs', '/etc/ssl/ca-bundle.pem', '/etc/pki/tls/certs', '/etc/pki/ca-trust'],
  ...['/etc', '/usr/share', '/usr/local/share', '/var/lib'].map((top) => `${top}/ca-certificates`),
  ...['/etc/crypto-policies', '/usr/share/crypto-policies'],
]

/**
 * The new root is put together below /sys, which hides no file that it needs. It is read-only, so a
 * missing folder cannot turn into one in memory. One call of `mount` reads all lines of the table.
 * The C library changes some permissions through /proc/self/fd, and `umount` wants a list of mounts.
 * Debian after 13 lacks `pivot_root` by default. There the new root covers the old one instead.
 */
const SCRIPT = String.raw`set -e
found=$(command -v "$program") || { echo "program \"$program\" is not installed" >&2; exit ${NOT_INSTALLED}; }
trap 'echo "the sandbox for $name could not be set up" >&2; exit ${SETUP_FAILED}' EXIT
export LIBMOUNT_FORCE_MOUNT2=always PATH="/program:$PATH:/usr/sbin:/sbin"
mount -n -t tmpfs -o mode=0755 sandbox /sys
cd /sys
folders= at=0
plan() { at=$((at + 1)); eval "f$at=\$1"; [ ! -d "$1/." ] || folders="$folders \"./\$f$at\""; }
each plan
eval "mkdir -p old new etc proc/self program $parents $folders"
echo root:x:0:0::/:/bin/sh >etc/passwd
: >proc/self/mountinfo
add() {
  [ -e "$1" ] || return 0
  [ -e ".$1" ] || : >".$1"
  if [ -w "$1" ]; then printf '%s\n' "$2"; else printf '%s,ro\n' "$2"; fi
}
{ echo '/sys /sys/new none bind,ro'; each add; } >table
mount -n --all --fstab table
if [ ! "$found" -ef "/usr/bin/$name" ] || [ -L "$found" ]; then
  : >"program/$name"
  mount -n -o bind,ro "$found" "new/program/$name"
fi
[ $$ != 1 ] || mount -n -t proc -o ro,subset=pid proc new/proc 2>/dev/null || :
: >table
cd new
if command -v pivot_root >/dev/null; then
  pivot_root . old
  hash -r
  umount -n -c -l /old
  cd "$cwd"
else
  mount -n -c --move . /
  set -- unshare --root=. --wd="$cwd" -- "$@"
fi
trap - EXIT
exec "$@"`

let canMount: boolean | undefined

/**
 * Returns the command that runs `argv` in a sandbox. A daemon that may not mount runs its tasks as
 * plain processes, which see the host anyway. It gets `argv` back.
 */
export function sandboxed(argv: readonly string[], sandbox: Sandbox): readonly string[] {
  canMount ??= hasCapability(CAP_SYS_ADMIN)
  if (!canMount) return argv
  const [first = '', ...args] = argv
  const { program = first, isClient = false, cwd = '/' } = sandbox
  const mounts = listMounts(sandbox)
  const calls = mounts.map(({ path, flags }) => {
    const field = path.replace(/[ \t-\r\\]/g, (each) => `\\${toOctal(each)}`)
    return `$1 ${quote(path)} ${quote(`${field} /sys/new${field} none rbind,nosuid,${flags}`)}`
  })
  const parents = [...new Set(mounts.map(({ path }) => quote(`.${dirname(path)}`)))].join(' ')
  const variables = Object.entries({ program, name: basename(program), cwd, parents })
  const script = [
    ...variables.map(([name, value]) => `${name}=${quote(value)}`),
    `each() { ${calls.join('; ')}; }`,
    SCRIPT,
  ].join('\n')
  const namespaces = ['--mount', '--propagation=slave', ...(isClient ? [] : ['--pid', '--fork'])]
  return ['unshare', ...namespaces, 'sh', '-c', script, 'sandbox', basename(first), ...args]
}

/** A folder comes before the paths in it, which it would hide. */
function listMounts(sandbox: Sandbox): readonly Readonly<Record<'path' | 'flags', string>>[] {
  const { reads = [], writes = [], live, isClient } = sandbox
  const withFlags = (paths: readonly string[], flags: string) =>
    paths.map((path) => ({ path: resolve(path), flags }))
  // A task can create device files, for example one for the host's disk.
  return [
    ...withFlags(isClient ? [...SYSTEM, ...FOR_CLIENTS] : SYSTEM, 'ro'),
    ...withFlags(reads, 'ro,nodev'),
    ...withFlags(live === undefined ? [] : [live], 'ro,nodev,nosymfollow'),
    ...withFlags(writes, 'nodev'),
  ].toSorted((a, b) => a.path.length - b.path.length)
}

function toOctal(character: string): string {
  return character.charCodeAt(0).toString(8).padStart(3, '0')
}

/** Returns whether the daemon has the capability with this number. */
export function hasCapability(number: bigint): boolean {
  if (process.platform !== 'linux') return false
  const [, bits = '0'] = /^CapEff:\t(\w+)$/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? []
  return ((BigInt(`0x${bits}`) >> number) & 1n) === 1n
}
