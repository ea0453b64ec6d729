/**
 * Installs the release on the oldest and on the newest system, and runs a published service
 * and the host tests there. `three-hosts.test.ts` covers the two systems in between.
 */
import { beforeAll, describe, test } from 'vitest'
import { testHost } from './host-tests.ts'
import { fetchPage, type Server, useServers } from './server.ts'
import { DEBIAN_11, UNSTABLE } from './systems.ts'

const bootServer = useServers({ prefix: 'tsvs', number: 75 })

// The two machines run at the same time, but each one runs its tests in order.
describe.concurrent.each([
  {
    system: DEBIAN_11,
    number: 4,
    warnings: ['Without HAProxy 2.6 or later this host serves no routes.'],
  },
  { system: UNSTABLE, number: 5, warnings: [] },
])('a single host with $system.name', ({ system, number, warnings }) => {
  describe('in order', { concurrent: false }, () => {
    let server: Server

    beforeAll(async () => {
      server = await bootServer(system, number)
    })

    test('the installer returns when the API answers, and warns only of an old HAProxy', async ({
      expect,
    }) => {
      const output = await server.install()

      await server.docker('version')
      expect(output).toContain('The daemon runs')
      expect(output.match(/(?:WARNING|Without).*/g) ?? []).toEqual(warnings)
    })

    test('a service answers on its published port', async ({ expect }) => {
      await server.machine.sh(`tsswarm init --dispatcher-heartbeat 10s
        tsswarm image load --input nginx-1.tar
        tsswarm service create --detach --name web --publish 8080:80 nginx:1`)

      await expect.poll(() => fetchPage(server, 8080)).toMatch(/^1 \w+$/)
    })

    testHost(() => server)
  })
})
