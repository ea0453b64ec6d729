/** Runs OpenSSH's server on the loopback address, for tests of backups over SFTP. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { findFreePorts } from './s3-server.ts'

export type SftpServer = {
  /** The address of the server's root folder. An absolute path can be appended. */
  readonly address: string
  /** The private key that the server accepts. */
  readonly privateKey: string
  /** The server's key, as `ssh-keyscan` prints it. */
  readonly hostKey: string
  readonly stop: () => Promise<void>
}

/** Creates a pair of keys at `path`, and returns it. */
export function newKeyPair(path: string): { privateKey: string; publicKey: string } {
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', path])
  return { privateKey: readFileSync(path, 'utf8'), publicKey: readFileSync(`${path}.pub`, 'utf8') }
}

/** Starts a server whose keys are in `folder`. */
export async function startSftpServer(folder: string): Promise<SftpServer> {
  const { privateKey } = newKeyPair(join(folder, 'user'))
  const { publicKey } = newKeyPair(join(folder, 'host'))
  const [port] = await findFreePorts(1)
  // The server needs this empty folder, which only its systemd unit creates.
  mkdirSync('/run/sshd', { recursive: true })
  const options = [
    ...[`ListenAddress=127.0.0.1:${port}`, `HostKey=${folder}/host`, 'PidFile=none'],
    ...[`AuthorizedKeysFile=${folder}/user.pub`, 'StrictModes=no', 'PasswordAuthentication=no'],
    ...['Subsystem=sftp internal-sftp', 'ForceCommand=internal-sftp', 'DisableForwarding=yes'],
  ].map((option) => `-o${option}`)
  const sshd = ['/usr/sbin/sshd', '-D', '-e', '-f', '/dev/null', ...options]
  const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...sshd])
  const exited = once(child, 'exit')
  const words = String(await once(child.stderr, 'data'))
  if (!words.startsWith('Server listening')) throw new Error(words)
  return {
    address: `sftp://root@127.0.0.1:${port}/`,
    privateKey,
    hostKey: `[127.0.0.1]:${port} ${publicKey}`,
    stop: async () => {
      child.kill('SIGKILL')
      await exited
    },
  }
}
