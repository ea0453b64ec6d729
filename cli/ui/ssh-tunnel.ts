/**
 * Opens an SSH tunnel to the API socket of another host: `ssh` forwards a private local socket to
 * it. The user's own SSH configuration, keys and prompts apply.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../lib/errors.ts'
import { Client, findEndpoint } from '../client.ts'
import type { World } from '../command.ts'
import { usageError } from '../usage-error.ts'

const POLL_MS = 50
/**
 * Options for `ssh`. Connection sharing is off, so that the tunnel lasts exactly as long as this
 * `ssh` process. `ssh` exits if it cannot open the local socket or the host is silent for 45 s.
 */
const OPTIONS = ['ControlPath=none', 'ExitOnForwardFailure=yes', 'ServerAliveInterval=15']

export type SshTunnel = {
  readonly client: Client
  /** A promise that rejects when `ssh` exits, which means that the tunnel is gone. */
  readonly ended: Promise<never>
  readonly close: () => void
}

/**
 * Opens the SSH tunnel. `host` is the address of the API on the remote host, in the form
 * `unix:///PATH`.
 */
export async function openSshTunnel(
  destination: string,
  host: string,
  { env, onSignal }: Pick<World, 'env' | 'onSignal'>,
): Promise<SshTunnel> {
  const remote = /^unix:\/\/(\/.+)$/.exec(host)?.[1]
  if (remote === undefined)
    throw usageError(`--ssh needs a socket on the other host, but the daemon's address is ${host}`)
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-ssh-'))
  const local = join(folder, 'api.sock')
  const options = OPTIONS.flatMap((option) => ['-o', option])
  const args = [...options, '-N', '-L', `${local}:${remote}`, '--', destination]
  // Ctrl-C sends SIGINT to `ssh` too, so start `ssh` through a wrapper shell that makes it ignore
  // the signal. After Ctrl-C, `tsswarm ui` still uses the tunnel to sign out of the dashboard.
  const ssh = spawn('sh', ['-c', 'trap "" INT; exec ssh "$@"', 'ssh', ...args], {
    env,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  const ended = once(ssh, 'exit').then(([code]) => {
    const cause = code === 127 ? 'ssh is not installed' : 'ssh has exited'
    throw new SwarmError('unavailable', `no connection to ${destination}: ${cause}`)
  })
  ended.catch(() => undefined)
  const close = (): void => {
    ssh.kill()
    rmSync(folder, { recursive: true, force: true })
  }
  const release = onSignal(() => ssh.kill())
  try {
    while (!existsSync(local)) await Promise.race([ended, delay(POLL_MS)])
  } catch (error) {
    close()
    throw error
  } finally {
    release()
  }
  const flags = { tlscacert: undefined, tlscert: undefined, tlskey: undefined }
  const endpoint = findEndpoint({ ...flags, host: `unix://${local}` }, env)
  return { client: new Client({ ...endpoint, host: `${destination}:${remote}` }), ended, close }
}
