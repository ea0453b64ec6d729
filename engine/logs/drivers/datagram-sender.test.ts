/** Tests what the UDP log sender reports when the log server is unreachable. */
import { expect, test } from 'vitest'
import { DatagramSender } from './datagram-sender.ts'

test('without a route to the log server, the error says so', async () => {
  // The log server fe80::1 is always unreachable, because a link-local address needs an interface
  // name.
  const sender = new DatagramSender({ kind: 'udp', host: 'fe80::1', port: 514 })

  await expect(sender.send({ packets: [Buffer.from('line')], acks: [] })).rejects.toThrow(
    /^connect .* fe80::1:514/,
  )
})
