/**
 * Looks for managers of a lost swarm at their saved SSH addresses. The new hosts look for them too,
 * but cannot reach them in another private network.
 */
import { execFile } from 'node:child_process'
import { type Json, parseJson } from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import { API_SOCKET } from '../../rules/api-socket.ts'
import type { World } from '../command.ts'
import { listSshArguments, type SshAddress } from '../ssh/address.ts'
import { encodeScript, READER } from '../ssh/script.ts'

const ANSWER_MS = 20_000
/** Nothing may be asked, because all hosts are tried at once, and most of them are gone. */
const OPTIONS = [
  'BatchMode=yes',
  'StrictHostKeyChecking=yes',
  'ConnectTimeout=8',
  'ControlPath=none',
  'RemoteCommand=none',
  'ClearAllForwardings=yes',
]

/** Returns the reply of the host's daemon to `GET /info`, or undefined. */
export function findInfo(address: SshAddress, env: World['env']): Promise<Json> {
  const options = OPTIONS.flatMap((option) => ['-o', option])
  const args = [...options, '-T', ...listSshArguments(address), READER]
  const host = quote(`unix://${address.socketPath ?? API_SOCKET}`)
  return new Promise((resolve) => {
    const ssh = execFile('ssh', args, { env, timeout: ANSWER_MS }, (_error, output) =>
      resolve(parseJson(output.trimEnd().split('\n').at(-1) ?? '')),
    )
    ssh.stdin?.on('error', () => undefined)
    ssh.stdin?.end(encodeScript(`echo; tsswarm --host ${host} info --json`))
  })
}
