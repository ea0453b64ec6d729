/** Tests the error messages shown when another program is using a port that a manager needs. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { afterEach, expect, test } from 'vitest'
import { requirePorts } from './ports.ts'

const servers: Server[] = []

afterEach(() => {
  for (const server of servers.splice(0)) server.close()
})

test.for(['127.0.0.1', '0.0.0.0'])(
  'the error names a port that is in use and its program (%s)',
  async (host) => {
    const server = createServer().listen(0, '127.0.0.1')
    servers.push(server)
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo

    const refusal = requirePorts([
      { host: '127.0.0.1', port: 0 },
      { host, port },
    ])

    await expect(refusal).rejects.toMatchObject({
      code: 'failed-precondition',
      message: expect.stringMatching(
        new RegExp(`^port ${port} is in use by .+ \\(pid ${process.pid}\\): `),
      ),
    })
  },
)

test('the error names an address that belongs to another host', async () => {
  await expect(requirePorts([{ host: '192.0.2.1', port: 2_377 }])).rejects.toThrow(
    'cannot listen on 192.0.2.1:2377: 192.0.2.1 is not an address of this host',
  )
})

test('free ports stay free', async () => {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await new Promise((resolve) => server.close(resolve))

  await requirePorts([{ host: '127.0.0.1', port }])
  await requirePorts([{ host: '127.0.0.1', port }])
})
