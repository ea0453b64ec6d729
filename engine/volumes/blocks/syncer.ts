/** Starts the host's syncer (`sync-worker.ts`), and tells it which block files to sync. */
import { connect } from 'node:net'
import { dirname, extname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as delay } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Commands } from '../commands.ts'
import type { BlockFile } from './block-file.ts'

export const SYNCER_SOCKET = 'syncer.sock'

const ANSWER_MS = 2_000
const POLL_MS = 20
/** A volume that waits for its mirror blocks a thread, and the others must not wait for that. */
const ENVIRONMENT = ['UV_THREADPOOL_SIZE=128', 'MALLOC_ARENA_MAX=1']
/** The lock admits one syncer. It waits for one that is just ending. */
const LAUNCH = 'cd /; setsid flock --wait 1 --no-fork "$0" env "$@" </dev/null >/dev/null 2>&1 &'

/** The mount points that are being unmounted. */
const leaving = new Set<string>()

/**
 * Has the mounted file synced from now on. Returns for how long its writes have waited lately, or
 * undefined if the syncer does not answer.
 */
export async function keepSynced(host: Commands, file: BlockFile): Promise<number | undefined> {
  const signal = AbortSignal.timeout(ANSWER_MS)
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    const waitedMs = leaving.has(file.root) ? 0 : await ask(file, 'keep', signal)
    if (waitedMs !== undefined) return waitedMs
    if (isFirst) void launch(host, dirname(file.run)).catch(() => undefined)
    await delay(POLL_MS)
  }
  return undefined
}

/** Runs `unmount` once no sync keeps the file system busy, or after `limitMs`. */
export async function withoutSyncs(
  file: BlockFile,
  limitMs: number,
  unmount: () => Promise<void>,
): Promise<void> {
  leaving.add(file.root)
  try {
    await ask(file, 'drop', AbortSignal.timeout(limitMs))
    await unmount()
  } finally {
    leaving.delete(file.root)
  }
}

async function ask(
  { run, root }: BlockFile,
  verb: 'keep' | 'drop',
  signal: AbortSignal,
): Promise<number | undefined> {
  const socket = connect({ path: join(dirname(run), SYNCER_SOCKET), signal })
  const answer = await text(socket.end(`${verb} ${root}`)).catch(() => '')
  return answer === '' ? undefined : Number(answer)
}

async function launch(host: Commands, folder: string): Promise<void> {
  const ending = extname(import.meta.url)
  const main = fileURLToPath(new URL(`./sync-worker${ending}`, import.meta.url))
  // These flags save memory. The sources need the compiler to strip their types.
  const flags = ending === '.ts' ? [] : ['--jitless', '--no-node-snapshot']
  const node = [process.execPath, '--max-semi-space-size=1', '--v8-pool-size=1', ...flags]
  const lock = join(folder, 'syncer.lock')
  await host.run(['sh', '-c', LAUNCH, lock, ...ENVIRONMENT, ...node, main, '--root', folder])
}
