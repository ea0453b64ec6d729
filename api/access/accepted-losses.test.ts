/** Tests the way of an accepted loss from a client to the managers, and who may accept one. */
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { decodeWriteRequest, encodeWriteRequest } from '../../proto/gen/control.ts'
import { toLossHeaders } from '../../rules/data/accepted-losses.ts'
import { ScriptedDaemon } from '../../test/cli-world.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'

const mounting = (name: string) => ({ Mounts: [{ Type: 'volume', Source: name, Target: '/d' }] })

let world: TokenWorld

beforeAll(async () => {
  world = await new TokenWorld().deploy()
  for (const stack of ['shop', 'blog'])
    await world.succeed('POST /services/create', specOf(stack, 'db', mounting(`${stack}_data`)))
})

async function updateAs(wanted: object, volumes: readonly string[]) {
  const ask = world.as(await world.createToken(wanted), toLossHeaders(volumes))
  return world.update(ask, '/services/shop_db', specOf('shop', 'db', mounting('shop_data')))
}

test.each([{ Role: 'admin' }, { Role: 'deploy', Stacks: ['shop'] }])(
  'the write and the audit entry of %j name the accepted losses',
  async (token) => {
    const write = vi.spyOn(world.backend, 'write')
    onTestFinished(() => write.mockRestore())

    expect((await updateAs(token, ['shop_data'])).status).toBe(200)

    expect(write.mock.lastCall?.[1]).toEqual(['shop_data'])
    expect(world.audited.at(-1)).toMatchObject({ AcceptedLosses: ['shop_data'], Result: 'ok' })
  },
)

test.each(['blog_data', 'blog_none'])(
  'a token of another stack may not give up %s',
  async (name) => {
    expect(await updateAs({ Role: 'deploy', Stacks: ['shop'] }, ['shop_data', name])).toMatchObject(
      {
        status: 403,
        text: expect.stringContaining(`may not accept the loss of volume ${name}`),
      },
    )
  },
)

test('a forwarded write keeps its accepted losses', () => {
  const request = { caller: undefined, body: undefined, acceptedLosses: ['a', 'b'] }

  expect(decodeWriteRequest(encodeWriteRequest(request))).toEqual(request)
})

test('the flag of a command becomes the header of its writes', async () => {
  const daemon = await ScriptedDaemon.start(() => ({ body: { ID: 'n' } }))
  onTestFinished(() => daemon.close())

  await daemon.run(['node', 'rm', '--accept-loss', 'a', '--accept-loss', 'b,c', 'n'])

  const removal = daemon.asked.find(({ call }) => call.startsWith('DELETE'))
  expect(removal?.headers['tsswarm-accept-loss']).toBe('a,b%2Cc')
})
