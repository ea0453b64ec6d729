/**
 * Deploys a project's folder on two kernels. The agent reads from `/proc` where a task listens.
 * The tests build on each other.
 */
import { beforeAll, describe, test } from 'vitest'
import { fetchPage, type Server, useServers } from './server.ts'
import { DEBIAN_11, DEBIAN_13 } from './systems.ts'

const bootServer = useServers({ prefix: 'tsvd', number: 61 })

describe.concurrent.each([
  { system: DEBIAN_11, number: 4 },
  { system: DEBIAN_13, number: 5 },
])('a stack on $system.name', ({ system, number }) => {
  describe('in order', { concurrent: false }, () => {
    let server: Server

    const deploy = (image: string, script: string): Promise<string> => {
      const command = ['sh', '-c', `${script}; exec nginx -e stderr`]
      const deploy = { update_config: { order: 'start-first' } }
      const web = { image, command, ports: ['8080:80'], volumes: ['./uploads:/uploads'], deploy }
      return server.machine.sh(`cd shop
        echo '${JSON.stringify({ services: { web } })}' >compose.yaml
        tsswarm stack deploy shop 2>&1`)
    }
    const inVolume = (script: string): Promise<string> =>
      server.machine.sh(
        `cd "$(tsswarm volume inspect --format '{{.Mountpoint}}' shop_dir.uploads)"; ${script}`,
      )

    beforeAll(async () => {
      server = await bootServer(system, number)
      await server.install()
      await server.machine.sh(`tsswarm init --dispatcher-heartbeat 10s
        tsswarm image load --input nginx-1.tar
        tsswarm image load --input nginx-2.tar
        mkdir -p shop/uploads; echo picture >shop/uploads/cat.jpg; chown -R 33:34 shop/uploads`)
    })

    test('a folder becomes a volume with its files and owners', async ({ expect }) => {
      await deploy('nginx:1', 'true')

      await expect.poll(() => fetchPage(server, 8080)).toMatch(/^1 \w+$/)
      expect(await inVolume('cat cat.jpg; stat -c %u:%g cat.jpg')).toBe('picture\n33:34')
    })

    test('the old task serves until the new one listens', async ({ expect }) => {
      const script = 'touch /uploads/journal; until [ -e /uploads/go ]; do sleep 1; done'

      const deployed = deploy('nginx:2', script)
      await expect.poll(() => inVolume('ls')).toContain('journal')

      expect(await fetchPage(server, 8080)).toMatch(/^1 \w+$/)
      await inVolume('touch go')
      await deployed
      await expect.poll(() => fetchPage(server, 8080)).toMatch(/^2 \w+$/)
    })
  })
})
