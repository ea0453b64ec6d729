/**
 * The entry point of `tsswarm keeper`, which the systemd unit `tsswarm-keeper.service` runs with
 * the daemon's flags. It reads the settings and then execs the keeper, the daemon's helper process.
 * systemd restarts the keeper after a crash. On hosts without systemd, the shell script in
 * `launch.ts` does that.
 *
 * The daemon can also start a keeper itself. All keepers take the same lock, so only one runs at a
 * time.
 */
import { readConfigOrExit } from '../../settings/config.ts'
import { openHostPaths } from '../host-paths.ts'
import { KEEPER_ENVIRONMENT, keeperCommand, LOCKED_STATUS } from '../launch.ts'

const FLOCK = '/usr/bin/flock'

const paths = openHostPaths(readConfigOrExit().stateDirectory)
process.execve?.(
  FLOCK,
  [
    FLOCK,
    '--nonblock',
    '--conflict-exit-code',
    String(LOCKED_STATUS),
    '--no-fork',
    paths.keeperLock,
    ...keeperCommand(paths),
  ],
  { ...process.env, ...KEEPER_ENVIRONMENT },
)
