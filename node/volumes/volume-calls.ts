/** This node's calls about volumes: it reads one from its home, or asks the managers about one. */

import type { Release, ReleaseWish, VolumeExchange } from '../../engine/runtime/volume-sharing.ts'
import { MIB } from '../../lib/amount.ts'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { withTimeout } from '../../lib/io/timeout.ts'
import {
  volumeContentService,
  volumeHomesService,
  volumePlacesService,
} from '../../proto/gen/volume-streams.ts'
import type { VolumeSource } from '../../proto/gen/volumes.ts'
import { newChannel, newClient } from '../../proto/grpc.ts'
import type { ClientStream } from '../../proto/rpc.ts'
import { askManagers, CALL_MS } from '../io/ask-managers.ts'
import { credentialsOf, type TransportIdentity } from '../io/node-tls.ts'
import { toDialAddress } from '../io/own-address.ts'

/** The source may be silent for long while it reads files, so only pings show that it is alive. */
const KEEPALIVE_MS = 10_000
const ANSWER_MS = 10_000
/** A standalone container waits this long for the managers, and then starts without their answer. */
const FIND_MS = 3_000
const WINDOW_BYTES = 4 * MIB
/** A task can have hundreds of volumes, and so many handshakes at once would all be late. */
const HANDSHAKES_MAX = 8
const handshakes = new KeyedLock()
let exchanges = 0

/** Returns the exchange with a volume's home. The home's certificate must have the source's id. */
export function reachHome(
  { nodeId, addr }: VolumeSource,
  identity: TransportIdentity,
): VolumeExchange {
  return async function* read(messages, signal) {
    if (addr.endsWith(':0'))
      throw new SwarmError(
        'failed-precondition',
        "the volume's home has not opened its port for other nodes: turn its setting image-exchange on, and free that port",
      )
    const channel = newChannel(toDialAddress(addr), {
      credentials: credentialsOf(identity, nodeId),
      keepaliveTimeMs: KEEPALIVE_MS,
      keepaliveTimeoutMs: KEEPALIVE_MS,
      windowBytes: WINDOW_BYTES,
    })
    const ending = new AbortController()
    const begin = async () => {
      signal.throwIfAborted()
      const client = newClient(channel, volumeContentService)
      const stream = client.read({ signal: AbortSignal.any([signal, ending.signal]) })
      // A failed send ends the stream, and the loop below reports why.
      sendAll(stream, messages).catch(() => undefined)
      const parts = stream[Symbol.asyncIterator]()
      const silence = (): Error => new SwarmError('unavailable', 'it does not answer')
      return { parts, next: await withTimeout(parts.next(), ANSWER_MS, silence) }
    }
    try {
      let { parts, next } = await handshakes.run(`${addr} ${exchanges++ % HANDSHAKES_MAX}`, begin)
      for (; next.done !== true; next = await parts.next()) yield next.value
    } catch (cause) {
      if (!isCode(cause, 'unavailable')) throw cause
      const message = `cannot read the volume from its home at ${addr}: ${cause.message}`
      throw new SwarmError('unavailable', message, { cause })
    } finally {
      ending.abort()
      channel.close()
    }
  }
}

/** Does what `VolumePeers.release` says. */
export async function releaseVolume(
  name: string,
  managers: readonly string[],
  identity: TransportIdentity,
  { acceptsLoss = false, awaitedId = '' }: ReleaseWish = {},
): Promise<Release> {
  try {
    const reply = await askManagers(managers, identity, (channel) =>
      newClient(channel, volumeHomesService).release(
        { name, canKeep: true, canWait: true, awaitedId, acceptsLoss },
        { deadlineMs: CALL_MS },
      ),
    )
    if (reply.awaitedId !== '') return { awaitedId: reply.awaitedId }
    return reply.isKept ? 'kept' : undefined
  } catch (cause) {
    // Docker answers with 409 Conflict if a volume is in use.
    if (isCode(cause, 'failed-precondition'))
      throw new SwarmError('already-exists', `remove ${name}: ${cause.message}`, { cause })
    throw newUnasked(name, messageOf(cause))
  }
}

/** Returns the name of the volume's home if that is another node, and otherwise an empty text. */
export async function askForHome(
  name: string,
  managers: readonly string[],
  identity: TransportIdentity,
): Promise<string> {
  // All are asked at once, so that dead ones cost no time.
  const answers = managers.map((addr) =>
    askManagers([addr], identity, (channel) =>
      newClient(channel, volumePlacesService).findHome({ name }, { deadlineMs: FIND_MS }),
    ),
  )
  return (await Promise.any(answers)).home
}

export function newUnasked(name: string, reason: string): SwarmError {
  return new SwarmError(
    'unavailable',
    `remove ${name}: only the managers know whether a service needs this volume, and they cannot be asked: ${reason}`,
  )
}

async function sendAll<T>(
  stream: ClientStream<unknown, T>,
  messages: AsyncIterable<T>,
): Promise<void> {
  for await (const message of messages) await stream.send(message)
  stream.end()
}
