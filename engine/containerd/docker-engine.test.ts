/** Tests reading volumes from a Docker Engine, using a mock Engine. */
import { afterAll, expect, test } from 'vitest'
import type { Json } from '../../lib/json/json.ts'
import { ScriptedDaemon } from '../../test/cli-world.ts'
import { DockerEngine } from './docker-engine.ts'

const share = { type: 'nfs', device: ':/data', o: 'addr=10.0.0.9' }
const volumes: Readonly<Record<string, Json>> = {
  plain: { Driver: 'local', Mountpoint: '/docker/plain/_data', Labels: { a: 'b' }, Options: null },
  share: { Driver: 'local', Mountpoint: '/docker/share/_data', Options: share },
  cloud: { Driver: 'rexray' },
}
const daemon = await ScriptedDaemon.start(({ call }) => {
  const name = call.replace('GET /volumes/', '')
  if (name === 'broken') return { status: 500, body: { message: 'disk failure' } }
  return { status: name in volumes ? 200 : 404, body: volumes[name] ?? {} }
})
const socket = daemon.host.replace('unix://', '')
const engine = new DockerEngine(socket)

afterAll(() => daemon.close())

test.each([
  ['plain', { type: 'none', o: 'bind', device: '/docker/plain/_data' }],
  ['share', share],
])('the volume %s is mounted with %j', async (name, options) => {
  expect((await engine.findVolume(name))?.options).toEqual(new Map(Object.entries(options)))
})

test('a volume counts as missing only if the Engine says so', async () => {
  expect(await engine.findVolume('other')).toBeUndefined()
  await expect(engine.findVolume('cloud')).rejects.toThrow('has the driver "rexray"')
  await expect(engine.findVolume('broken')).rejects.toThrow('disk failure')
  await expect(new DockerEngine(`${socket}.gone`).findVolume('plain')).rejects.toThrow(
    'start it, or remove the setting docker-engine',
  )
})
