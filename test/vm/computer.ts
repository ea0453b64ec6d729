/** A user's computer with its own contexts, whose `ssh` can log in to servers as `admin`. */
import { execFile, execFileSync } from 'node:child_process'
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Server } from './server.ts'

/** The password of `admin` for sudo. */
export const PASSWORD = 'for sudo'

export class Computer {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'tsswarm-computer-'))
  readonly #key = join(this.folder, 'key')

  constructor() {
    const { folder } = this
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', this.#key])
    // `ssh` finds its files through /etc/passwd, so a wrapper keeps it away from the user's own.
    const options = `-F /dev/null -i ${this.#key} -o UserKnownHostsFile=${folder}/known_hosts`
    mkdirSync(join(folder, 'bin'))
    writeFileSync(join(folder, 'bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh ${options} "$@"\n`, {
      mode: 0o755,
    })
  }

  get publicKey(): string {
    return readFileSync(`${this.#key}.pub`, 'utf8').trim()
  }

  trust(address: string, hostKey: string): void {
    appendFileSync(join(this.folder, 'known_hosts'), `${address} ${hostKey}\n`)
  }

  async meet({ machine, address }: Server): Promise<void> {
    const hostKey = await machine.sh(`useradd --create-home --groups sudo admin
      echo 'admin:${PASSWORD}' | chpasswd
      mkdir /home/admin/.ssh
      echo '${this.publicKey}' >/home/admin/.ssh/authorized_keys
      ! command -v restorecon >/dev/null || restorecon -R /home
      systemctl start ssh
      cat /etc/ssh/ssh_host_ed25519_key.pub`)
    this.trust(address, hostKey)
  }

  /** Runs a shell script, and returns all of its output. An error has that output too. */
  async run(script: string): Promise<string> {
    const { folder } = this
    const env = {
      ...process.env,
      PATH: `${folder}/bin:${process.env['PATH']}`,
      npm_config_prefix: folder,
      TSSWARM_CONFIG: join(folder, 'config'),
      TSSWARM_HOST: '',
      DOCKER_HOST: '',
      XDG_CACHE_HOME: join(folder, 'cache'),
    }
    const whole = `exec </dev/null 2>&1\n${script}`
    const running = promisify(execFile)('sh', ['-ec', whole], { cwd: folder, env })
    const { stdout } = await running.catch((error) =>
      Promise.reject(new Error(`${error}${error.stdout}`)),
    )
    return stdout
  }

  close(): void {
    rmSync(this.folder, { recursive: true })
  }
}
