/**
 * Calls a web server once through a published port, without retries, so that tests notice every
 * failure. The server must respond like the example image.
 */
import { connect } from 'node:net'
import { waitFor } from '../../deploy/quickstart/cluster.ts'

const HELLO = 'hello from task'
/** So many calls do not all miss a silent task by chance. */
const BATCH_CALLS = 50
const WAIT_MS = 60_000

/** Waits until a whole batch of calls succeeds, which shows that no call goes to a silent task. */
export async function untilAllAnswered(address: string, port: number): Promise<void> {
  await waitFor(`all calls to ${address} to succeed`, WAIT_MS, async () => {
    const calls = Array.from({ length: BATCH_CALLS }, () => findWebFailure(address, port))
    return (await Promise.all(calls)).every((failure) => failure === undefined) || undefined
  })
}

/**
 * Calls the web server. Returns undefined on success, or the reason for the failure. The call fails
 * if no data arrives for `silentMs`.
 */
export function findWebFailure(
  address: string,
  port: number,
  silentMs = 5_000,
): Promise<string | undefined> {
  return new Promise((resolve) => {
    let text = ''
    let failure = 'closed without an answer'
    const socket = connect({ host: address, port })
    socket.setTimeout(silentMs, () => {
      failure = `no answer, ${socket.readyState}`
      socket.destroy()
    })
    socket.on('connect', () => socket.write('GET / HTTP/1.0\r\n\r\n'))
    socket.on('data', (bytes) => {
      text += bytes.toString()
    })
    socket.on('error', ({ message }) => {
      failure = message
    })
    socket.on('close', () => resolve(text.includes(HELLO) ? undefined : failure))
  })
}
