/**
 * Kills a keeper, the helper process that stores container output, without losing any output. The
 * keeper needs a few microseconds to store a chunk after reading it. A kill during that time would
 * lose the chunk (docs/contributing/keeper.md). This module therefore pauses the keeper first, and
 * kills it only if its current system call shows that it holds no unstored chunk.
 *
 * `npm run bench -- keeper` measures how often a kill at a random moment loses output.
 */
import { readFileSync } from 'node:fs'
import { vi } from 'vitest'

/** The syscall numbers of epoll_pwait, pwrite64 and write on each CPU architecture. */
const CALLS: ReadonlyMap<string, readonly string[]> = new Map([
  ['x64', ['281', '18', '1']],
  ['arm64', ['22', '68', '64']],
])

/** Suspends the process, and resolves once it has stopped. */
export async function pause(pid: number): Promise<void> {
  process.kill(pid, 'SIGSTOP')
  const isPaused = (): boolean => readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') T ')
  await vi.waitUntil(isPaused, { interval: 1 })
}

/**
 * Sends SIGKILL to the keeper, the process that stores container output. To avoid losing output,
 * the signal is sent only when the keeper is idle or has just finished a write.
 */
export async function killBetweenPieces(pid: number): Promise<void> {
  const killed = async (): Promise<boolean> => {
    await pause(pid)
    const [call = ''] = readFileSync(`/proc/${pid}/syscall`, 'utf8').trim().split(' ')
    const isBetween = CALLS.get(process.arch)?.includes(call) === true
    process.kill(pid, isBetween ? 'SIGKILL' : 'SIGCONT')
    return isBetween
  }
  await vi.waitUntil(killed, { timeout: 60_000, interval: 5 })
}
