/**
 * Runs commands for the keeper, one at a time, in a small long-lived `sh` process. Spawning a
 * program from Node.js takes 9 ms and blocks the main thread for 6 ms, which delays packet
 * forwarding. Through the shell, it takes 2 ms and blocks for 0.2 ms.
 *
 * Programs are called by full path and every word is quoted, so the shell expands nothing. When the
 * keeper exits, the shell's input closes and the shell exits too. A command that starts a
 * background process must detach it (`setsid`) and redirect its output.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { accessSync, constants } from 'node:fs'
import { join } from 'node:path'
import { DEFAULT_PATH } from '../../lib/docker/defaults.ts'
import { SwarmError } from '../../lib/errors.ts'
import { quote } from '../../lib/shell/quote.ts'
import type { CommandRequest, CommandResult } from './protocol.ts'

const OUTPUT_BYTES_MAX: number = 4 * 1024 * 1024
const MARK_BYTES = 16
/**
 * The maximum length of the terminator line that the shell prints after each command: a random
 * marker, a space, the exit code and a newline.
 */
const END_LENGTH_MAX: number = 2 * MARK_BYTES + 5

type Command = Omit<CommandRequest, 'kind' | 'key'>

type Output = {
  readonly pieces: Buffer[]
  /**
   * The tail of a command's output, which is searched for the terminator line that the shell prints
   * when the command exits.
   */
  tail: Buffer
  /**
   * The regex match for the terminator line that ends a command's output. Null until that line
   * arrives.
   */
  end: RegExpExecArray | null
}

type Running = {
  readonly argv: readonly string[]
  readonly timer: NodeJS.Timeout
  readonly resolve: (result: CommandResult) => void
  readonly reject: (error: SwarmError) => void
  readonly stdout: Output
  readonly stderr: Output
  sizeBytes: number
}

export class Shell {
  /**
   * The shell has its own process group, so that a command can be killed together with its child
   * processes.
   */
  readonly #child: ChildProcessWithoutNullStreams = spawn('sh', [], { detached: true })
  /**
   * A marker that the shell prints after each command to delimit its output. It is random, so that
   * the output cannot contain it by accident.
   */
  readonly #mark: string = randomBytes(MARK_BYTES).toString('hex')
  readonly #end: RegExp = new RegExp(`${this.#mark} (\\d+)\\n$`)
  #running: Running | undefined
  #isGone = false

  constructor() {
    const child = this.#child
    child.stdout.on('data', (piece: Buffer) => this.#collect('stdout', piece))
    child.stderr.on('data', (piece: Buffer) => this.#collect('stderr', piece))
    // Ignore errors writing to the shell, because the `exit` event reports why it died.
    child.stdin.on('error', () => undefined)
    child.on('error', (cause) => this.#fail(newShellEnded(cause)))
    child.on('exit', () => this.#fail(newShellEnded()))
    child.unref()
  }

  /**
   * True once this shell process is gone: it died on its own, or it was killed together with a
   * command. The caller must then start a new shell.
   */
  get isGone(): boolean {
    return this.#isGone
  }

  /**
   * Runs one command. The caller must wait for it to finish before starting the next. See
   * `CommandRunner.run` for the errors.
   */
  async run({ argv, input, timeoutMs }: Command): Promise<CommandResult> {
    const text = this.#format(argv, input)
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => this.#kill(newTimeout(argv, timeoutMs)), timeoutMs)
      const [stdout, stderr] = [newOutput(), newOutput()]
      this.#running = { argv, timer, resolve, reject, stdout, stderr, sizeBytes: 0 }
      this.#child.stdin.write(text)
    })
  }

  /**
   * Returns a line of shell script that runs the command. The script then prints a marker and the
   * exit code to both stdout and stderr. This shows where the command's output ends in each stream.
   */
  #format([name = '', ...rest]: readonly string[], input: string): string {
    const command = [findProgram(name), ...rest].map(quote).join(' ')
    const whole = input === '' ? `${command} </dev/null` : `printf %s ${quote(input)} | ${command}`
    const tell = `printf '${this.#mark} %d\\n' $code`
    return `${whole}; code=$?; ${tell}; ${tell} >&2\n`
  }

  #collect(stream: 'stdout' | 'stderr', piece: Buffer): void {
    const running = this.#running
    if (running === undefined) return
    running.sizeBytes += piece.length
    if (running.sizeBytes > OUTPUT_BYTES_MAX) {
      this.#kill(newOutputTooLong(running.argv))
      return
    }
    const output = running[stream]
    output.pieces.push(piece)
    output.tail = Buffer.concat([output.tail, piece]).subarray(-END_LENGTH_MAX)
    output.end = this.#end.exec(output.tail.toString('latin1'))
    const { stdout, stderr } = running
    if (stdout.end === null || stderr.end === null) return
    this.#running = undefined
    clearTimeout(running.timer)
    running.resolve({
      exitCode: Number(stdout.end[1]),
      stdout: textOf(stdout),
      stderr: textOf(stderr),
    })
  }

  #kill(error: SwarmError): void {
    try {
      if (this.#child.pid !== undefined) process.kill(-this.#child.pid, 'SIGKILL')
    } catch {
      // Killing fails if the command's processes have already exited, which is harmless.
    }
    this.#fail(error)
  }

  #fail(error: SwarmError): void {
    this.#isGone = true
    clearTimeout(this.#running?.timer)
    this.#running?.reject(error)
    this.#running = undefined
  }
}

function newOutput(): Output {
  return { pieces: [], tail: Buffer.alloc(0), end: null }
}

function textOf({ pieces, end }: Output): string {
  const whole = Buffer.concat(pieces)
  return whole.subarray(0, whole.length - (end?.[0].length ?? 0)).toString()
}

/**
 * Returns the full path of a program by searching PATH. With a full path, the shell cannot run a
 * builtin of the same name instead.
 */
export function findProgram(name: string): string {
  const folders = name.includes('/') ? [''] : (process.env['PATH'] ?? DEFAULT_PATH).split(':')
  const found = folders.map((folder) => join(folder, name)).find(isProgram)
  if (name !== '' && found !== undefined) return found
  throw new SwarmError('not-found', `program "${name}" is not installed`)
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}

function newTimeout(argv: readonly string[], timeoutMs: number): SwarmError {
  // A sandbox's script would hide the rest of the message.
  const words = argv.map((word) => (word.includes('\n') ? '…' : word))
  return new SwarmError(
    'deadline-exceeded',
    `command "${words.join(' ')}" did not end within ${timeoutMs} ms`,
    { retriable: true },
  )
}

function newOutputTooLong(argv: readonly string[]): SwarmError {
  return new SwarmError(
    'resource-exhausted',
    `command "${argv.join(' ')}" wrote more than ${OUTPUT_BYTES_MAX} bytes`,
  )
}

function newShellEnded(cause?: Error): SwarmError {
  return new SwarmError('internal', 'the shell that starts programs has exited: try again', {
    retriable: true,
    cause,
  })
}
