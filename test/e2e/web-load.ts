/**
 * Calls a web server once through a published port, without retries, so that tests notice every
 * failure. The server must respond like the example image.
 */
import { connect } from 'node:net'

const HELLO = 'hello from task'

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
