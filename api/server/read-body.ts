/**
 * Reads the body of an admitted request into memory, within a size limit, a time limit and the
 * caller's budget. `../body.ts` parses the body. Uploads of archives do not pass through here.
 */
import type { Readable } from 'node:stream'
import { NOBODY } from '../../manager/model/access/access.ts'
import { BODY_BYTES_MAX } from '../body.ts'
import { newHttpError } from '../errors.ts'
import type { Admission } from './guard.ts'

const LIMITS = { bytesMax: BODY_BYTES_MAX, timeoutMs: 300_000 }
/** A caller without credentials only ever needs to send a sign-in code or a job's identity. */
const GUEST_LIMITS = { bytesMax: 20 * 1_024, timeoutMs: 10_000 }
/** Each piece of a body costs memory too, and a client can send a body byte by byte. */
const CHUNK_BYTES = 256

export function readBody(
  body: Readable,
  declaredBytes: number,
  { caller, hold }: Pick<Admission, 'caller' | 'hold'>,
): Promise<Buffer> {
  const { bytesMax, timeoutMs } = caller === NOBODY ? GUEST_LIMITS : LIMITS
  const newTooLarge = (): Error => newHttpError(413, 'Request body is too large')
  if (declaredBytes > bytesMax) return Promise.reject(newTooLarge())
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>()
  const chunks: Buffer[] = []
  let bytes = 0
  const onData = (chunk: Buffer): void => {
    try {
      bytes += chunk.length
      if (bytes > bytesMax) throw newTooLarge()
      hold(chunk.length + CHUNK_BYTES)
      chunks.push(chunk)
    } catch (error) {
      reject(error)
    }
  }
  const onEnd = (): void => {
    // Every body closes after its end, and an error for each would take 5% of a request's time.
    body.off('close', onLost)
    resolve(Buffer.concat(chunks))
  }
  const onLost = (): void => reject(newHttpError(400, 'the body of the request is incomplete'))
  const timer = setTimeout(
    () => reject(newHttpError(408, `the body did not arrive within ${timeoutMs / 1_000} s`)),
    timeoutMs,
  )
  body.on('data', onData).on('end', onEnd).on('error', onLost).on('close', onLost)
  if (body.destroyed) onLost()
  return promise.finally(() => {
    clearTimeout(timer)
    body.off('data', onData).off('end', onEnd)
    chunks.length = 0
  })
}
