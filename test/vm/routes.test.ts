/**
 * Serves a route with the HAProxy of Debian 12 and of Debian 13, each behind its firewall. Debian 12
 * already runs the package's own unit, and on Debian 13 the installer adds the package.
 */
import { get } from 'node:https'
import { text } from 'node:stream/consumers'
import { beforeAll, describe, test } from 'vitest'
import { type Server, useServers } from './server.ts'
import { DEBIAN_13, PREPARED_12 } from './systems.ts'

const HOST = 'web.test'
const REQUEST_MS = 30_000
const UNIT_STATE = 'systemctl show --value -p ActiveState -p UnitFileState haproxy'

const bootServer = useServers({ prefix: 'tsvr', number: 67 }, 0.25)

function fetchRoute({ address }: Server, ca: string): Promise<string> {
  const signal = AbortSignal.timeout(REQUEST_MS)
  return new Promise((resolve, reject) => {
    const options = { host: address, headers: { host: HOST }, ca, agent: false, signal }
    get(options, (response) => resolve(text(response))).on('error', reject)
  })
}

// The two machines run at the same time, but each one runs its tests in order.
describe.concurrent.each([
  { system: PREPARED_12, number: 1, firewall: 'ufw --force enable', unit: 'active\nenabled' },
  {
    system: DEBIAN_13,
    number: 2,
    firewall: 'systemctl enable --now firewalld',
    unit: 'inactive\ndisabled',
  },
])('a router with $system.name', ({ system, number, firewall, unit }) => {
  describe('in order', { concurrent: false }, () => {
    let server: Server
    let ca = ''

    beforeAll(async () => {
      server = await bootServer(system, number)
      await server.machine.sh(firewall)
    })

    test('the installer turns off only a unit that it has added', async ({ expect }) => {
      expect(await server.install()).not.toContain('Without HAProxy')
      expect(await server.machine.sh(UNIT_STATE)).toBe(unit)
    })

    test('a route answers over HTTPS', async ({ expect }) => {
      await server.machine.sh(`tsswarm init --dispatcher-heartbeat 10s
        tsswarm image load --input nginx-1.tar
        tsswarm service create --detach --name web --route ${HOST}:80 nginx:1`)
      await expect.poll(() => server.machine.sh('tsswarm cert ca >ca.pem')).toBe('')
      ca = await server.machine.sh('cat ca.pem')

      await expect.poll(() => fetchRoute(server, ca)).toMatch(/^1 \w+$/)
    })

    test('the route answers after a reboot', async ({ expect }) => {
      await server.machine.reboot()

      await expect.poll(() => fetchRoute(server, ca)).toMatch(/^1 \w+$/)
    })
  })
})
