/**
 * Runs health checks for plain-process tasks. Each check is a command in its own process group, and
 * a task runs at most one at a time. The whole group is killed when the command exits or times out,
 * or when the task ends. The daemon decides when to run a check and what its result means.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { constants } from 'node:os'
import type { ProcessProbe } from '../../engine/process/process.ts'
import { LimitedOutput } from '../../engine/runtime/limited-output.ts'
import type { ProbeOutcome } from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import { splitVariable } from '../../lib/variable.ts'
import { withoutOomProtection } from './oom-score.ts'

export class ProcessProbes {
  /** Each task's running health check, keyed by task id. */
  readonly #running: Map<string, { readonly giveUp: () => void }> = new Map()

  /**
   * Runs a health check and returns its result. Throws a SwarmError `failed-precondition` if the
   * command cannot be started.
   */
  run(probe: ProcessProbe): Promise<ProbeOutcome> {
    const { taskId, argv, env, directory, timeoutMs } = probe
    const [program = '', ...words] = argv
    // Abort any health check that is still running for this task. Such a check was started before
    // the daemon restarted, so nothing needs its result.
    this.end(taskId)
    return new Promise((resolve, reject) => {
      const child = withoutOomProtection(() =>
        spawn(program, words, {
          cwd: directory,
          env: Object.fromEntries(env.map(splitVariable)),
          stdio: ['ignore', 'pipe', 'pipe'],
          detached: true,
        }),
      )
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
      // Kill the health check's children too. Otherwise they could keep its output open, and the
      // check would never finish.
      child.on('exit', () => killGroup(child))
      child.on('close', (code, signal) => {
        settle()
        const exitCode = code ?? 128 + (signal === null ? 0 : constants.signals[signal])
        if (isLate) resolve({ kind: 'late', output: output.text() })
        else resolve({ kind: 'exited', exitCode, output: output.text() })
      })
    })
  }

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
    // The health check's processes have already exited, so there is nothing to kill.
  }
}
