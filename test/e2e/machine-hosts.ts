/**
 * Bare hosts with Debian's SSH server and sudo, and a user's computer with a terminal and an SSH
 * agent. Each of them is a set of namespaces with its own /etc, so nothing is left on this machine.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { TSSWARM, waitFor } from '../../deploy/quickstart/cluster.ts'
import {
  addressOf,
  makeHosts,
  type Net,
  netnsOf,
  removeHosts,
  setLink,
} from '../../deploy/quickstart/hosts.ts'
import { defined } from '../../lib/assert.ts'
import { limitHost, listV1Folders } from './host-cgroups.ts'
import { firstLine, ip } from './namespaces.ts'
import { newCgroup, removeCgroupTree, SYSTEMD_HOST } from './systemd-host.ts'

export const PASSWORD = ` it's "$(secret)" \\n`
/** What the user types in a terminal. */
const ANSWERS: readonly (readonly [RegExp, string])[] = [
  [/\(yes\/no.*\? $/, 'yes'],
  [/Password for sudo.*: $/, PASSWORD],
  [/Where should the backups go.*later: /, ''],
]
/** `gate` is the jump host for `c`, and has no systemd. */
const NAMES = ['a', 'b', 'c', 'gate'] as const
export type Name = (typeof NAMES)[number] | 'd' | 'e'

const SHUTDOWN_MS = 600_000
const KILL_MS = 60_000
const ROOT_ENV = { PATH: '/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' }

const PRIVATE_ETC = `
set -eu
mount -t tmpfs tmpfs /run
kept=\${DISK:-/run}
mkdir -p $kept/upper $kept/work
mount -t overlay overlay -o lowerdir=/etc,upperdir=$kept/upper,workdir=$kept/work /etc
cat $FOLDER/hosts >/etc/hosts
rm -f /etc/resolv.conf
`

const HOST = `${PRIVATE_ETC}
for folder in /opt /usr/local /var/lib /var/log /home /root; do
  if [ -z "$DISK" ]; then mount -t tmpfs -o mode=755 tmpfs $folder
  else mkdir -p $DISK$folder; mount --bind $DISK$folder $folder; fi
done
until_true() { until "$@"; do sleep 0.1; done; }
for program in /usr/bin/node /usr/bin/nc /usr/bin/python3 /usr/bin/apt-get; do
  [ ! -e $program ] || mount --bind /dev/null $program
done
set_up() {
# These stubs keep the installer from fetching optional packages that this machine lacks.
mkdir /usr/local/sbin
for program in tini-static wg apparmor_parser; do
  command -v $program >/dev/null || ln -s /bin/false /usr/local/sbin/$program
done
sed -i '/^\\(admin\\|deploy\\|tsswarm\\):/d' /etc/passwd /etc/shadow /etc/group /etc/gshadow
usermod --password '*' root
useradd --create-home --password '*' --shell /bin/bash deploy
useradd --create-home --shell /bin/sh admin
printf 'admin:%s\\n' "$PASSWORD" | chpasswd
sed -i '1i echo words from a start-up file' /home/deploy/.bashrc
cat >/etc/sudoers <<END
Defaults use_pty, logfile=$FOLDER/$NAME.sudo.log
admin ALL=(ALL) ALL
deploy ALL=(ALL) NOPASSWD: ALL
END
chmod 0440 /etc/sudoers
install -m 0644 $FOLDER/key.pub /etc/ssh/authorized
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/host-key
cat >/etc/ssh/sshd_config <<END
HostKey /etc/ssh/host-key
AuthorizedKeysFile /etc/ssh/authorized
PasswordAuthentication no
KbdInteractiveAuthentication no
MaxSessions 2
AllowUsers $USERS
END
}
if [ -e /etc/ssh/host-key ]; then again=again; else again=; set_up; fi
mkdir /run/sshd
${SYSTEMD_HOST}
if [ $NAME = gate ]; then inside() { "$@"; }; else boot $again; fi
inside hostname $NAME
inside env -i /usr/sbin/sshd -E $FOLDER/$NAME.ssh.log
echo ready
exec cat
`

const COMPUTER = `${PRIVATE_ETC}
sed -i "s|^root:.*|root:x:0:0::$HOME:/bin/sh|" /etc/passwd
ssh-agent -a $SSH_AUTH_SOCK >/dev/null
ssh-add -q $FOLDER/key
rm $FOLDER/key
echo ready
exec cat
`

const SSH_CONFIG = `Host c.example.com
  ProxyJump deploy@gate.example.com
Host a.example.com
  StrictHostKeyChecking no
  LogLevel ERROR
  RequestTTY force
`

export type Session = { readonly status: number; readonly output: string }

/** Where the hosts keep their files. Only those on the disk survive a reboot. */
type Storage = 'memory' | 'disk'

export class BareHosts {
  readonly folder: string = mkdtempSync('/var/tmp/tsswarm-machines-')
  readonly home: string = join(this.folder, 'home')
  /** If it is set before the start, each host has this much memory, and all cgroup controllers. */
  memoryBytes: number | undefined
  readonly #net: Net
  readonly #names: readonly Name[]
  readonly #storage: Storage
  readonly #holders = new Map<string, ChildProcess>()
  readonly #cgroups = new Map<Name, string>()
  readonly #env = {
    FOLDER: this.folder,
    HOME: this.home,
    PATH: `${dirname(TSSWARM)}:${dirname(process.execPath)}:/usr/sbin:/usr/bin:/sbin:/bin`,
    SSH_AUTH_SOCK: '/run/agent',
  }

  /** Without `gate`, all hosts are reached directly. */
  constructor(net: Net, names: readonly Name[] = NAMES, storage: Storage = 'memory') {
    this.#storage = storage
    this.#net = net
    this.#names = names
  }

  async start(): Promise<void> {
    const hosts = [...this.#names, 'computer'].map((name, index) => ({
      name: `h-${name}`,
      address: addressOf(this.#net, index + 1),
    }))
    removeHosts(this.#net)
    makeHosts(this.#net, hosts)
    const lines = this.#names.map((name) => `${this.addressOf(name)} ${name}.example.com ${name}\n`)
    writeFileSync(join(this.folder, 'hosts'), `127.0.0.1 localhost\n${lines.join('')}`)
    mkdirSync(join(this.home, '.ssh'), { recursive: true })
    const hasGate = this.#names.includes('gate')
    writeFileSync(join(this.home, '.ssh', 'config'), hasGate ? SSH_CONFIG : '', { mode: 0o600 })
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(this.folder, 'key')])
    await Promise.all([
      this.#hold('computer', COMPUTER, this.#env),
      ...this.#names.map((name) => this.powerOn(name)),
    ])
  }

  /** Boots a host. It has a new network stack, a new boot ID and an empty /run. */
  powerOn(name: Name): Promise<void> {
    makeHosts(this.#net, [{ name: `h-${name}`, address: this.addressOf(name) }])
    // The other hosts remember the hardware address across a reboot.
    const hardware = `02:00:00:00:00:1${this.#names.indexOf(name)}`
    ip('-n', netnsOf(this.#net, `h-${name}`), 'link', 'set', 'eth0', 'address', hardware)
    const cgroup = newCgroup()
    this.#cgroups.set(name, cgroup)
    return this.#hold(name, HOST, {
      PATH: '/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin',
      FOLDER: this.folder,
      DISK: this.#storage === 'disk' ? join(this.folder, `${name}.disk`) : '',
      NAME: name,
      CGROUP: cgroup,
      V1_CGROUPS: this.memoryBytes === undefined ? '' : limitHost(cgroup, this.memoryBytes),
      USERS: this.#names.includes('gate') && name === 'c' ? `*@${this.addressOf('gate')}` : '*',
      PASSWORD,
    })
  }

  /** Lets systemd stop all units as for a reboot, and leaves the host off. */
  async shutDown(name: Name): Promise<void> {
    await this.runBeside(
      name,
      'systemctl start --no-block --job-mode=replace-irreversibly reboot.target',
    )
    await this.untilHalted(name)
  }

  /** Waits until a host has shut itself down for a reboot, and leaves it off. */
  async untilHalted(name: Name): Promise<void> {
    const halted = this.pathOn(name, '/run/halted')
    await waitFor(
      `the shutdown of ${name}`,
      SHUTDOWN_MS,
      async () => existsSync(halted) || undefined,
    )
    await this.cutPower(name)
  }

  /** Ends a host at once. Its link goes first, so that no peer sees a connection close. */
  async cutPower(name: Name): Promise<void> {
    const netns = netnsOf(this.#net, `h-${name}`)
    setLink(this.#net, `h-${name}`, false)
    this.#holders.get(name)?.kill('SIGKILL')
    await this.#removeCgroup(name)
    ip('-n', netns, 'link', 'delete', 'eth0')
    ip('netns', 'delete', netns)
  }

  addressOf(name: Name): string {
    return addressOf(this.#net, this.#names.indexOf(name) + 1)
  }

  /** Runs a script as root on a host with systemd, without SSH. */
  runOn(name: Name, script: string): string {
    return execFileSync('nsenter', this.#enter(name, script), { encoding: 'utf8', env: ROOT_ENV })
  }

  /** Does the same as `runOn` without blocking this thread. */
  async runBeside(name: Name, script: string): Promise<string> {
    return (await promisify(execFile)('nsenter', this.#enter(name, script), { env: ROOT_ENV }))
      .stdout
  }

  /** Returns the path at which this machine sees a file of a host. */
  pathOn(name: Name, path: string): string {
    return `/proc/${this.#findSystemd(name)}/root${path}`
  }

  /** Returns the path of the network namespace of a process on a host. */
  findNetwork(name: Name, pid: number): string {
    return this.pathOn(name, `/proc/${pid}/ns/net`)
  }

  countLogins(name: Name): number {
    const log = readFileSync(join(this.folder, `${name}.ssh.log`), 'utf8')
    return log.split('Accepted publickey').length - 1
  }

  /** Runs a script on the user's computer without a terminal. */
  runScript(script: string, input = ''): Promise<Session> {
    return this.#onComputer(['sh', '-ec', `exec 2>&1\n${script}`], (child) =>
      child.stdin?.end(input),
    )
  }

  /** Runs a script in a terminal, whose user accepts host keys and types the password. */
  runInTerminal(script: string): Promise<Session> {
    const command = ['script', '-qec', `set -e; stty cols 200\n${script}`, '/dev/null']
    return this.#onComputer(command, (child) => {
      let unanswered = ''
      child.stdout?.on('data', (data) => {
        unanswered += data
        const [, answer] = ANSWERS.find(([question]) => question.test(unanswered)) ?? []
        if (answer === undefined) return
        unanswered = ''
        child.stdin?.write(`${answer}\r`)
      })
    })
  }

  async close(): Promise<void> {
    for (const holder of this.#holders.values()) holder.kill('SIGKILL')
    for (const name of this.#cgroups.keys()) await this.#removeCgroup(name)
    removeHosts(this.#net)
    rmSync(this.folder, { recursive: true })
  }

  async #removeCgroup(name: Name): Promise<void> {
    const cgroup = defined(this.#cgroups.get(name), 'the host has power')
    await waitFor(
      `the end of all processes of ${name}`,
      KILL_MS,
      async () =>
        readFileSync(`${cgroup}/cgroup.events`, 'utf8').includes('populated 0') || undefined,
    )
    for (const each of [cgroup, ...listV1Folders(cgroup).filter(existsSync)]) removeCgroupTree(each)
    this.#cgroups.delete(name)
  }

  #enter(name: Name, script: string): readonly string[] {
    const pid = this.#findSystemd(name)
    return ['--target', pid, '--mount', '--pid', '--uts', '--net', 'sh', '-ec', script]
  }

  #findSystemd(name: Name): string {
    return (
      readFileSync(`${this.#cgroups.get(name)}/init.scope/cgroup.procs`, 'utf8').split('\n')[0] ??
      ''
    )
  }

  async #onComputer(
    command: readonly string[],
    type: (child: ChildProcess) => void,
  ): Promise<Session> {
    const pid = this.#holders.get('computer')?.pid
    const namespaces = ['--target', String(pid), '--mount', '--net']
    const processes = `--pid=/proc/${pid}/ns/pid_for_children`
    const child = spawn('nsenter', [...namespaces, processes, ...command], {
      env: this.#env,
      // A new session has no terminal, even if the tests run in one.
      detached: true,
      stdio: ['pipe', 'pipe', 'inherit'],
    })
    let output = ''
    child.stdout.on('data', (data) => {
      output += data
    })
    type(child)
    const [status] = await once(child, 'close')
    // After a quick login the command erases this line, so a user would not see it.
    const shown = output.replaceAll('\r', '').replaceAll(/connecting to .*\n.\[A.\[2K/gm, '')
    return { status, output: shown }
  }

  /** Starts the first process of a computer. All others end with it, and it ends with its input. */
  async #hold(name: string, script: string, env: NodeJS.ProcessEnv): Promise<void> {
    const args = [
      `--net=/run/netns/${netnsOf(this.#net, `h-${name}`)}`,
      ...['unshare', '--mount', '--pid', '--uts', '--fork', '--mount-proc', '--kill-child'],
      ...['sh', '-c', script],
    ]
    const holder = spawn('nsenter', args, { env, cwd: '/', stdio: ['pipe', 'pipe', 'inherit'] })
    this.#holders.set(name, holder)
    if ((await firstLine(holder)) !== 'ready') throw new Error(`${name} has not started`)
  }
}
