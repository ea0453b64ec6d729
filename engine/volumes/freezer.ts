/**
 * Pauses containers while a few commands run, through the freezer of their cgroups. One shell of the
 * keeper freezes and thaws them, so the pause ends even if the daemon dies or hangs. If that shell
 * is killed too, a note tells the next daemon what to thaw.
 */
import { randomUUID } from 'node:crypto'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { HOUR_MS, SECOND_MS } from '../../lib/clock.ts'
import { refusal } from '../../lib/errors.ts'
import { quote } from '../../lib/shell/quote.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import type { Host } from '../runtime/host.ts'

export type FreezerOptions = {
  readonly host: Pick<Host, 'run'>
  /** A folder for the notes. It need not outlast a reboot. */
  readonly directory: string
  /** Returns the file that freezes a container, or undefined if it has no processes. */
  readonly findSwitch: (id: string) => string | undefined
  readonly pauseMsMax?: number
}

type Turn = {
  readonly ids: readonly string[]
  readonly isFreeze: boolean
  readonly ended: Promise<unknown>
}

const PAUSE_MS_MAX = 5 * SECOND_MS
const CGROUP_V1 = { on: 'FROZEN', off: 'THAWED', stateFile: 'freezer.state', frozen: 'FROZEN' }
const CGROUP_V2 = { on: '1', off: '0', stateFile: 'cgroup.events', frozen: 'frozen 1' }

export class Freezer {
  readonly #options: FreezerOptions
  readonly #turns = new Set<Turn>()

  constructor(options: FreezerOptions) {
    this.#options = options
  }

  /** Runs the commands side by side. Throws unless they all succeed within the pause. */
  runFrozen(ids: readonly string[], commands: readonly (readonly string[])[]): Promise<void> {
    return this.#inTurn(ids, true, async () => {
      const { host, directory, findSwitch, pauseMsMax = PAUSE_MS_MAX } = this.#options
      const files: string[] = []
      // A container that a user has paused stays so.
      for (const file of ids.flatMap((id) => findSwitch(id) ?? []))
        if ((await readFile(file, 'utf8')).trim() !== wordsOf(file).on) files.push(file)
      const note = join(directory, randomUUID())
      await mkdir(directory, { recursive: true })
      await writeFile(note, files.join('\n'))
      try {
        const script = newScript(files, commands, pauseMsMax)
        const { stdout, stderr } = await host.run(['sh', '-c', script], { timeoutMs: HOUR_MS })
        if (stdout.trim() === 'done') return
        const reason = stderr.trim().split('\n')[0] || `they took over ${pauseMsMax / SECOND_MS} s`
        throw refusal(`the snapshots of one moment have failed: ${reason}`, 'aborted')
      } finally {
        await thaw(note)
      }
    })
  }

  /** Thaws the containers that the last daemon has left frozen. */
  async clean(): Promise<void> {
    const { directory } = this.#options
    for (const entry of (await readdir(directory).catch(ignoreMissing)) ?? [])
      await thaw(join(directory, entry))
  }

  /**
   * Returns calls that take turns with the pauses. runc refuses to start a process, such as a health
   * check, in a frozen container, and a container that starts or resumes would write.
   */
  guard(tasks: ContainerdClient['tasks']): ContainerdClient['tasks'] {
    const guarded =
      <R extends { readonly containerId: string }, O, T>(
        call: (request: R, options?: O) => Promise<T>,
      ) =>
      (request: R, options?: O): Promise<T> =>
        this.#inTurn([request.containerId], false, () => call(request, options))
    return {
      ...tasks,
      create: guarded(tasks.create),
      start: guarded(tasks.start),
      pause: guarded(tasks.pause),
      resume: guarded(tasks.resume),
      update: guarded(tasks.update),
    }
  }

  #inTurn<T>(ids: readonly string[], isFreeze: boolean, work: () => Promise<T>): Promise<T> {
    const before = [...this.#turns].filter(
      (turn) => (isFreeze || turn.isFreeze) && turn.ids.some((id) => ids.includes(id)),
    )
    const ended = Promise.allSettled(before.map((turn) => turn.ended)).then(work)
    const turn = { ids, isFreeze, ended }
    this.#turns.add(turn)
    return ended.finally(() => this.#turns.delete(turn))
  }
}

/**
 * The right side of the pipe thaws when the left side ends or takes too long. So the word `done`
 * gets through only during the pause. A command that waits for a disk cannot be killed.
 */
function newScript(
  files: readonly string[],
  commands: readonly (readonly string[])[],
  pauseMs: number,
): string {
  const set = (to: 'on' | 'off'): string =>
    files.map((file) => `echo ${wordsOf(file)[to]} >${quote(file)};`).join(' ')
  const checks = files.map((file) => {
    const { frozen, stateFile } = wordsOf(file)
    return `grep -qx ${quote(frozen)} ${quote(join(dirname(file), stateFile))}`
  })
  const isFrozen = [':', ...checks].join(' && ')
  const starts = commands.map((argv) => `${argv.map(quote).join(' ')} >/dev/null & all="$all $!";`)
  return `trap '' PIPE
    {
      ${set('on')}
      until ${isFrozen}; do printf ' ' 2>/dev/null || exit; sleep 0.005; done
      all=; result=done; ${starts.join(' ')}
      for each in $all; do wait $each || result=failed; done
      ${isFrozen} && echo $result
    } | { timeout ${pauseMs / SECOND_MS} cat; ${set('off')} }
    ${set('off')}`
}

async function thaw(note: string): Promise<void> {
  // The cgroup of a container that has ended is gone.
  for (const file of (await readFile(note, 'utf8')).split('\n').filter(Boolean))
    await writeFile(file, wordsOf(file).off).catch(() => undefined)
  await rm(note)
}

function wordsOf(file: string): typeof CGROUP_V1 {
  return basename(file) === CGROUP_V1.stateFile ? CGROUP_V1 : CGROUP_V2
}
