/**
 * Runs the health checks of tasks that are plain processes. Each check is a command with its own
 * process group. A task has at most one running check. The whole process group is killed when the
 * command exits or times out, or when the task ends. The daemon decides when to run a check, and
 * what its result means.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { constants } from 'node:os'
import { LimitedOutput } from '../../agent/runtime/limited-output.ts'
import type { ProcessProbe } from '../../agent/runtime/process.ts'
import type { ProbeOutcome } from '../../agent/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'

export class ProcessProbes {
  /** The running health check of each task, by the task's id. */
  readonly #running: Map<string, { readonly giveUp: () => void }> = new Map()

  /**
   * Runs a health check and returns its result. Throws a SwarmError `failed-precondition` if the
   * command cannot be started.
   */
  run(probe: ProcessProbe): Promise<ProbeOutcome> {
    const { taskId, argv, env, directory, timeoutMs } = probe
    const [program = '', ...words] = argv
    // If a health check of this task is still running, it was started by a previous daemon. Nobody
    // needs its result any more, so it is ended.
    this.end(taskId)
    return new Promise((resolve, reject) => {
      const child = spawn(program, words, {
        cwd: directory,
        env: Object.fromEntries(env.map(splitVariable)),
        stdio: ['ignore', 'pipe', 'pipe'],
        detached: true,
      })
      const output = new LimitedOutput()
      let isLate = false
      const giveUp = (): void => {
        isLate = true
        killGroup(child)
      }
      const running = { giveUp }
      const timer = setTimeout(giveUp, timeoutMs)
      const settle = (): void => {
        clearTimeout(timer)
        if (this.#running.get(taskId) === running) this.#running.delete(taskId)
      }
      this.#running.set(taskId, running)
      child.stdout.on('data', (bytes: Buffer) => output.push(bytes))
      child.stderr.on('data', (bytes: Buffer) => output.push(bytes))
      child.on('error', (cause) => {
        settle()
        const message = `the health check "${program}" cannot be started: ${cause.message}`
        reject(new SwarmError('failed-precondition', message, { cause }))
      })
      // Child processes of the health check are killed too. Otherwise they could keep its output
      // open, and the check would not end.
      child.on('exit', () => killGroup(child))
      child.on('close', (code, signal) => {
        settle()
        const exitCode = code ?? 128 + (signal === null ? 0 : constants.signals[signal])
        if (isLate) resolve({ kind: 'late', output: output.text() })
        else resolve({ kind: 'exited', exitCode, output: output.text() })
      })
    })
  }

  /** Aborts the task's running health check. Does nothing if there is none. */
  end(taskId: string): void {
    this.#running.get(taskId)?.giveUp()
  }

  endAll(): void {
    for (const { giveUp } of this.#running.values()) giveUp()
  }
}

function killGroup({ pid }: ChildProcess): void {
  if (pid === undefined) return
  try {
    process.kill(-pid, 'SIGKILL')
  } catch {
    // The processes of the health check have already ended, so they need not be killed.
  }
}

function splitVariable(variable: string): readonly [string, string] {
  const at = variable.indexOf('=')
  return at < 0 ? [variable, ''] : [variable.slice(0, at), variable.slice(at + 1)]
}
