/**
 * One login to a host with the system's `ssh`, and the scripts that run through it. The user's own
 * configuration, keys and prompts apply to the login. All scripts share its connection, so nothing
 * is asked twice. If `ssh` cannot share a connection, as on Windows, each script logs in again.
 */

import { type ChildProcessWithoutNullStreams, execFile, spawn } from 'node:child_process'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { existsSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { World } from '../command.ts'
import { IS_WINDOWS } from '../local-files.ts'
import { formatSshAddress, listSshArguments, type SshAddress } from '../ssh/address.ts'
import { encodeScript, READER } from '../ssh/script.ts'

/** cloud-init prints this to standard output instead of letting root in. */
const OTHER_USER = /^Please login as the user "([\w.-]+)"/m
/** The login lasts until its input ends, so it never outlives this process. */
const GREETING = `sh -c 'echo; echo "tsswarm-login $(id -u) $(id -un) $SSH_CONNECTION"; exec cat'`
/** Runs `ssh`, and then removes the folder of its socket, also after Ctrl-C. */
const TIDY_SSH = 'trap : INT TERM HUP; ssh "$@"; status=$?; rm -rf "$0"; exit $status'
const LOGIN_OPTIONS = ['RemoteCommand=none', 'ClearAllForwardings=yes', 'ServerAliveInterval=15']
const ERROR_LINES_MAX = 20
/** The path of a socket has at most 104 bytes on macOS, and `ssh` first uses a longer name. */
const TMPDIR_LENGTH_MAX = 60

export type Outcome = { readonly status: number; readonly out: string; readonly err: string }
type Input = string | AsyncIterable<Uint8Array>
type User = {
  readonly name: string
  readonly isRoot: boolean
  /** The host's own address of the SSH connection. */
  readonly serverIp: string
}

export class Login {
  readonly address: SshAddress
  /** The host as the user has named it. */
  readonly name: string
  readonly user: User
  /** The arguments of `ssh` before a script's command. */
  #target: readonly string[]
  readonly #env: World['env']
  #sudo = { command: '', input: '' }
  /** Scripts run one after the other, because a server limits the sessions of a connection. */
  #previous: Promise<unknown> = Promise.resolve()
  #master: ChildProcessWithoutNullStreams

  private constructor(
    address: SshAddress,
    user: User,
    ssh: { master: ChildProcessWithoutNullStreams; target: readonly string[]; env: World['env'] },
  ) {
    this.address = address
    this.name = nameOf(address)
    this.user = user
    this.#master = ssh.master
    this.#env = ssh.env
    this.#target = ssh.target
  }

  /**
   * Logs in. `ssh` may ask questions on the terminal until this returns, so a caller opens one login
   * at a time. `say` gets what `ssh` prints meanwhile.
   */
  static async open(
    address: SshAddress,
    env: World['env'],
    say: (line: string) => void,
  ): Promise<Login> {
    const policy = await listPolicyOptions(address, env)
    const options = [...LOGIN_OPTIONS.flatMap((option) => ['-o', option]), ...policy]
    const { master, findTarget } = startMaster(
      [...options, '-T', ...listSshArguments(address)],
      env,
    )
    master.stdin.on('error', () => undefined)
    const closed = once(master, 'close')
    const said: string[] = []
    let isOpen = false
    createInterface(master.stderr).on('line', (line) => {
      if (isOpen || line.trim() === '') return
      said.push(line)
      say(line)
    })
    for await (const line of createInterface(master.stdout)) {
      const [word, id, name = '', , , serverIp = ''] = line.split(' ')
      if (OTHER_USER.test(line)) said.push(line)
      if (word !== 'tsswarm-login') continue
      isOpen = true
      master.stdout.resume()
      return new Login(
        address,
        { name, isRoot: id === '0', serverIp },
        { master, target: findTarget(), env },
      )
    }
    await closed
    throw new SwarmError('unavailable', explainFailedLogin(nameOf(address), said))
  }

  /** Logs in again, as after a reboot. sudo gets the same password. */
  async reopen(): Promise<void> {
    await this.close()
    const other = await Login.open(this.address, this.#env, () => undefined)
    this.#master = other.#master
    this.#target = other.#target
  }

  /** Returns the IPv4 address that `ssh` calls. Behind NAT, the host itself does not have it. */
  async findCalledIp(): Promise<string | undefined> {
    const [, host = ''] =
      /^hostname (.+)$/m.exec(await readSshConfig(this.address, this.#env)) ?? []
    const found = await lookup(host, { family: 4 }).catch(() => undefined)
    return found?.address.startsWith('127.') ? undefined : found?.address
  }

  /** Runs all further scripts with sudo, if sudo accepts this password or needs none. */
  async trySudo(password: string | undefined): Promise<Outcome> {
    // `-k` ignores remembered passwords, so that sudo behaves the same way each time.
    const command = `env LC_ALL=C sudo -k ${password === undefined ? '-n' : '-S -p ""'} `
    const input = password === undefined ? '' : `${password}\n`
    const outcome = await finish(this.#spawn(...this.#target, `${command}sh -c true`), input)
    if (outcome.status === 0) this.#sudo = { command, input }
    return outcome
  }

  /** Starts a shell script. What the caller writes to the process is the script's input. */
  start(script: string): ChildProcessWithoutNullStreams {
    const child = this.#spawn(...this.#target, this.#sudo.command + READER)
    child.stdin.write(this.#sudo.input + encodeScript(script))
    return child
  }

  /** Runs a shell script, and returns its output. `what` names the script in an error. */
  async run(what: string, script: string, input: Input = ''): Promise<string> {
    const outcome = this.#previous.then(() => finish(this.start(script), input))
    this.#previous = outcome.catch(() => undefined)
    const { status, out, err } = await outcome
    if (status === 0) return out
    const lines = (err.trim() || out.trim()).split('\n').slice(-ERROR_LINES_MAX)
    const cause = status === 255 ? 'the SSH connection is lost' : `exit status ${status}`
    throw new SwarmError(
      'unavailable',
      [`${this.name}: ${what} failed (${cause})`, ...lines.filter(Boolean)].join('\n  '),
      { retriable: status === 255 },
    )
  }

  async close(): Promise<void> {
    this.#master.stdin.end()
    if (this.#target.includes('-S')) await finish(this.#spawn('-O', 'exit', ...this.#target), '')
    else this.#master.kill()
  }

  #spawn(...args: readonly string[]): ChildProcessWithoutNullStreams {
    const child = spawn('ssh', args, { env: this.#env })
    // An `ssh` that ends early closes its input. Its exit status tells why.
    child.stdin.on('error', () => undefined)
    return child
  }
}

/** Starts the first `ssh`. After its login, `findTarget` returns the arguments for the later ones. */
function startMaster(
  args: readonly string[],
  env: World['env'],
): { master: ChildProcessWithoutNullStreams; findTarget: () => readonly string[] } {
  const alone = ['-o', 'ControlPath=none', ...args]
  if (IS_WINDOWS)
    return { master: spawn('ssh', [...alone, GREETING], { env }), findTarget: () => alone }
  const folder = mkdtempSync(
    join(tmpdir().length > TMPDIR_LENGTH_MAX ? '/tmp' : tmpdir(), 'tsswarm-'),
  )
  const socket = ['-S', join(folder, 's').replaceAll('%', '%%')]
  const sharing = ['-o', 'ControlMaster=yes', '-o', 'ControlPersist=no', ...socket]
  // If the login has ended, the failing proxy keeps `ssh` from starting another one.
  const shared = ['-F', '/dev/null', ...socket, '-o', 'ProxyCommand=false', '-T', 'host']
  return {
    master: spawn('sh', ['-c', TIDY_SSH, folder, ...sharing, ...args, GREETING], { env }),
    findTarget: () => (existsSync(join(folder, 's')) ? shared : alone),
  }
}

/** Returns a host's address as a user would type it. */
export function nameOf(address: SshAddress): string {
  return formatSshAddress(address).replace(/^ssh:\/\//, '')
}

/**
 * Returns the options that depend on the user's configuration of `ssh`. If it accepts unknown host
 * keys without asking, it is overruled. If it sets no time limit for connecting, it gets one.
 */
export async function listPolicyOptions(
  address: SshAddress,
  env: World['env'],
): Promise<readonly string[]> {
  const stdout = await readSshConfig(address, env)
  const isStrict = /^stricthostkeychecking (?:true|yes)$/m.test(stdout)
  // The limit also runs while a jump host asks its questions, so such a login gets none.
  const needsLimit =
    /^connecttimeout none$/m.test(stdout) && !/^proxy(?:jump|command) /m.test(stdout)
  return [
    ...(isStrict ? [] : ['-o', 'StrictHostKeyChecking=ask']),
    ...(needsLimit ? ['-o', 'ConnectTimeout=20'] : []),
  ]
}

async function readSshConfig(address: SshAddress, env: World['env']): Promise<string> {
  const args = ['-G', '-T', ...listSshArguments(address)]
  const { stdout } = await promisify(execFile)('ssh', args, { env }).catch((error: unknown) => {
    if (error instanceof Error && systemCodeOf(error) === 'ENOENT')
      throw new SwarmError('not-found', "ssh is not installed: install OpenSSH's client")
    throw error
  })
  return stdout
}

function explainFailedLogin(name: string, said: readonly string[]): string {
  const text = said.join('\n')
  const start = `${name}: cannot log in`
  const [, user] = OTHER_USER.exec(text) ?? []
  if (user !== undefined)
    return `${start}, because the host asks for the user ${user}. Name it as ${user}@HOST`
  if (text.includes('IDENTIFICATION HAS CHANGED'))
    return `${start}, because a host key has changed. If the host was reinstalled, remove its old key with 'ssh-keygen -R HOST'`
  if (text.includes('Host key verification failed'))
    return `${start}, because a host key is unknown. Run this command in a terminal and compare the fingerprint, or add the key to ~/.ssh/known_hosts`
  if (text.includes('Permission denied'))
    return `${start}, because the host refuses the user or the key. Name the user as USER@HOST, and load the key with 'ssh-add' or send it with 'ssh-copy-id'`
  return `${start} (${said.at(-1) ?? 'ssh has exited'}). Check the address, and that 'ssh' reaches the host`
}

async function finish(child: ChildProcessWithoutNullStreams, input: Input): Promise<Outcome> {
  let out = ''
  let err = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    out += text
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    err += text
  })
  if (typeof input === 'string') child.stdin.end(input)
  // If the input breaks off, the script sees its early end and fails.
  else pipeline(input, child.stdin).catch(() => undefined)
  const [status] = await once(child, 'close')
  // Many cloud servers lack their own name in /etc/hosts. The warning would hide a real cause.
  err = err.replace(/^sudo: unable to resolve host .*\n/gm, '')
  return { status: typeof status === 'number' ? status : 255, out, err }
}
