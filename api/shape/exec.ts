/**
 * Parses the two requests behind `docker exec`: one creates the command, and the other starts it.
 * Older clients send some fields in both.
 */
import type { ExecConfig } from '../containers/exec-table.ts'
import { count, fieldsOf, flag, ignored, list, object, type Shape, text } from './shape.ts'

/** The height and width of the terminal. If there is no terminal, some clients send zeros. */
const size: Shape<readonly number[]> = list(count)

const ofConfig = fieldsOf<ExecConfig>()
export const execConfig: Shape<ExecConfig> = object<ExecConfig>(
  {
    args: [],
    env: [],
    user: '',
    directory: '',
    detachKeys: '',
    size: [],
    isPrivileged: false,
    isTerminal: false,
    hasInput: false,
    hasOutput: false,
    hasErrors: false,
  },
  {
    Cmd: ofConfig.always('args', list(text)),
    Env: ofConfig.always('env', list(text)),
    User: ofConfig.always('user', text),
    WorkingDir: ofConfig.always('directory', text),
    Privileged: ofConfig.always('isPrivileged', flag),
    Tty: ofConfig.always('isTerminal', flag),
    AttachStdin: ofConfig.always('hasInput', flag),
    AttachStdout: ofConfig.always('hasOutput', flag),
    AttachStderr: ofConfig.always('hasErrors', flag),
    DetachKeys: ofConfig.always('detachKeys', text),
    ConsoleSize: ofConfig.always('size', size),
    // A client can send `Detach` in the request that creates the command, but there it has no
    // effect. Only the value in the start request counts.
    Detach: ignored(),
  },
)

export type ExecStart = {
  readonly isDetached: boolean
  readonly isTerminal: boolean
  readonly size: readonly number[]
}

const ofStart = fieldsOf<ExecStart>()
export const execStart: Shape<ExecStart> = object<ExecStart>(
  { isDetached: false, isTerminal: false, size: [] },
  {
    Detach: ofStart.always('isDetached', flag),
    Tty: ofStart.always('isTerminal', flag),
    ConsoleSize: ofStart.always('size', size),
  },
)
