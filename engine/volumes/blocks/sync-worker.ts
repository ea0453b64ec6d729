/**
 * The syncer is one process per host that syncs the mounted block files. Like the storage daemons, it
 * outlives the daemon and the keeper. It ends when it has no file left. `syncer.ts` starts it.
 *
 * Each connection carries one request, `keep ROOT` or `drop ROOT`. The answer is the number of
 * milliseconds for which writes have waited. The daemon of the next release asks in the same way.
 */
import { rmSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { parseArgs } from 'node:util'
import { defined } from '../../../lib/assert.ts'
import { SYNCER_SOCKET } from './syncer.ts'
import { VolumeSync } from './volume-sync.ts'

const LINGER_MS = 3_000

const { values } = parseArgs({ options: { root: { type: 'string' } } })
const path = join(defined(values.root, 'the option --root'), SYNCER_SOCKET)
const syncs = new Map<string, VolumeSync>()
const exit = setTimeout(() => syncs.size === 0 && process.exit(), LINGER_MS)

rmSync(path, { force: true })
createServer({ allowHalfOpen: true }, (socket) => {
  socket.on('error', () => undefined)
  answer(socket).catch(() => socket.destroy())
}).listen(path)

async function answer(socket: Socket): Promise<void> {
  const request = await text(socket.iterator({ destroyOnReturn: false }))
  const [, verb, root = ''] = /^(keep|drop) (.+)$/s.exec(request) ?? []
  const sync = verb === 'keep' ? syncs.getOrInsertComputed(root, begin) : syncs.get(root)
  if (verb === 'drop') {
    sync?.stop()
    await sync?.ended
  }
  socket.end(String(Math.ceil(sync?.waitedMs ?? 0)))
}

function begin(root: string): VolumeSync {
  const sync = new VolumeSync(root)
  void sync.ended.then(() => {
    syncs.delete(root)
    exit.refresh()
  })
  return sync
}
