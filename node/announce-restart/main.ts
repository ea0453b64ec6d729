/**
 * Announces the return of a daemon that has been stopped, and puts its fences off (`announce.ts`).
 * `deploy/install.sh` and `cli/upgrade/trial-script.ts` run it, because a broken daemon does not do
 * that itself.
 *
 *     main.js PID SECONDS
 *
 * Its input is the swarm's unlock key, or nothing. It prints an empty line when the daemon may be
 * stopped, and ends when the next one may be started. Any other line is a warning.
 */
import { writeSync } from 'node:fs'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { messageOf } from '../../lib/errors.ts'
import { exitNow } from '../../lib/io/exit.ts'
import { parseUnlockKey } from '../../manager/model/keys/unlock-key.ts'
import { KeyVault } from '../identity/key-vault.ts'
import { lockStateDirectory } from '../io/state-lock.ts'
import { identityOf, isAlive } from '../keeper/process-identity.ts'
import { parseConfig } from '../settings/config.ts'
import { findDaemonFlags } from '../settings/daemon-flags.ts'
import { announceRestart } from './announce.ts'

const POLL_MS = 50
const LIFE_MAX_MS = 120_000
/** The flags of the systemd unit. They serve if the daemon has exited already. */
const UNIT_FLAGS = ['--config', '/etc/tsswarm/daemon.json']

const [pid = 0, seconds = 0] = process.argv.slice(2).map(Number)
const daemon = identityOf(pid)
setTimeout(() => exitNow(1), LIFE_MAX_MS)
try {
  const flags = findDaemonFlags(pid) ?? UNIT_FLAGS
  const key = await text(process.stdin)
  writeSync(1, '\n')
  while (pid > 0 && isAlive(daemon)) await delay(POLL_MS)
  const { stateDirectory } = parseConfig(flags)
  await lockStateDirectory(stateDirectory)
  const vault = new KeyVault(stateDirectory)
  if (vault.isLocked && (key.trim() === '' || !vault.unlock(parseUnlockKey(key))))
    throw new Error('this manager is locked')
  await announceRestart(stateDirectory, vault, seconds * 1_000)
} catch (error) {
  writeSync(1, `WARNING: a slow start of the daemon may stop tasks: ${messageOf(error)}\n`)
}
exitNow(0)
